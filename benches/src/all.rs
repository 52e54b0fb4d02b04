//! Writes the results and plots that are committed. Each benchmark runs in a separate process.

use crate::plot;
use std::{path::PathBuf, process::Command};

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Options {
    /// The directory for results and plots.
    #[arg(long, default_value = "../docs/performance")]
    directory: PathBuf,
    /// Run only these benchmarks.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Run each benchmark for a few seconds, as a smoke test. Do not commit these results.
    #[arg(long)]
    quick: bool,
}

/// Each subcommand, with its arguments for `--quick`.
const BENCHES: [(&str, &str); 10] = [
    ("deployed", "--rounds 1 --seconds 0.2"),
    ("sizes", "--rounds 1 --seconds 0.2 --clients 256"),
    ("actors", "--modes calls,timers,watchers --rounds 1 --timer-rounds 1 --seconds 0.2"),
    ("memory", "--rounds 1 --seconds 0.2"),
    ("durable", "--rounds 1 --seconds 1"),
    ("resp", "--rounds 1 --requests 5000"),
    ("reads", "--rounds 1 --seconds 1"),
    ("failover", "--times 2"),
    ("many-groups", "--groups 20 --busy 1,4 --rounds 1 --seconds 0.2"),
    ("catch-up", "--rounds 1 --mib 64"),
];

/// Continues after a failure, and reports all failures at the end.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    let Options { directory, only, quick } = options;
    std::fs::create_dir_all(directory)
        .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
    let program =
        std::env::current_exe().map_err(|error| format!("cannot find the current binary: {error}"))?;
    let mut failed = Vec::new();
    for (name, quickly) in BENCHES {
        if !only.is_empty() && !only.iter().any(|only| only == name) {
            continue;
        }
        println!("\n=== {name}");
        let mut command = Command::new(&program);
        command.arg(name).arg("--json").arg(directory.join(format!("{name}.json")));
        if *quick {
            command.args(quickly.split(' '));
        }
        let status = command.status().map_err(|error| format!("cannot start a child process: {error}"))?;
        if !status.success() {
            failed.push(name);
        }
    }
    plot::draw_all(directory)?;
    if failed.is_empty() { Ok(()) } else { Err(format!("these benchmarks failed: {}", failed.join(", "))) }
}
