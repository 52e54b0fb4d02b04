//! Measures one system with one number of clients, in a fresh process so that it inherits no heap.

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

/// Measures and prints the figures. `allocations` returns this process's allocation count, if it has one.
pub fn run(options: &Options, allocations: Option<fn() -> u64>) -> ExitCode {
    match measure(options, allocations)
        .and_then(|it| serde_json::to_string(&it).map_err(|it| it.to_string()))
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
    let time =
        Duration::try_from_secs_f64(seconds).map_err(|error| format!("--seconds: {error}"))?;
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(workers).enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start the runtime: {error}"))?;
    // Spawned, so that the load generator runs on a worker like everything else.
    let load = runtime.block_on(runtime.spawn(system.measure(clients, time, allocations)));
    load.map_err(|error| error.to_string())?
}
