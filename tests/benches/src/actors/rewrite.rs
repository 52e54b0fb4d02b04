//! What an erasure, in which every replica rewrites all its records, costs the callers.

use super::{
    disk::{Shop, measure},
    measurement::{rate_during, wait},
};
use crate::{
    findings::{finding, rounded},
    group::{said, seconds},
    options::Disk,
};
use std::{path::Path, time::Duration};
use tokio::time::sleep;
use vsr_actor::actors::ActorSystem;
use vsr_benches::deployment::Fallible;

const POLL: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Number of actors of 130 bytes. The default makes about 500 MB of records.
    #[arg(long, default_value_t = 3_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    actors: u64,
    /// How long the rate is measured before the erasure, and after it.
    #[arg(long, default_value_t = 15.0)]
    seconds: f64,
    #[command(flatten)]
    disk: Disk,
}

pub(crate) fn run(options: &Options) -> Fallible<()> {
    measure(compare(options.disk.fresh()?.path(), options.actors, seconds(options.seconds)?))
}

async fn compare(directory: &Path, count: u64, baseline: Duration) -> Fallible<()> {
    let mut shop = Shop::start(directory).await?;
    let system = ActorSystem::new(shop.replicas.client());
    shop.create(0..count).await?;

    // Cold caches would lower the first rate, and so flatter the ratio.
    let shopper = shop.hot_shopper();
    rate_during("warming up", &shopper, wait(baseline)).await?;
    shop.replicas.settle().await?;
    let before = rate_during("before", &shopper, wait(baseline)).await?;

    let earlier_failovers = shop.replicas.0.primary.view_changes();
    let erasure = async { erase(&mut shop, &system).await.map_err(said) };
    let during = rate_during("during the erasure", &shopper, erasure).await?;
    shop.replicas.settle().await?;
    let failovers = shop.replicas.0.primary.view_changes() - earlier_failovers;

    let after = rate_during("after", &shopper, wait(baseline)).await?;
    finding("records", &format!("{} MB", system.stats().await?.stored_bytes / 1_000_000));
    finding("during ÷ the mean of before and after", &rounded(during / before.midpoint(after)));
    finding("failovers", &failovers.to_string());
    println!("  target 0.5, and no failover");
    shop.check().await
}

/// Returns when all three replicas have finished.
async fn erase(shop: &mut Shop, system: &ActorSystem) -> Fallible<()> {
    let erasure = system.erase().await?;
    while shop.replicas.erased_through().await? < Some(erasure) {
        sleep(POLL).await;
    }
    Ok(())
}
