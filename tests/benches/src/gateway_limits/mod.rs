//! The gateway at its limits: no load that it allows may cause a failover, or take much memory.

mod phases;
pub(crate) mod service;

use crate::{
    findings::finding,
    options::Disk,
    service_group::{
        Servers,
        connection::{Connection, Request},
    },
};
use phases::Phase;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::{collections::BTreeMap, io, time::Duration};
use tokio::{
    runtime::Builder,
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};
use vsr_benches::{deployment::Fallible, results::Machine};

const GROWTH_TARGET_MIB: u64 = 512;

/// Two threads need 51 seconds for one slow request of each connection.
const PATIENCE: Duration = Duration::from_secs(180);

/// Lets a late failover show, and the server free the places of closed connections.
const PAUSE: Duration = Duration::from_secs(3);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of connections. The default is all that a server allows.
    #[arg(long, default_value_t = 1024)]
    connections: usize,
    /// For how long each phase sends requests. It then waits for their answers.
    #[arg(long, default_value_t = 15)]
    seconds: u64,
    /// Runs only these phases.
    #[arg(long, value_delimiter = ',')]
    phases: Vec<Phase>,
    #[command(flatten)]
    disk: Disk,
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    println!("{}\n{} connections at the primary", Machine::this(), options.connections);

    // The usual soft limit of 1024 files is too low.
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;

    Builder::new_current_thread().enable_all().build()?.block_on(measure(options))
}

async fn measure(options: &Options) -> Fallible<()> {
    let directory = options.disk.fresh()?;
    let servers = Servers::start(service::NAME, directory.path(), &[]).await?;
    phases::create_states(servers.primary().await?.port).await?;

    let first_view = servers.primary().await?.view;
    let first_peaks = servers.peaks_mib()?;
    let all: &[Phase] = clap::ValueEnum::value_variants();
    println!(
        "{:<16} {:>7} {:>9} {:>18}  statuses",
        "phase", "seconds", "failovers", "growth so far, MiB"
    );

    for phase in if options.phases.is_empty() { all } else { &options.phases } {
        let primary = servers.primary().await?;
        let began = Instant::now();
        let statuses = load(*phase, primary.port, options).await?;
        let seconds = began.elapsed().as_secs();

        sleep(PAUSE).await;
        let failovers = servers.primary().await?.view - primary.view;
        let growth = servers.growth_mib(&first_peaks)?;
        println!(
            "{:<16} {seconds:>7} {failovers:>9} {growth:>18}  {statuses:?}",
            format!("{phase:?}")
        );
    }

    let growth = servers.growth_mib(&first_peaks)?;
    let failovers = servers.primary().await?.view - first_view;
    finding(&format!("failovers with {} connections", options.connections), &failovers.to_string());
    finding("growth of peak memory", &format!("{growth} MiB"));
    println!("  target no failover, and under {GROWTH_TARGET_MIB} MiB");
    Ok(())
}

/// Returns how often each status, or each error of a connection, has occurred.
async fn load(phase: Phase, port: u16, options: &Options) -> io::Result<BTreeMap<String, usize>> {
    let mut connections = Vec::new();
    for _ in 0..options.connections {
        connections.push(Connection::open(port).await?);
    }

    let request = phase.request();
    let end = Instant::now() + Duration::from_secs(options.seconds);
    let mut callers = JoinSet::new();
    for connection in connections {
        callers.spawn(keep_asking(connection, request.clone(), phase, end));
    }

    let mut counts = BTreeMap::new();
    for outcome in callers.join_all().await.into_iter().flatten() {
        let name =
            outcome.map_or_else(|error| error.kind().to_string(), |status| status.to_string());
        *counts.entry(name).or_default() += 1;
    }
    Ok(counts)
}

async fn keep_asking(
    mut connection: Connection,
    request: Request,
    phase: Phase,
    end: Instant,
) -> Vec<io::Result<u16>> {
    let mut outcomes = Vec::new();
    loop {
        let exchange = async {
            if phase.reads_answers() {
                return connection.ask(&request, &mut tokio::io::sink()).await;
            }
            connection.send(&request).await?;
            sleep_until(end).await;
            connection.read_status().await
        };
        outcomes
            .push(timeout(PATIENCE, exchange).await.unwrap_or_else(|elapsed| Err(elapsed.into())));

        if Instant::now() >= end {
            return outcomes;
        }
    }
}
