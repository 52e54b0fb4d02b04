//! Measures durable writes of 64-byte values in a closed loop. A quorum fsyncs every write before it is
//! acknowledged. All systems use the same disk.

use crate::{
    disk,
    load::{Load, Work},
    machine::Watch,
    options::{Loads, Places},
    servers::{self, Absent, Running, System},
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};
use vsr_benches::{
    report::Table,
    results::{Machine, Measured, Results},
};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Path of a release build of `vsr-kv`. To compare several builds, give them different file names.
    #[arg(long, value_delimiter = ',', default_values = ["../../target/dist/vsr-kv"])]
    vsr_kv: Vec<PathBuf>,
    /// Measure only these systems.
    #[arg(long, value_delimiter = ',', default_values = ["vsr-kv", "etcd", "redis", "floor", "floor-zeros"])]
    only: Vec<String>,
    /// Duration of each load, in seconds.
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    #[command(flatten)]
    loads: Loads,
    #[command(flatten)]
    places: Places,
}

pub(crate) async fn run(options: Options) -> Result<(), String> {
    let wanted = |system: &&System| options.only.contains(&system.key().to_owned());
    let builds = options.vsr_kv.iter().map(|program| System::VsrKv { program: program.clone() });
    let others = [
        System::Etcd,
        System::Redis { durable: true },
        System::Floor { zero_filled: false },
        System::Floor { zero_filled: true },
    ];
    let all: Vec<_> = builds.chain(others).collect();
    let (systems, absent) = servers::installed(all.iter().filter(wanted))?;
    let mut measured = Vec::new();
    for round in 1..=options.loads.rounds {
        for system in &systems {
            eprintln!("round {round} of {}: {system}", options.loads.rounds);
            measured.extend(measure(system, round, &options).await?);
        }
    }
    let results = Results { machine: Machine::this(), measured };
    print(&results, &options, &absent);
    options.places.write(&results)
}

fn print(results: &Results, options: &Options, absent: &[Absent]) {
    println!("{}", results.machine);
    let connections = match options.loads.connections {
        0 => "one connection each (etcd: at most 16)".to_owned(),
        most => format!("at most {most} connections"),
    };
    println!(
        "64-byte values over 16384 keys, closed loop, {} s per load, to the leader; clients: {connections}, one thread for all of them",
        options.seconds
    );
    absent.iter().for_each(|absent| println!("{absent}"));
    let load = |it: &Measured| format!("{} clients", it.parameters["clients"]);
    let (table, said) = Table::new(&results.measured, load).without_throttled();
    print!("{said}{}", table.text());
}

/// Starts a system once, and runs all loads on it.
async fn measure(
    system: &System,
    round: usize,
    options: &Options,
) -> Result<Vec<Measured>, String> {
    let directory = options.places.disk.fresh()?;
    let running = Running::start(system, directory.path()).await?;
    let mut all = Vec::new();
    for count in &options.loads.clients {
        let time = Duration::from_secs(options.seconds);
        let load =
            Load { work: Work::Put, clients: *count, connections: options.loads.connections, time };
        let before = probe(directory.path()).await?;
        let flushes_before = running.flushes().await?;
        let watch = Watch::start();
        let loaded = running.load(load).await;
        let still = watch.stop();
        let mut figures = loaded.map_err(|error| format!("{system}, {count} clients: {error}"))?;
        figures.more.insert("stood_still_percent".to_owned(), still * 100.0);
        if let Some((after, before)) = running.flushes().await?.zip(flushes_before) {
            let flushes = (after - before) as f64 / figures.answered as f64;
            figures.more.insert("flushes_per_operation".to_owned(), flushes);
        }
        figures.more.insert("flush_before_us".to_owned(), before);
        figures.more.insert("flush_after_us".to_owned(), probe(directory.path()).await?);
        let parameters = [("clients", *count), ("connections", system.connections(&load))];
        let parameters: BTreeMap<String, String> = parameters
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value.to_string()))
            .collect();
        all.push(Measured {
            bench: "durable".to_owned(),
            system: system.to_string(),
            parameters,
            figures: figures.named(),
            round,
        });
    }
    Ok(all)
}

async fn probe(directory: &Path) -> Result<f64, String> {
    let directory = directory.to_owned();
    let probed = tokio::task::spawn_blocking(move || disk::probe(&directory)).await;
    let time = probed
        .map_err(|error| error.to_string())?
        .map_err(|error| format!("cannot probe the disk: {error}"))?;
    Ok(time.as_secs_f64() * 1e6)
}
