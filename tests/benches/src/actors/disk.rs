//! Actors on disk, beyond the size of memory. It prints each figure beside its target.

use super::{
    accounts::{Totals, WithTotals, key},
    replicas::Replicas,
};
use crate::{
    findings::{finding, grouped, rounded, summary},
    group::{said, seconds},
    options::Disk,
};
use serde::{Deserialize, Serialize};
use std::{
    ops::Range,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};
use tokio::{runtime::Runtime, task::JoinSet, time::sleep};
use vsr_actor::{
    ReplicaId,
    actors::{Actor, ActorContext, ActorSystem, Actors},
};
use vsr_benches::{
    callers::{self, Caller},
    deployment::{Fallible, IN_MEMORY, log_of},
    results::Machine,
};

const CALLERS: usize = 256;
const CREATORS: u64 = 1024;
const HOT_SET: u64 = 100_000;
const ROUND: Duration = Duration::from_secs(5);

/// The most calls between two checkpoints.
const CHECKPOINT_CALLS: u64 = 650_000;

/// The calls per second during a backup and a repair.
const STEADY_RATE: u32 = 3000;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of actors of 130 bytes. A restart is also measured at a tenth.
    #[arg(long, default_value_t = 50_000_000)]
    actors: u64,
    /// Number of rounds with the hot set.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Duration of each. The default includes several checkpoints, and the compaction that they cause.
    #[arg(long, default_value_t = 60.0)]
    seconds: f64,
    #[command(flatten)]
    disk: Disk,
}

#[derive(Debug, clap::Args)]
pub(crate) struct KeyOptions {
    /// How long the calls with keys are made.
    #[arg(long, default_value_t = 600.0)]
    seconds: f64,
    #[command(flatten)]
    disk: Disk,
}

pub(super) type Orders = Actors<Order>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Order {
    changes: u64,
    text: String,
}

/// Makes the encoded order 130 bytes long.
const TEXT_BYTES: usize = 113;

impl Actor for Order {
    const NAME: &str = "order";
    type Message = ();
    type Reply = u64;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, (): ()) -> u64 {
        if self.text.is_empty() {
            self.text = format!("{:016x}", cx.random()).repeat(8)[..TEXT_BYTES].into();
        }
        self.changes += 1;
        self.changes
    }
}

impl WithTotals for Orders {
    const NAME: &str = "orders";

    /// Reads no actor, because that would block the replica for minutes.
    fn totals(&self) -> Totals {
        let stats = self.stats();
        Totals::after_deposits(stats.actors.values().sum(), stats.messages_total)
    }

    fn erased_through(&self) -> Option<u64> {
        self.stats().disk.erased_through
    }
}

#[derive(Clone)]
pub(super) struct Shopper {
    system: ActorSystem,
    orders: u64,
    uses_keys: bool,
    /// Counts the acknowledged calls of all clones.
    calls: Arc<AtomicU64>,
}

impl Caller for Shopper {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        let mut order = self.system.actor::<Order>(key(random % self.orders));
        if self.uses_keys {
            static COUNT: AtomicU64 = AtomicU64::new(0);
            order = order.with_idempotency_key(format!(
                "{random:016x}-{:019x}",
                COUNT.fetch_add(1, Relaxed)
            ));
        }
        order.request(()).await.map_err(said)?;
        self.calls.fetch_add(1, Relaxed);
        Ok(())
    }
}

pub(super) struct Shop {
    pub(super) replicas: Replicas<Orders>,
    shopper: Shopper,
}

impl Shop {
    pub(super) async fn start(directory: &Path) -> Fallible<Self> {
        let replicas = Replicas::<Orders>::start(directory).await?;
        let shopper = Shopper {
            system: ActorSystem::new(replicas.client()),
            orders: 0,
            uses_keys: false,
            calls: Arc::default(),
        };
        Ok(Self { replicas, shopper })
    }

    pub(super) async fn create(&mut self, orders: Range<u64>) -> Fallible<()> {
        self.shopper.orders = orders.end;
        let mut tasks = JoinSet::new();
        for first in 0..CREATORS {
            let (mut shopper, numbers) = (
                self.shopper.clone(),
                (orders.start + first..orders.end).step_by(CREATORS as usize),
            );
            tasks.spawn(async move {
                for number in numbers {
                    shopper.call(number).await?;
                }
                Ok::<_, String>(())
            });
        }
        Ok(tasks.join_all().await.into_iter().collect::<Result<(), _>>()?)
    }

    /// Returns a caller of the hot set.
    pub(super) fn hot_shopper(&self) -> Shopper {
        Shopper { orders: self.shopper.orders.min(HOT_SET), ..self.shopper.clone() }
    }

    /// Returns the calls per second to the first orders.
    async fn rate(&self, orders: u64, uses_keys: bool, time: Duration) -> Fallible<f64> {
        let shoppers = vec![Shopper { orders, uses_keys, ..self.shopper.clone() }; CALLERS];
        let (figures, _) = callers::run_for(shoppers, time).await?;
        Ok(figures.operations as f64 / figures.seconds)
    }

    /// Calls random orders at a steady rate, until the tasks are dropped.
    fn keep_calling(&self) -> JoinSet<String> {
        let call = |caller: u64| {
            let (mut shopper, mut random) = (self.shopper.clone(), caller + 1);
            let mut interval =
                tokio::time::interval(Duration::from_secs(1) * CALLERS as u32 / STEADY_RATE);
            async move {
                loop {
                    interval.tick().await;
                    random = random
                        .wrapping_mul(6_364_136_223_846_793_005)
                        .wrapping_add(1_442_695_040_888_963_407);
                    if let Err(error) = shopper.call(random >> 16).await {
                        return error;
                    }
                }
            }
        };
        (0..CALLERS as u64).map(call).collect()
    }

