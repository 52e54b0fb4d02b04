//! One hiqlite node with its key-value store, which hiqlite calls a cache.
//!
//! Like this project's replica, the store keeps a map in memory, and its log and snapshots on disk. hiqlite's
//! SQL database uses the same Raft implementation and log, and executes a statement for each write as well.

use crate::{
    Fallible, callers,
    workload::{self, Put},
};
use hiqlite::{CacheVariants, Client, LogSync, NodeConfig};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    io,
    path::PathBuf,
    time::{Duration, Instant},
};
use tokio::{
    runtime::Runtime,
    time::{sleep, timeout},
};

pub(crate) const HOST: &str = "127.0.0.1";
/// The limit for forming the cluster, and for a follower to catch up at the end.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// hiqlite requires a secret on both ports. It is only used when a connection is opened.
const SECRET: &str = "a benchmark on loopback";

/// The first line that a node receives. The node replies with `null` when all members are voters.
#[derive(Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) id: u64,
    pub(crate) members: Vec<hiqlite::Node>,
    pub(crate) directory: PathBuf,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize, clap::Args)]
pub(crate) struct Load {
    /// Number of concurrent callers.
    #[arg(long)]
    clients: usize,
    /// Duration of the measurement, after a warm-up of 0.4 s.
    #[arg(long)]
    seconds: f64,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// Runs the callers. The reply is their figures and the number of acknowledged writes.
    Run(Load),
    /// Waits until the node has applied its whole log and at least `index`, or until the timeout. The reply
    /// is a [`Progress`].
    Progress { index: u64 },
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) term: u64,
    pub(crate) leader: Option<u64>,
    /// The index of the last applied log entry.
    pub(crate) applied: u64,
    pub(crate) keys: usize,
    /// A hash of all keys and values.
    pub(crate) checksum: u64,
}

/// The node's only cache.
#[derive(Debug)]
struct Table;

impl CacheVariants for Table {
    fn hiqlite_cache_index(&self) -> usize {
        0
    }

    fn hiqlite_cache_variants() -> &'static [(usize, &'static str)] {
        &[(0, "Table")]
    }
}

impl workload::Client for Client {
    /// Returns 0, because hiqlite's reply has no content.
    async fn put(&mut self, put: Put) -> Result<u64, String> {
        // hiqlite's keys are strings. The key's number in 16 hexadecimal digits has the same length.
        let key = format!("{:016x}", u128::from_le_bytes(put.key));
        Client::put(self, Table, key, &put.value, None)
            .await
            .map(|()| 0)
            .map_err(|error| error.to_string())
    }
}

/// Runs a node, and answers requests until stdin is closed.
pub(crate) fn serve() -> Fallible<()> {
    let mut lines = io::stdin().lines();
    let settings: Settings = serde_json::from_str(&lines.next().ok_or("received no settings")??)?;
    let (id, runtime) = (settings.id, Runtime::new()?);
    let started = runtime.block_on(async { timeout(TIMEOUT, start(settings)).await });
    let client = started.map_err(|_| format!("node {id} is not ready after {TIMEOUT:?}"))??;
    println!("null");
    for line in lines {
        let reply = match serde_json::from_str(&line?)? {
            Request::Run(Load { clients, seconds }) => {
                let load = callers::run(
                    vec![client.clone(); clients],
                    Duration::try_from_secs_f64(seconds)?,
                    None,
                );
                serde_json::to_string(&runtime.block_on(load)?)?
            }
            Request::Progress { index } => {
                serde_json::to_string(&runtime.block_on(progress(&client, index))?)?
            }
        };
        println!("{reply}");
    }
    Ok(())
}

/// Starts the node, and waits until all members are voters.
async fn start(Settings { id, members, directory }: Settings) -> Fallible<Client> {
    fs::create_dir(&directory)?;
    let voters = members.len();
    let config = NodeConfig {
        node_id: id,
        nodes: members,
        listen_addr_api: HOST.into(),
        listen_addr_raft: HOST.into(),
        secret_api: SECRET.to_owned(),
        secret_raft: SECRET.to_owned(),
        data_dir: directory
            .to_str()
            .ok_or("hiqlite requires a directory name in UTF-8")?
            .to_owned()
            .into(),
        cache_storage_disk: true,
        // An entry counts towards the majority only after `msync(MS_SYNC)` has returned. By default hiqlite
        // acknowledges first and syncs every 200 ms.
        wal_sync: LogSync::Immediate,
        ..NodeConfig::default()
    };
    let client = hiqlite::start_node_with_cache::<Table>(config).await?;
    loop {
        let metrics = client.metrics_cache().await?;
        // A joint configuration has two sets of voters.
        let sets = metrics.membership_config.membership().get_joint_config();
        if matches!(&sets[..], [set] if set.len() == voters) {
            return Ok(client);
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn progress(client: &Client, index: u64) -> Fallible<Progress> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let metrics = client.metrics_cache().await?;
        let applied = metrics.last_applied.map_or(0, |entry| entry.index);
        if applied >= index.max(metrics.last_log_index.unwrap_or(0)) || Instant::now() >= deadline {
            let table = client.get_snapshot::<_, ([u8; 32], [u8; 32])>(Table).await?;
            return Ok(Progress {
                term: metrics.current_term,
                leader: metrics.current_leader,
                applied,
                keys: table.len(),
                checksum: BuildHasherDefault::<DefaultHasher>::default().hash_one(&table),
            });
        }
        sleep(POLL_INTERVAL).await;
    }
}
