//! Benchmarks of this project against other systems. The systems are interleaved, and only ratios within one
//! run are comparable.

mod actors;
mod all;
mod catch_up;
mod child;
mod client_path;
mod disk;
mod durable;
mod failover;
mod findings;
mod floor;
mod gateway_limits;
mod group;
mod load;
mod machine;
mod many_groups;
mod options;
mod payments;
mod plot;
mod processes;
mod reads;
#[expect(dead_code, reason = "the tests use more of this client")]
#[path = "../../src/resp_client.rs"]
mod resp_client;
mod servers;
mod service_group;
mod slow_link;

use clap::{Parser, Subcommand};
use std::process::ExitCode;
use vsr_benches::{deployed, deployment, memory, sizes};

#[derive(Debug, Parser)]
#[command(name = "vsr-benches")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Payments in this project and in PostgreSQL, each with three servers, synchronous replication and an archive.
    ///
    /// Short trials find each system's best number of callers. Each measurement starts new servers, and ends with a check
    /// of the books on all three.
    Payments(payments::Options),
    /// The library as it is deployed: three processes, TCP, a log on disk, default settings. The callers
    /// run in the primary's process, and in a fourth one.
    Deployed(deployed::Options),
    /// The primary and the callers of one `deployed` measurement.
    #[command(hide = true)]
    DeployedPrimary(deployed::Primary),
    /// A backup of one `deployed` measurement.
    #[command(hide = true)]
    DeployedBackup(deployment::Backup),
    /// The remote callers of one `deployed` measurement.
    #[command(hide = true)]
    DeployedCallers(deployed::Callers),
    /// The floor of one `deployed` measurement.
    #[command(hide = true)]
    DeployedFloor(floor::Measurement),
    /// Large states and large values, deployed in the same way, and the disk alone. Each measurement lasts
    /// until it has included a snapshot, and fails if the view changes.
    Sizes(sizes::Options),
    /// The primary and the callers of one `sizes` measurement.
    #[command(hide = true)]
    SizesOnce(sizes::Once),
    /// A backup of one `sizes` measurement.
    #[command(hide = true)]
    SizesBackup(sizes::Backup),
    /// Durable actors, deployed in the same way: calls, transfers, millions of actors, timers and watchers,
    /// and Restate if it is installed.
    ///
    /// Each measurement starts a new group, and ends with a check that every replica holds exactly the money
    /// and the changes of the acknowledged calls. The CPU time is that of all three processes, including the
    /// callers. Figures are printed beside their targets; a missed target is not an error.
    Actors(actors::Options),
    /// The primary and the callers of one `actors` measurement.
    #[command(hide = true)]
    ActorsOnce(actors::measurement::Options),
    /// A backup of one `actors` measurement.
    #[command(hide = true)]
    ActorsBackup(actors::Backup),
    /// Actors on disk, deployed in the same way: tens of millions of them, restarts, a backup and a lost disk.
    /// With the defaults it takes about an hour, and needs 60 GB.
    ActorsOnDisk(actors::disk::Options),
    /// Calls with a new idempotency key each, deployed in the same way: their rate and memory over ten minutes.
    IdempotencyKeys(actors::disk::KeyOptions),
    /// Workflows, deployed in the same way: their rate, with long journals, and asleep.
    Workflows(actors::workflows::Options),
    /// Finding one stuck workflow among a thousand and among a million, deployed in the same way.
    StuckWorkflow(actors::stuck::Options),
    /// Indexes, deployed in the same way: their cost for calls, and pages among ten million actors.
    Indexes(actors::indexes::Options),
    /// Transactions, deployed in the same way: appends to a ledger of a million lines, and transfers between actors
    /// that are not in the cache.
    Transactions(actors::transactions::Options),
    /// The migration of five million actors to a new version, deployed in the same way: its cost for calls.
    Migration(actors::migration::Options),
    /// An erasure of 500 MB of actors, deployed in the same way: its cost for calls.
    Rewrite(actors::rewrite::Options),
    /// 90 virtual days of orders in a group of one: the growth of its files, its memory and its reads.
    Ageing(actors::ageing::Options),
    /// The memory that it takes to verify a backup of 4 GB. It needs about 10 GB of disk.
    Verify(actors::verify::Options),
    /// The time and the memory of a restore from an archive of 200 MB and of 2 GB. It needs `prlimit`, and about 15 GB of disk.
    Restore(actors::restore::Options),
    /// An import and exports of 200 000 and of two million actors, with three servers: their rates and their memory.
    Export(actors::export::Options),
    /// The measured process of `restore`.
    #[command(hide = true)]
    RestoreOnce(actors::restore::Once),
    /// The measured process of `verify`.
    #[command(hide = true)]
    VerifyOnce(actors::verify::Once),
    /// Calls through the HTTP gateway, deployed in the same way.
    Gateway(actors::gateway::Options),
    /// Three servers whose gateway gets the largest bodies, reads of the largest states and slow calls, on all
    /// its connections: failovers and memory.
    GatewayLimits(gateway_limits::Options),
    /// One server of `slow-link`.
    #[command(hide = true)]
    Serve {
        #[arg(allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// Durable writes with three processes on loopback: vsr-kv against etcd, a single Redis, and a baseline
    /// without a protocol (the floor).
    Durable(durable::Options),
    /// Three replicas and their clients in one process, in memory: this project against other crates.
    Memory(memory::Options),
    /// One measurement of `memory`.
    #[command(hide = true)]
    MemoryOnce(memory::once::Options),
    /// redis-benchmark on vsr-kv and on Redis, in memory and durable.
    Resp(client_path::Options),
    /// Time from kill -9 of the leader to the next acknowledged write: vsr-kv against etcd.
    Failover(failover::Options),
    /// Linearizable, leased and stale reads with three processes: vsr-kv against etcd.
    Reads(reads::Options),
    /// One process of the durable floor: `durable` starts three.
    #[command(hide = true)]
    Floor(floor::Options),
    /// Many groups on three nodes with logs on disk: the time to create and restart them, the cost of an idle
    /// group, and the throughput of groups that share their callers.
    ManyGroups(many_groups::Options),
    /// One node of `many-groups`.
    #[command(hide = true)]
    ManyGroupsNode(many_groups::NodeOptions),
    /// A replica catches up, from a 1 GiB snapshot on disk.
    CatchUp(catch_up::Options),
    /// Three servers with actors on disk, behind a throttle: a stall, an import and a new replica, against etcd.
    SlowLink(slow_link::Options),
    /// The machine itself: CPU and disk latencies, and stalls under load.
    Machine(machine::Options),
    /// Runs the benchmarks of docs/reference/benchmarks.md, and writes its tables, results and plots.
    All(all::Options),
    /// Draws the results of earlier runs as SVG.
    Plot(plot::Options),
}

