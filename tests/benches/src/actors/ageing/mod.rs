//! Months of orders on a virtual clock: whether files, memory and reads follow the live data, or its history.

mod gauges;
mod orders;
mod probe;
mod report;

use super::bulk::call_each;
use crate::options::Disk;
use gauges::{FileWatch, take_peak_memory_mib};
use orders::{DAY, KEPT_DAYS, Shipment, Shop};
use report::Period;
use std::{path::Path, time::Duration};
use tokio::{
    runtime,
    time::{Instant, advance, sleep},
};
use vsr_actor::{
    Cluster, Config, Handle,
    actors::{ActorSystem, Effects, workflows::Workflow},
};
use vsr_benches::{deployment::Fallible, results::Machine};

/// The orders of a day arrive in this many batches.
const BATCHES: u32 = 6;

/// The time for timers and background work after a batch. The clock then jumps to the next, because an idle replica
/// wakes a thread every minute.
const UPKEEP: Duration = Duration::from_secs(300);

const POLL: Duration = Duration::from_millis(100);
const MIB: f64 = (1 << 20) as f64;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of virtual days. The live size is steady after two weeks.
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u32).range(1..))]
    days: u32,
    /// Number of new orders a day.
    #[arg(long, default_value_t = 2400, value_parser = clap::value_parser!(u64).range(1..))]
    orders: u64,
    /// Size of an event, a stored reply and the result of a workflow. An order has four times as much.
    #[arg(long, default_value_t = 4500, value_parser = clap::value_parser!(u16).range(1..))]
    value_bytes: u16,
    #[command(flatten)]
    disk: Disk,
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    let Options { orders, value_bytes, .. } = options;
    println!("{}", Machine::this());
    println!(
        "1 replica, FileLog, virtual time; {orders} orders a day, values of {value_bytes} bytes"
    );

    let directory = options.disk.fresh()?;
    let runtime = runtime::Builder::new_current_thread().enable_all().start_paused(true).build()?;
    runtime.block_on(age(options, directory.path()))
}

/// Rare heartbeats make days of virtual time cheap.
fn config() -> Config {
    let mut config = Config::default();
    config.heartbeat_interval = Duration::from_secs(60);
    config.heartbeat_timeout = Duration::from_secs(300);
    config.client.deadline = Duration::from_secs(3600);
    config
}

async fn age(options: &Options, directory: &Path) -> Fallible<()> {
    let group =
        Cluster::builder(1, Shop::default).config(config()).data_dir(directory).start().await?;
    let replica = group.handle(group.primary().await?)?;
    let system = ActorSystem::new(group.client());
    let ageing = Ageing {
        options,
        replica,
        system,
        files: FileWatch::start(directory),
        begun: Instant::now(),
    };

    report::print_header();
    let mut days = Vec::new();
    for day in 0..options.days {
        days.push(ageing.run_day(day).await?);
        if days.len() % 7 == 0 || day + 1 == options.days {
            report::print_week(&days);
        }
    }
    ageing.print_records().await?;
    report::print_summary(&days);

    Ok(group.shutdown().await?)
}

struct Ageing<'a> {
    options: &'a Options,
    replica: Handle<Shop>,
    system: ActorSystem,
    files: FileWatch,
    begun: Instant,
}

impl Ageing<'_> {
    async fn run_day(&self, day: u32) -> Fallible<Period> {
        let live_before = self.live_mib().await?;
        for batch in day * BATCHES..(day + 1) * BATCHES {
            advance(self.begun + DAY / BATCHES * batch - Instant::now()).await;
            self.run_batch(batch).await?;
            sleep(UPKEEP).await;
        }

        // This is hours away from the weekly erasure and scan, which begin with a day.
        let first_of = |day: u32| u64::from(day) * self.options.orders;
        let live_orders = first_of(day.saturating_sub(KEPT_DAYS))..first_of(day + 1);
        let listing_bytes = probe::listing(&self.system, first_of(day)).await?;
        let call_bytes = probe::call(&self.replica, &self.system, live_orders).await?;

        let live_mib = self.live_mib().await?;
        let peak_files_mib = self.files.take_peak() as f64 / MIB;
        Ok(Period {
            live_mib,
            peak_files_mib,
            peak_memory_mib: take_peak_memory_mib()?,
            call_bytes,
            listing_bytes,
            excess_mib: peak_files_mib - 3.0 * live_mib.min(live_before),
        })
    }

    /// Places new orders, and pays those of a day ago, whose timers and index entries are on disk by now.
    async fn run_batch(&self, batch: u32) -> Fallible<()> {
        let first_of = |batch: u32| u64::from(batch) * self.options.orders / u64::from(BATCHES);
        let place = |system, number| orders::place(system, number, self.options.value_bytes.into());
        call_each(&self.system, first_of(batch)..first_of(batch + 1), place).await?;

        let Some(due) = batch.checked_sub(BATCHES) else { return Ok(()) };
        call_each(&self.system, first_of(due)..first_of(due + 1), orders::pay).await?;
        self.ship().await
    }

    /// Runs the workflows to their end. A permanent runner would poll the replica all through the virtual months.
    async fn ship(&self) -> Fallible<()> {
        let runner = tokio::spawn(Effects::new().workflow(orders::ship).run(self.replica.clone()));
        while self
            .system
            .stats()
            .await?
            .workflows
            .get(Shipment::NAME)
            .is_some_and(|counts| counts.running > 0)
        {
            sleep(POLL).await;
        }

        runner.abort();
        Ok(())
    }

    async fn live_mib(&self) -> Fallible<f64> {
        Ok(self.system.stats().await?.stored_bytes as f64 / MIB)
    }

    async fn print_records(&self) -> Fallible<()> {
        let stats = self.system.stats().await?;
        println!(
            "at the end: {:?}, {} timers, {} events, {} idempotency keys",
            stats.actors, stats.timers, stats.events, stats.idempotency_keys
        );
        Ok(())
    }
}
