//! Measures how fast a large snapshot is written, sent and installed, and its effect on client latency.

use super::watch::{Seen, Watch};
use crate::group::{Figures, Load, Put, Table, Work, said};
use bytes::Bytes;
use std::{
    path::Path,
    pin::pin,
    time::{Duration, Instant},
};
use tokio::runtime::Runtime;
use vsr_actor::{
    Client, Config, Handle, Node, NodeNetwork, ReplicaBuilder, ReplicaId, StatusName,
    vsr_core::GroupId,
};
use vsr_benches::results::{median, spread};

const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];
/// The primary, the backup that stays, and the backup that stops and returns.
const PRIMARY: usize = 0;
const OTHER: usize = 1;
const AWAY: usize = 2;
const GROUP: GroupId = GroupId(1);
const VALUE_BYTES: u64 = 4096;
/// Bytes of operations between snapshots. The fill load reaches this quickly, and the measured load never
/// does.
const SNAPSHOT_INTERVAL_BYTES: u64 = 64 << 20;
/// The log that is kept behind a snapshot. It is less than the stopped replica misses.
const LOG_KEEP_BYTES: u64 = 8 << 20;
/// The load that triggers the next snapshot as fast as possible.
const FILL: Work = Work { keys: 1024, value_bytes: 16 << 10 };
const FILLING: usize = 64;
/// The load during the measurement.
const WORK: Work = Work { keys: 1024, value_bytes: 64 };
/// The clients whose latency is measured. Each writes at a fixed interval.
const CLIENTS: usize = 64;
const PACE: Duration = Duration::from_millis(10);
/// A shared machine sometimes stalls for tens of milliseconds, which affects more than 1 % of the writes. So
/// p50 and p99 are computed per slot of this length, and the median over all slots is reported.
const SLOT: Duration = Duration::from_millis(200);
const BASELINE: Duration = Duration::from_secs(4);
/// A backup may ask for entries while the group forms. If it stops within the next 6 s, the primary keeps all
/// later entries for it, and it needs no snapshot. No status shows when that time is over.
const SETTLING: Duration = Duration::from_secs(10);
/// The timeout for each step.
const PATIENCE: Duration = Duration::from_secs(180);

pub(super) fn what(mib: u64) -> String {
    let values = VALUE_BYTES;
    format!(
        "a state of {mib} MiB in values of {values} bytes; three replicas on one disk, a runtime with 2 workers each; {CLIENTS} clients, each with a 64-byte write every {} ms; fsync before each acknowledgement",
        PACE.as_millis()
    )
}

/// Three replicas on separate runtimes, like three processes, so that one cannot delay another's tasks.
struct Trio {
    nodes: [Node; 3],
    runtimes: Vec<Runtime>,
    config: Config,
    keys: u64,
    watches: [Watch; 3],
}

pub(super) async fn measure(
    mib: u64,
    rounds: usize,
    directory: &Path,
) -> Result<Vec<Figures>, String> {
    let mut figures = Vec::new();
    for round in 1..=rounds {
        eprintln!("round {round} of {rounds}: a snapshot");
        figures.push(measure_once(mib, directory).await?);
    }
    Ok(figures)
}

async fn measure_once(mib: u64, directory: &Path) -> Result<Figures, String> {
    let directory = tempfile::tempdir_in(directory).map_err(|error| {
        format!("cannot create a directory in {}: {error}", directory.display())
    })?;
    let trio = Trio::new(mib, directory.path())?;
    let result = trio.run().await;
    for node in &trio.nodes {
        // The result of the shutdown does not matter.
        let _ = node.shutdown().await;
    }
    for runtime in trio.runtimes {
        runtime.shutdown_background();
    }
    result
}

impl Trio {
    fn new(mib: u64, directory: &Path) -> Result<Self, String> {
        let network = NodeNetwork::default();
        let nodes = IDS.map(|id| network.node(id).data_dir(directory.join(id.0.to_string())));
        let mut runtimes = Vec::new();
        for _ in IDS {
            let runtime =
                tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
            runtimes.push(runtime.map_err(|error| format!("cannot start the runtime: {error}"))?);
        }
        let mut config = Config::default();
        config.limits.snapshot_interval_ops = config.limits.log_ops_max / 2;
        config.limits.snapshot_interval_bytes = SNAPSHOT_INTERVAL_BYTES;
        config.limits.log_keep_bytes = LOG_KEEP_BYTES;
        config.client.deadline = Duration::from_secs(60);
        // Makes the replica report the time to restore a snapshot, however small the state is.
        config.slow_callback = Duration::from_millis(1);
        let keys = WORK.keys + (mib << 20) / VALUE_BYTES;
        Ok(Self { nodes, runtimes, config, keys, watches: IDS.map(Watch::new) })
    }

    async fn start(&self, index: usize) -> Result<Handle<Table>, String> {
        let (keys, config, node) = (self.keys, self.config.clone(), self.nodes[index].clone());
        let watch = self.watches[index].clone();
        let started = async move {
            let machine = Table::filled(keys, VALUE_BYTES as usize);
            let builder =
                ReplicaBuilder::new(node.id(), IDS, machine).config(config).observer(watch);
            node.start(GROUP, builder).await.map_err(said)
        };
        self.runtimes[index].spawn(started).await.map_err(said)?
    }