fn main() -> ExitCode {
    match std::env::var(service_group::SERVICE_VARIABLE).as_deref() {
        Ok(actors::export::SERVICE) => return actors::export::as_service(),
        Ok(gateway_limits::service::NAME) => return gateway_limits::service::serve(),
        Ok(payments::service::NAME) => return payments::service::serve(),
        _ => {}
    }

    let result = match Arguments::parse().command {
        Command::Payments(options) => payments::run(&options).map_err(|error| error.to_string()),
        Command::Deployed(options) => deployed::run(&options),
        Command::DeployedPrimary(options) => {
            deployed::primary(&options).map_err(|error| error.to_string())
        }
        Command::DeployedBackup(options) => {
            deployed::backup(&options).map_err(|error| error.to_string())
        }
        Command::DeployedCallers(options) => {
            deployed::remote_callers(&options).map_err(|error| error.to_string())
        }
        Command::DeployedFloor(options) => on_runtime(floor::measure(options)),
        Command::Sizes(options) => sizes::run(&options),
        Command::SizesOnce(options) => sizes::once(&options).map_err(|error| error.to_string()),
        Command::SizesBackup(options) => sizes::backup(&options).map_err(|error| error.to_string()),
        Command::Actors(options) => actors::run(&options),
        Command::ActorsOnce(options) => {
            actors::once::run(&options).map_err(|error| error.to_string())
        }
        Command::ActorsBackup(options) => {
            actors::backup(&options).map_err(|error| error.to_string())
        }
        Command::ActorsOnDisk(options) => {
            actors::disk::run(&options).map_err(|error| error.to_string())
        }
        Command::IdempotencyKeys(options) => {
            actors::disk::run_keys(&options).map_err(|error| error.to_string())
        }
        Command::Workflows(options) => {
            actors::workflows::run(&options).map_err(|error| error.to_string())
        }
        Command::StuckWorkflow(options) => {
            actors::stuck::run(&options).map_err(|error| error.to_string())
        }
        Command::Indexes(options) => {
            actors::indexes::run(&options).map_err(|error| error.to_string())
        }
        Command::Transactions(options) => {
            actors::transactions::run(&options).map_err(|error| error.to_string())
        }
        Command::Migration(options) => {
            actors::migration::run(&options).map_err(|error| error.to_string())
        }
        Command::Rewrite(options) => {
            actors::rewrite::run(&options).map_err(|error| error.to_string())
        }
        Command::Ageing(options) => {
            actors::ageing::run(&options).map_err(|error| error.to_string())
        }
        Command::Verify(options) => {
            actors::verify::run(&options).map_err(|error| error.to_string())
        }
        Command::Restore(options) => {
            actors::restore::run(&options).map_err(|error| error.to_string())
        }
        Command::Export(options) => {
            actors::export::run(&options).map_err(|error| error.to_string())
        }
        Command::RestoreOnce(options) => {
            actors::restore::once(&options).map_err(|error| error.to_string())
        }
        Command::VerifyOnce(options) => {
            actors::verify::once(&options).map_err(|error| error.to_string())
        }
        Command::Gateway(options) => {
            actors::gateway::run(&options).map_err(|error| error.to_string())
        }
        Command::GatewayLimits(options) => {
            gateway_limits::run(&options).map_err(|error| error.to_string())
        }
        Command::Serve { .. } => return gateway_limits::service::serve(),
        Command::Durable(options) => on_runtime(durable::run(options)),
        Command::Memory(options) => memory::run(&options),
        Command::MemoryOnce(options) => return memory::once::run(&options, None),
        Command::Resp(options) => on_runtime(client_path::run(options)),
        Command::Failover(options) => on_runtime(failover::run(options)),
        Command::Reads(options) => on_runtime(reads::run(options)),
        Command::Floor(options) => floor::run(&options),
        Command::ManyGroups(options) => {
            many_groups::run(&options).map_err(|error| error.to_string())
        }
        Command::ManyGroupsNode(options) => {
            many_groups::node(&options).map_err(|error| error.to_string())
        }
        Command::CatchUp(options) => on_runtime(catch_up::run(options)),
        Command::SlowLink(options) => slow_link::run(&options).map_err(|error| error.to_string()),
        Command::Machine(options) => machine::run(&options),
        Command::All(options) => all::run(&options).map_err(|error| error.to_string()),
        Command::Plot(options) => plot::run(&options),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a server, or a benchmark that drives servers, on two threads.
fn on_runtime(run: impl Future<Output = Result<(), String>>) -> Result<(), String> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.map_err(|error| format!("cannot start the runtime: {error}"))?.block_on(run)
}
