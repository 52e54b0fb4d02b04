//! The same payments in this project and in PostgreSQL.
//!
//! A payment stores a record under its own id, and changes two accounts in the same transaction. It is acknowledged once
//! two of three servers have it on disk.

mod callers;
mod group;
mod postgres;
pub(crate) mod service;
mod workload;

use crate::{
    findings::{finding, rounded, summary},
    options::Places,
};
use postgres::Postgres;
use std::{path::PathBuf, time::Duration};
use tokio::runtime::Builder;
use vsr_benches::{
    deployment::Fallible,
    report::Table,
    results::{Machine, Measured, Results},
};
use workload::{Load, Outcome};

const RATE: &str = "operations_per_second";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of interleaved rounds.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Duration of each measurement, after a warm-up of a quarter of that.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// Duration of each trial of a number of callers.
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u64).range(1..))]
    trial_seconds: u64,
    /// Use this number of callers, and run no trials.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    callers: Option<u16>,
    /// Number of accounts.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(2..))]
    accounts: u64,
    /// Each payment also credits a fee to one account that all share.
    #[arg(long)]
    fee: bool,
    /// The systems to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "postgres,in-process,http")]
    only: Vec<System>,
    /// The directory with PostgreSQL's programs. Default: that of `initdb` in PATH, or the newest of Debian's.
    #[arg(long)]
    postgres: Option<PathBuf>,
    #[command(flatten)]
    places: Places,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum System {
    /// PostgreSQL, called by `pgbench`.
    Postgres,
    /// This project, with the callers in the primary's process.
    InProcess,
    /// This project, called through a strict gateway with a token and idempotency keys.
    Http,
}

impl System {
    fn name(self) -> &'static str {
        match self {
            Self::Postgres => "PostgreSQL",
            Self::InProcess => "vsr, in the process",
            Self::Http => "vsr, over HTTP",
        }
    }

    /// Returns the numbers of callers to try. A gateway takes 1024 connections by default.
    fn trials(self) -> &'static [u16] {
        match self {
            Self::Postgres => &[1, 4, 16, 32, 64, 128, 256],
            Self::InProcess => &[1, 64, 256, 1024, 4096],
            Self::Http => &[1, 64, 256, 1000],
        }
    }
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    let mut results = Results { machine: Machine::this(), measured: Vec::new() };
    println!("{}", results.machine);
    if options.only.contains(&System::Postgres) {
        finding("version", &options.postgres()?.version()?);
    }

    let mut order = Vec::new();
    for &system in &options.only {
        order.push((system, options.best_callers(system)?));
    }

    for round in 1..=options.rounds {
        for &(system, callers) in &order {
            let outcome = options.measure(system, callers, options.seconds)?;
            println!("round {round}, {}: {outcome}", system.name());
            results.measured.push(measured(system, callers, &outcome, round));
            options.places.write(&results)?;
        }

        // Running first or last must not favour a system.
        order.reverse();
    }

    print_ratios(&results.measured);
    Ok(())
}

impl Options {
    fn postgres(&self) -> Fallible<Postgres> {
        Postgres::find(self.postgres.as_deref())
    }

    fn best_callers(&self, system: System) -> Fallible<u16> {
        if let Some(callers) = self.callers {
            return Ok(callers);
        }

        let mut trials = Vec::new();
        for &callers in system.trials() {
            trials.push((callers, self.measure(system, callers, self.trial_seconds)?.rate));
        }

        let describe = |&(callers, rate): &(u16, f64)| format!("{} with {callers}", rounded(rate));
        let rates = Vec::from_iter(trials.iter().map(describe));
        finding(&format!("{}: trials, by callers", system.name()), &rates.join(", "));

        let best = trials.into_iter().max_by(|(_, one), (_, other)| one.total_cmp(other));
        Ok(best.ok_or("a system has no trials")?.0)
    }

    /// Measures on new servers, and checks their books.
    fn measure(&self, system: System, callers: u16, seconds: u64) -> Fallible<Outcome> {
        let load = Load {
            accounts: self.accounts,
            fee: self.fee.into(),
            callers,
            time: Duration::from_secs(seconds),
        };
        let directory = self.places.disk.fresh()?;
        let directory = &directory.path().canonicalize()?;

        // One thread, as `pgbench` has.
        let runtime = Builder::new_current_thread().enable_all().build()?;
        match system {
            System::Postgres => self.postgres()?.measure(directory, load),
            System::InProcess => runtime.block_on(group::in_process(directory, load)),
            System::Http => runtime.block_on(group::over_http(directory, load)),
        }
    }
}

fn measured(system: System, callers: u16, outcome: &Outcome, round: usize) -> Measured {
    let figures = [
        ("callers", callers.into()),
        (RATE, outcome.rate),
        ("p50_us", outcome.p50_us),
        ("p99_us", outcome.p99_us),
        ("cpu_us", outcome.cpu_us),
        ("catch_up_seconds", outcome.catch_up.as_secs_f64()),
    ];

    Measured {
        bench: "payments".to_owned(),
        system: system.name().to_owned(),
        parameters: [("callers".to_owned(), callers.to_string())].into(),
        figures: figures.map(|(name, value)| (name.to_owned(), value)).into(),
        round,
    }
}

fn print_ratios(measured: &[Measured]) {
    let table = Table::new(measured, |_| String::new());
    let theirs = System::Postgres.name();

    for ours in [System::InProcess, System::Http].map(System::name) {
        let ratios = table.ratios(ours, theirs, "", RATE);
        if !ratios.is_empty() {
            finding(&format!("{ours} ÷ {theirs}"), &summary(&ratios));
        }
    }
}
