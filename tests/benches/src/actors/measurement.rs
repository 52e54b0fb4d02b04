//! What one measurement is asked to do, and how it reports.

use crate::{
    findings::{finding, rounded},
    group::Figures,
};
use clap::ValueEnum;
use std::{path::PathBuf, time::Duration};
use vsr_benches::{
    callers::{self, Caller, WARM_UP},
    deployment::Fallible,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Subject {
    Plain,
    Calls,
    OneCall,
    KeyedCalls,
    Transfers,
    Transactions,
    Large,
    TenItems,
    HundredItems,
    ReadsBesideItems,
    Workflows,
    OneWorkflow,
    Scale,
    Timers,
    Events,
    Effects,
    OneEffect,
    Outage,
    RestateCalls,
    RestateTransfers,
    RestateWorkflows,
}

impl Subject {
    pub(super) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[arg(long, value_enum)]
    pub(super) subject: Subject,
    /// An empty directory.
    #[arg(long)]
    pub(super) directory: PathBuf,
    #[arg(long, value_parser = clap::value_parser!(u64).range(2..))]
    pub(super) accounts: u64,
    #[arg(long)]
    pub(super) watchers: u64,
    #[arg(long)]
    pub(super) clients: usize,
    #[arg(long)]
    pub(super) seconds: f64,
    #[command(flatten)]
    pub(super) restate: Restate,
}

/// The programs that the comparison needs.
#[derive(Debug, clap::Args)]
pub(super) struct Restate {
    /// Restate's server, from the npm package `@restatedev/restate-server`: a path, or a name in PATH.
    #[arg(long, default_value = "restate-server")]
    pub(super) restate_server: String,
    /// A release build of the package in `tests/benches/restate`. By default it is next to this binary.
    #[arg(long)]
    pub(super) restate_service: Option<PathBuf>,
}

/// A measurement of a fixed duration.
pub(super) async fn wait(time: Duration) -> Result<(), String> {
    tokio::time::sleep(time).await;
    Ok(())
}

/// Prints and returns the calls per second in one phase of a benchmark.
pub(super) async fn rate_during(
    phase: &str,
    caller: &(impl Caller + Clone),
    until: impl Future<Output = Result<(), String>>,
) -> Fallible<f64> {
    const CALLERS: usize = 256;

    let (figures, _) =
        callers::run_during(vec![caller.clone(); CALLERS], WARM_UP, until, None).await?;
    let rate = figures.operations as f64 / figures.seconds;
    let result = format!(
        "{} calls/s for {:.1} s, p99 {:.1} ms, at worst {:.0} ms",
        rounded(rate),
        figures.seconds,
        figures.p99_us / 1e3,
        figures.max_us / 1e3
    );
    finding(phase, &result);
    Ok(rate)
}

/// Returns the callers' figures by their names in the results.
pub(super) fn named(figures: &callers::Figures) -> Figures {
    let named = [
        ("operations", figures.operations as f64),
        ("measured_seconds", figures.seconds),
        ("operations_per_second", figures.operations as f64 / figures.seconds),
        ("p50_us", figures.p50_us),
        ("p99_us", figures.p99_us),
        ("max_us", figures.max_us),
    ];
    named.map(|(name, value)| (name.to_owned(), value)).into()
}
