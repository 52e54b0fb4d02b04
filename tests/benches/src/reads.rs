//! Measures linearizable, leased and stale reads at the leader of three processes.

use crate::{
    load::{Load, Work},
    options::{Build, Loads, Places},
    servers::{self, Running, System},
};
use std::{collections::BTreeMap, time::Duration};
use vsr_benches::{
    report::Table,
    results::{Machine, Measured, Results},
};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    build: Build,
    /// Duration of each load, in seconds.
    #[arg(long, default_value_t = 2)]
    seconds: u64,
    #[command(flatten)]
    loads: Loads,
    #[command(flatten)]
    places: Places,
}

const KINDS: [(Work, &str); 3] =
    [(Work::Get, "linearizable"), (Work::LeasedGet, "leased"), (Work::StaleGet, "stale")];

pub(crate) async fn run(options: Options) -> Result<(), String> {
    let all = [System::VsrKv { program: options.build.vsr_kv.clone() }, System::Etcd];
    let (systems, absent) = servers::installed(all.iter())?;
    let mut measured = Vec::new();
    for round in 1..=options.loads.rounds {
        for system in &systems {
            eprintln!("round {round} of {}: {system}", options.loads.rounds);
            measured.extend(measure(system, round, &options).await?);
        }
    }
    let results = Results { machine: Machine::this(), measured };
    println!("{}", results.machine);
    println!(
        "GET of 64-byte values of 16384 keys, closed loop, {} s per load, from one thread, at the leader; no concurrent writes",
        options.seconds
    );
    println!(
        "linearizable: a quorum confirms each read, in both systems. leased: VSR.READ LEASED, which etcd lacks. stale: the connected replica answers alone (READONLY in vsr-kv, serializable in etcd)"
    );
    absent.iter().for_each(|absent| println!("{absent}"));
    let load =
        |it: &Measured| format!("{} clients, {}", it.parameters["clients"], it.parameters["reads"]);
    print!("{}", Table::new(&results.measured, load).text());
    options.places.write(&results)
}

/// Starts a system once, and runs all loads on it.
async fn measure(
    system: &System,
    round: usize,
    options: &Options,
) -> Result<Vec<Measured>, String> {
    let directory = options.places.disk.fresh()?;
    let running = Running::start(system, directory.path()).await?;
    running.fill().await?;
    let mut all = Vec::new();
    for clients in &options.loads.clients {
        let has_leases = matches!(system, System::VsrKv { .. });
        for (work, reads) in
            KINDS.into_iter().filter(|(work, _)| has_leases || *work != Work::LeasedGet)
        {
            let time = Duration::from_secs(options.seconds);
            let load =
                Load { work, clients: *clients, connections: options.loads.connections, time };
            let figures = running.load(load).await;
            let figures = figures
                .map_err(|error| format!("{system}, {clients} clients, {reads}: {error}"))?;
            let parameters = BTreeMap::from([
                ("clients".to_owned(), clients.to_string()),
                ("connections".to_owned(), system.connections(&load).to_string()),
                ("reads".to_owned(), reads.to_owned()),
            ]);
            all.push(Measured {
                bench: "reads".to_owned(),
                system: system.to_string(),
                parameters,
                figures: figures.named(),
                round,
            });
        }
    }
    Ok(all)
}
