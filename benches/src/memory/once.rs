//! One system, one number of clients, once: a process of its own, so that nobody inherits another's heap.

use super::systems::System;
use crate::callers::Figures;
use std::{process::ExitCode, time::Duration};

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Options {
    #[arg(long)]
    system: System,
    #[arg(long)]
    clients: usize,
    #[arg(long)]
    seconds: f64,
    #[arg(long)]
    workers: usize,
}

/// Measures, and prints. `allocations` is how many there were in this process, if it counts them.
#[must_use]
pub fn run(options: &Options, allocations: Option<fn() -> u64>) -> ExitCode {
    match measure(options, allocations).and_then(|it| serde_json::to_string(&it).map_err(|it| it.to_string()))
    {
        Ok(line) => {
            println!("{line}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {}, {} clients: {error}", options.system.name(), options.clients);
            ExitCode::FAILURE
        }
    }
}

fn measure(options: &Options, allocations: Option<fn() -> u64>) -> Result<Figures, String> {
    let Options { system, clients, seconds, workers } = *options;
    let time = Duration::try_from_secs_f64(seconds).map_err(|error| format!("--seconds: {error}"))?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(workers).enable_all().build();
    let runtime = runtime.map_err(|error| format!("no runtime: {error}"))?;
    // Spawned: what drives the load runs on a worker, like everything else.
    let load = runtime.block_on(runtime.spawn(system.measure(clients, time, allocations)));
    load.map_err(|error| error.to_string())?
}