    async fn run(&self) -> Result<Figures, String> {
        let mut handles = Vec::new();
        for index in 0..IDS.len() {
            handles.push(self.start(index).await?);
        }
        let client = handles[PRIMARY].client();
        // The reply arrives once the group has formed, which needs all replicas.
        client.request(Put { key: 0, value: Bytes::new() }).await.map_err(said)?;
        tokio::time::sleep(SETTLING).await;
        self.round(&client, &handles[PRIMARY]).await
    }

    async fn round(
        &self,
        client: &Client<Table>,
        primary: &Handle<Table>,
    ) -> Result<Figures, String> {
        self.nodes[AWAY].stop(GROUP).await.map_err(said)?;
        let mut filling = Load::start((0..FILLING).map(|_| client.clone()), FILL)?;
        // Write more than the log keeps, so that the stopped replica needs a snapshot.
        filling.reach(2 * LOG_KEEP_BYTES / FILL.value_bytes as u64).await?;
        let both = |what: fn(&Seen) -> u64| {
            [PRIMARY, OTHER].map(|index| what(&self.watches[index].seen()))
        };
        let before = both(|seen| seen.begun);
        let later = |what: fn(&Seen) -> u64| {
            move || both(what).iter().zip(before).all(|(now, then)| *now > then)
        };
        until("no snapshot was started", later(|seen| seen.begun)).await?;
        filling.stop().await?;
        // Both must have finished their snapshots, so that writing one does not affect the measurement.
        until("no snapshot was stored", later(|seen| seen.kept)).await?;
        let taken = self.watches[PRIMARY].seen().taken;

        let mut load = Load::paced((0..CLIENTS).map(|_| client.clone()), WORK, PACE)?;
        tokio::time::sleep(Duration::from_millis(500)).await;
        let rest = async {
            tokio::time::sleep(BASELINE).await;
            Ok(())
        };
        let ((), without) = by_slots(&mut load, rest).await?;
        *self.watches[AWAY].seen() = Default::default();
        let (took, with) = by_slots(&mut load, self.come_back(primary)).await?;
        load.stop().await?;
        let seen = *self.watches[AWAY].seen();
        let (Some(first), Some((whole, bytes)), Some(restored), Some((written, size))) =
            (seen.first_piece, seen.whole, seen.restored, taken)
        else {
            return Err(format!("the replica caught up without a snapshot: {seen:?}"));
        };
        let rate = |bytes: u64, time: Duration| bytes as f64 / 1e6 / time.as_secs_f64();
        let all = |slots: &[Figures], name: &str| -> Vec<f64> {
            slots.iter().map(|slot| slot.get(name).copied().unwrap_or(f64::NAN)).collect()
        };
        let typical = |slots: &[Figures], name: &str| median(all(slots, name));
        let longest = |slots: &[Figures]| spread(&all(slots, "longest_us")).1 / 1e3;
        let figures = [
            ("taking_mb_per_second", rate(size, written)),
            ("sending_mb_per_second", rate(bytes, whole - first)),
            ("installing_mb_per_second", rate(bytes, restored)),
            ("catch_up_seconds", took.as_secs_f64()),
            ("p99_ms_without", typical(&without, "p99_us") / 1e3),
            ("p99_ms_with", typical(&with, "p99_us") / 1e3),
            ("p99_ratio", typical(&with, "p99_us") / typical(&without, "p99_us")),
            ("p50_ratio", typical(&with, "p50_us") / typical(&without, "p50_us")),
            ("longest_ms_without", longest(&without)),
            ("longest_ms_with", longest(&with)),
            ("writes_per_second", typical(&with, "operations_per_second")),
        ];
        Ok(figures.map(|(name, value)| (name.to_owned(), value)).into())
    }

    /// Starts the stopped replica, and waits until it has caught up with the primary.
    async fn come_back(&self, primary: &Handle<Table>) -> Result<Duration, String> {
        let begun = Instant::now();
        let back = self.start(AWAY).await?;
        let caught_up = || {
            let (own, theirs) = (back.status().protocol, primary.status().protocol);
            own.status == StatusName::Normal && own.applied.0 + 1000 >= theirs.commit.0
        };
        until("the replica did not catch up", caught_up).await?;
        Ok(begun.elapsed())
    }
}

/// Measures the load, slot by slot, until a future completes.
async fn by_slots<T>(
    load: &mut Load,
    while_it_takes: impl Future<Output = Result<T, String>>,
) -> Result<(T, Vec<Figures>), String> {
    let mut while_it_takes = pin!(while_it_takes);
    let mut slots = Vec::new();
    loop {
        let slot = async {
            tokio::select! {
                biased;
                result = &mut while_it_takes => result.map(Some),
                () = tokio::time::sleep(SLOT) => Ok(None),
            }
        };
        let (result, figures) = load.measure(slot).await?;
        slots.push(figures);
        if let Some(result) = result {
            return Ok((result, slots));
        }
    }
}

/// Polls until the condition holds.
async fn until(otherwise: &str, holds: impl Fn() -> bool) -> Result<(), String> {
    let begun = Instant::now();
    while !holds() {
        if begun.elapsed() > PATIENCE {
            return Err(format!("{otherwise} within {} s", PATIENCE.as_secs()));
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}
