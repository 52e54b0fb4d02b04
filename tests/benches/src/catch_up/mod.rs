//! Measures how a replica catches up while the group keeps serving, from a large snapshot on disk.

mod snapshot;
mod watch;

use crate::group::Figures;
use std::path::PathBuf;
use vsr_benches::results::{Machine, Measured, Results, median, spread};

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Options {
    /// Size of the state that is snapshotted, sent and installed, in MiB.
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u64).range(1..))]
    mib: u64,
    /// Number of rounds.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// The directory for the replicas' data. Its disk is the one that is measured.
    #[arg(long, default_value = ".")]
    directory: PathBuf,
    /// Write the results to this file as JSON.
    #[arg(long)]
    json: Option<PathBuf>,
}

pub(crate) async fn run(options: Options) -> Result<(), String> {
    let machine = Machine::this();
    println!("{machine}");
    println!("\n{}", snapshot::what(options.mib));
    let measured = results(
        options.mib,
        snapshot::measure(options.mib, options.rounds, &options.directory).await?,
    );
    options.json.as_ref().map_or(Ok(()), |path| Results { machine, measured }.write(path))
}

/// Prints the median of each figure, sorted by name, and returns the results.
fn results(mib: u64, rounds: Vec<Figures>) -> Vec<Measured> {
    let names = rounds.first().map(|figures| figures.keys().cloned().collect()).unwrap_or_default();
    let names: Vec<String> = names;
    for name in &names {
        let values: Vec<f64> =
            rounds.iter().filter_map(|figures| figures.get(name).copied()).collect();
        let (low, high) = spread(&values);
        let middle = median(values);
        println!("  {name:<32} {middle:>12.2} ({low:.2}–{high:.2})");
    }
    let one = |(index, figures)| Measured {
        bench: "catch-up".to_owned(),
        system: "vsr".to_owned(),
        parameters: [
            ("what".to_owned(), "snapshot".to_owned()),
            ("state_mib".to_owned(), mib.to_string()),
        ]
        .into(),
        figures,
        round: index + 1,
    };
    rounds.into_iter().enumerate().map(one).collect()
}
