//! What the migration of many actors to a new version costs their callers.

use super::{
    accounts::{Totals, WithTotals, key},
    bulk::call_each,
    measurement::{rate_during, wait},
    replicas::Replicas,
};
use crate::{
    findings::{finding, rounded},
    group::{said, seconds},
    options::Disk,
};
use serde::{Deserialize, Serialize};
use std::{ops::RangeInclusive, path::Path, time::Duration};
use tokio::{runtime::Runtime, time::sleep};
use vsr_actor::actors::{Actor, ActorContext, ActorSystem, Actors};
use vsr_benches::{callers::Caller, deployment::Fallible, results::Machine};

/// The calls go to this many of the actors.
const BUSY: u64 = 100_000;
const POLL: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of actors.
    #[arg(long, default_value_t = 5_000_000, value_parser = clap::value_parser!(u64).range(BUSY..))]
    actors: u64,
    /// How long the rate is measured before the migration, and after it.
    #[arg(long, default_value_t = 15.0)]
    seconds: f64,
    #[command(flatten)]
    disk: Disk,
}

pub(super) type Wallets<const VERSION: u32> = Actors<Wallet, VERSION>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Wallet {
    euros: u64,
    cents: u64,
}

impl Actor for Wallet {
    const NAME: &str = "wallet";
    type Message = u64;
    type Reply = ();

    fn upgrade(&mut self, _: RangeInclusive<u32>) {
        self.cents = 100 * std::mem::take(&mut self.euros);
    }

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, euros: u64) {
        if cx.version() == 0 { self.euros += euros } else { self.cents += 100 * euros }
    }
}

impl<const VERSION: u32> WithTotals for Wallets<VERSION> {
    const NAME: &str = if VERSION == 0 { "wallets-in-euros" } else { "wallets-in-cents" };

    fn totals(&self) -> Totals {
        Totals::after_deposits(self.stats().actors.values().sum(), 0)
    }
}

#[derive(Clone)]
struct Depositor(ActorSystem);

impl Caller for Depositor {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        self.0.actor::<Wallet>(key(random % BUSY)).request(1).await.map_err(said)
    }
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    println!(
        "{}\n3 processes, TCP, FileLog, default settings; {} actors",
        Machine::this(),
        options.actors
    );
    let baseline = seconds(options.seconds)?;
    let directory = options.disk.fresh()?;
    // Not spawned: questions to the backups block, and must not hold up a worker thread.
    Runtime::new()?.block_on(async {
        let before = first_release(directory.path(), options.actors, baseline).await?;
        second_release(directory.path(), options.actors, baseline, before).await
    })
}

/// Creates the actors, and returns the rate of calls.
async fn first_release(directory: &Path, count: u64, baseline: Duration) -> Fallible<f64> {
    let mut replicas = Replicas::<Wallets<0>>::start(directory).await?;
    let system = ActorSystem::new(replicas.client());

    call_each(&system, 0..count, |system, number| async move {
        system.actor::<Wallet>(key(number)).request(1).await
    })
    .await?;
    replicas.settle().await?;

    let rate = rate_during("before", &Depositor(system), wait(baseline)).await?;
    replicas.primary().shutdown().await?;
    Ok(rate)
}

async fn second_release(
    directory: &Path,
    count: u64,
    baseline: Duration,
    before: f64,
) -> Fallible<()> {
    let mut replicas = Replicas::<Wallets<1>>::start(directory).await?;
    let system = ActorSystem::new(replicas.client());
    let local = replicas.primary();
    while !local.status().protocol.is_primary {
        // This is refused during a view change.
        _ = local.hand_over(Some(local.id())).await;
        sleep(POLL).await;
    }

    let tried = async {
        while local.members().now.version == 0 {
            sleep(POLL).await;
        }
        Ok(())
    };
    let trial = rate_during("during the trial", &Depositor(system.clone()), tried).await?;
    let [first, second, third] = replicas.samples()?.map(|sample| sample.peak_mib.round());
    finding("after the trial", &format!("peaks of {first}, {second} and {third} MiB"));

    let view = local.status().protocol.view;
    let migrated = async {
        while !system.stats().await.map_err(said)?.migrations.is_empty() {
            sleep(POLL).await;
        }
        Ok(())
    };
    let during = rate_during("during the migration", &Depositor(system.clone()), migrated).await?;
    let failovers = local.status().protocol.view.0 - view.0;

    replicas.check(Totals::after_deposits(count, 0)).await?;
    replicas.settle().await?;
    let after = rate_during("after", &Depositor(system), wait(baseline)).await?;
    finding("the trial ÷ the mean of before and after", &rounded(trial / before.midpoint(after)));
    finding(
        "the migration ÷ the mean of before and after",
        &rounded(during / before.midpoint(after)),
    );
    finding("failovers", &failovers.to_string());
    println!("  target 0.5, and no failover");
    Ok(())
}
