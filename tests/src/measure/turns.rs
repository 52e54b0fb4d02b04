//! Measures the longest turn of a replica's task under large workloads. A long turn delays heartbeats.

use metrics::{
    Counter, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Metadata, Recorder,
    SharedString, Unit,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::HashMap,
    error::Error,
    mem,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::task::JoinSet;
use vsr_actor::{Client, Cluster, Commit, Config, StateMachine, free_aside};

/// Keeps what it is given until it is told to give up all of it.
#[derive(Default, Serialize, Deserialize)]
struct Hoard {
    values: HashMap<u64, Vec<u8>>,
}

#[derive(Serialize, Deserialize)]
enum Order {
    /// So many more values.
    Keep(u64),
    GiveUp,
    /// Nothing, with a reply of so many bytes.
    Answer(usize),
}

impl StateMachine for Hoard {
    type Operation = Order;
    type Reply = Vec<u8>;

    fn handle_commit(&mut self, _: &Commit, order: Order) -> Vec<u8> {
        let mut reply = Vec::new();
        match order {
            Order::Keep(count) => {
                let first = self.values.len() as u64;
                self.values.extend((first..first + count).map(|number| (number, vec![7; 30])));
            }
            Order::GiveUp => free_aside(mem::take(&mut self.values)),
            Order::Answer(bytes) => reply.resize(bytes, 7),
        }
        reply
    }
}

/// The longest turn of any replica since it was asked last. Those under a millisecond are not told.
#[derive(Clone, Default)]
struct Longest(Arc<AtomicU64>);

impl Longest {
    fn take(&self) -> Duration {
        Duration::from_nanos(self.0.swap(0, Ordering::Relaxed))
    }
}

impl HistogramFn for Longest {
    fn record(&self, seconds: f64) {
        self.0.fetch_max((seconds * 1e9) as u64, Ordering::Relaxed);
    }
}

/// A replica counts only if a gauge takes what it is given.
struct Nothing;

impl GaugeFn for Nothing {
    fn increment(&self, _: f64) {}
    fn decrement(&self, _: f64) {}
    fn set(&self, _: f64) {}
}

impl Recorder for Longest {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
        Counter::noop()
    }
    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(Arc::new(Nothing))
    }
    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        let is_meant = key.name() == "vsr_long_turn_duration_seconds";
        if is_meant { Histogram::from_arc(Arc::new(self.clone())) } else { Histogram::noop() }
    }
}

/// Sessions that each keep a reply as large as a session may keep: together as much as all may.
const SESSIONS: usize = 1024;
const REPLY_BYTES: usize = 255 << 10;
const VALUES: u64 = 1_000_000;

/// A group, and its longest turns.
struct Watched {
    cluster: Cluster<Hoard>,
    client: Client<Hoard>,
    longest: Longest,
}

impl Watched {
    async fn start(longest: &Longest, config: Config) -> Result<Self, Box<dyn Error>> {
        let cluster = Cluster::builder(3, Hoard::default).config(config).start().await?;
        Ok(Self { client: cluster.client(), cluster, longest: longest.clone() })
    }

    /// Small operations, all at once.
    async fn ask(&self, count: u64) -> Result<(), Box<dyn Error>> {
        let mut requests = JoinSet::new();
        for _ in 0..count {
            let client = self.client.clone();
            requests.spawn(async move { client.request(Order::Answer(8)).await });
        }
        while let Some(request) = requests.join_next().await {
            request??;
        }
        Ok(())
    }

    async fn tell(&self, meanwhile: &str) -> Result<(), Box<dyn Error>> {
        // A backup may be behind, and its longest turn with it.
        self.cluster.await_convergence().await?;
        println!("{:>7.1} ms  {meanwhile}", self.longest.take().as_secs_f64() * 1e3);
        Ok(())
    }
}

/// Prints the longest turn of three replicas in one process, in memory: with small operations, with a
/// snapshot while the sessions keep much, and while a million values are given up.
///
/// # Errors
/// A request failed.
pub(crate) async fn turns() -> Result<(), Box<dyn Error>> {
    let longest = Longest::default();
    metrics::set_global_recorder(longest.clone())?;
    println!(
        "three replicas in one process, in memory; a backup gives up on a primary after 500 ms"
    );
    println!("{:>10}  meanwhile", "longest");

    let mut config = Config::default();
    config.limits.snapshot_interval_ops = 20_000;
    let group = Watched::start(&longest, config).await?;
    group.ask(40_000).await?;
    group.tell("40 000 small operations, and one or two tiny snapshots").await?;
    let mut clients = Vec::new();
    for _ in 1..SESSIONS {
        let client = group.cluster.client();
        client.request(Order::Answer(REPLY_BYTES)).await?;
        clients.push(client);
    }
    group.tell("1023 clients get a reply of 255 KiB each, one after the other").await?;
    group.ask(40_000).await?;
    group
        .tell("the same small operations and snapshots, while the sessions keep those 255 MiB")
        .await?;
    group.cluster.shutdown().await?;

    // No snapshot is due here: serde would write the whole state on the replicas' tasks.
    let group = Watched::start(&longest, Config::default()).await?;
    for _ in 0..VALUES / 1000 {
        group.client.request(Order::Keep(1000)).await?;
    }
    group.tell("a million values are inserted, a thousand per operation").await?;
    group.client.request(Order::GiveUp).await?;
    group.ask(1000).await?;
    group.tell("a million values are dropped in one operation").await?;
    Ok(group.cluster.shutdown().await?)
}