    /// Kills a backup, and returns the time until it is ready and has applied what it had.
    async fn restart(&mut self, meanwhile: impl FnOnce() -> Fallible<()>) -> Fallible<f64> {
        let (applied, took) =
            (self.replicas.samples()?[2].applied, self.replicas.0.restart_backup(meanwhile)?);
        let begun = Instant::now();
        while self.replicas.samples()?[2].applied < applied {
            sleep(Duration::from_millis(5)).await;
        }
        Ok((took + begun.elapsed()).as_secs_f64())
    }

    /// Checks that every replica has handled each call once.
    pub(super) async fn check(&mut self) -> Fallible<()> {
        self.replicas
            .check(Totals::after_deposits(self.shopper.orders, self.shopper.calls.load(Relaxed)))
            .await
    }
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    measure(many_actors(options.disk.fresh()?.path(), options))
}

/// It needs a process of its own, because the allocator keeps the memory of an earlier primary.
pub(crate) fn run_keys(options: &KeyOptions) -> Fallible<()> {
    measure(keys(options.disk.fresh()?.path(), seconds(options.seconds)?))
}

pub(super) fn measure(benchmark: impl Future<Output = Fallible<()>>) -> Fallible<()> {
    println!(
        "{}\n3 processes, TCP, FileLog, default settings; the first also has the callers",
        Machine::this()
    );
    // Not spawned: questions to the backups block, and must not hold up a worker thread.
    Runtime::new()?.block_on(benchmark)
}

async fn many_actors(directory: &Path, options: &Options) -> Fallible<()> {
    let count = options.actors.max(10 * HOT_SET);
    let mut shop = Shop::start(directory).await?;
    for orders in [0..count / 10, count / 10..count] {
        let (begun, created) = (Instant::now(), orders.end - orders.start);
        shop.create(orders.clone()).await?;
        let rate = created as f64 / begun.elapsed().as_secs_f64();
        let actors = format!("{} actors", grouped(orders.end));
        finding(&actors, &format!("created at {}/s; {}", rounded(rate), shop.replicas.health()?));
        println!("  target at most 1024 MiB and no failover");

        if orders.end == count {
            // Before the restart, after which a replica scans all its records for minutes.
            hot_set(&mut shop, directory, options).await?;
        }

        let restart = shop.restart(|| Ok(())).await?;
        finding(&format!("serving {actors} after `kill -9`"), &format!("{restart:.2} s"));
        println!("  target at most 5 s, and twice that for a tenth");
    }
    shop.check().await?;

    finding(
        "calls to all actors evenly, a second",
        &rounded(shop.rate(count, false, 2 * ROUND).await?),
    );
    shop.check().await?;

    let (mut callers, calls, begun) =
        (shop.keep_calling(), shop.shopper.calls.load(Relaxed), Instant::now());
    let file = directory.join("backup");
    let megabytes = shop.replicas.primary().backup(&file, |_| ()).await?.bytes / 1_000_000;
    finding("a backup", &format!("{megabytes} MB in {:.1} s", begun.elapsed().as_secs_f64()));
    std::fs::remove_file(file)?;
    let repair = shop.restart(|| Ok(log_of(directory, ReplicaId(2)).lose_log()?)).await?;
    let rate = (shop.shopper.calls.load(Relaxed) - calls) as f64 / begun.elapsed().as_secs_f64();
    finding("a replica that lost its data serves again", &format!("after {repair:.1} s"));
    finding("calls during both, a second", &rounded(rate));

    callers.try_join_next().transpose()?.map_or(Ok(()), Err)?;
    finding("at the end", &shop.replicas.health()?);
    Ok(())
}

async fn hot_set(shop: &mut Shop, directory: &Path, options: &Options) -> Fallible<()> {
    let mut in_memory = Shop::start(&directory.join(IN_MEMORY)).await?;
    in_memory.create(0..HOT_SET).await?;
    // A backup replica loads an actor only at a checkpoint, so all caches are warm after two of those.
    let before = shop.shopper.calls.load(Relaxed);
    while shop.shopper.calls.load(Relaxed) - before < 2 * CHECKPOINT_CALLS {
        shop.rate(HOT_SET, false, ROUND).await?;
    }
    shop.replicas.settle().await?;
    let (mut rates, mut ratios) = (Vec::new(), Vec::new());
    for _ in 0..options.rounds {
        let rate = shop.rate(HOT_SET, false, seconds(options.seconds)?).await?;
        shop.replicas.settle().await?;
        ratios.push(rate / in_memory.rate(HOT_SET, false, 2 * ROUND).await?);
        rates.push(rate);
    }

    finding(&format!("calls to a hot set of {}, a second", grouped(HOT_SET)), &summary(&rates));
    finding("the same ÷ calls to actors in memory", &summary(&ratios));
    println!("  target 0.7");
    Ok(())
}

async fn keys(directory: &Path, time: Duration) -> Fallible<()> {
    const PARTS: u32 = 5;
    let mut shop = Shop::start(directory).await?;
    shop.create(0..HOT_SET).await?;
    println!("calls with a new idempotency key each; target none refused, and level memory");
    for _ in 0..PARTS {
        let rate = shop.rate(HOT_SET, true, time / PARTS).await?;
        let keys = shop.shopper.system.stats().await?.idempotency_keys;
        let health = shop.replicas.health()?;
        finding(
            &format!("up to {} keys", grouped(keys)),
            &format!("{} calls/s; {health}", rounded(rate)),
        );
    }
    shop.check().await
}
