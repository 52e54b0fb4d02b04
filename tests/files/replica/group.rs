//! Groups whose orders are spread over the records, a checkpoint and the log.

use super::orders::{Command, Order, order, text_of};
use std::{path::Path, time::Duration};
use tokio::time::sleep;
use vsr_actor::{Cluster, ClusterError, Config, actors::prelude::*};
use vsr_test_support::{Directory, Wait};

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const ORDERS: u32 = 14;

pub(super) type OrderCluster = Cluster<Actors<Order>>;

/// A few orders make a checkpoint, and leave the caches and the log.
pub(super) fn small() -> Config {
    let mut config = Config::default();
    config.actor_memory_bytes = 256 << 10;
    config.limits.log_keep_ops = 1;
    config.disk_reserve_bytes = Some(0);
    config.heartbeat_interval = SECOND;
    config.heartbeat_timeout = 5 * SECOND;
    config.client.deadline = 120 * SECOND;
    config
}

pub(super) async fn try_start(
    replicas: usize,
    directory: &Path,
    config: Config,
) -> Result<(OrderCluster, ActorSystem), ClusterError> {
    let builder = OrderCluster::builder(replicas, Actors::default).config(config).seed(1);
    let group = builder.data_dir(directory.canonicalize().unwrap()).start().await?;
    let system = ActorSystem::new(group.client());
    Ok((group, system))
}

pub(super) async fn start(replicas: usize, directory: &Path) -> (OrderCluster, ActorSystem) {
    try_start(replicas, directory, small()).await.unwrap()
}

pub(super) fn stored_text(number: u32) -> String {
    format!("order {number:03} ").repeat(1000)
}

pub(super) async fn store_orders(system: &ActorSystem) {
    for number in 0..ORDERS {
        order(system, number).request(Command::Append(stored_text(number))).await.unwrap();
        settle().await;
    }
}

/// Returns the directory of a stopped group.
pub(super) async fn stored_orders(replicas: usize) -> Directory {
    let directory = Directory::default();
    let (group, system) = start(replicas, &directory).await;
    store_orders(&system).await;
    group.shutdown().await.unwrap();
    directory
}

/// Checks that the group has all orders, and accepts a write.
pub(super) async fn check_orders(system: &ActorSystem) {
    for number in 0..ORDERS {
        assert!(text_of(system, number).await == stored_text(number), "order {number} is wrong");
    }
    order(system, ORDERS).request(Command::Fill(1)).await.unwrap();
}

pub(super) async fn check_restart(replicas: usize, directory: &Path) {
    let (group, system) = start(replicas, directory).await;
    check_orders(&system).await;
    group.shutdown().await.unwrap();
}

/// Virtual time advances only once the jobs in the background have ended.
pub(super) async fn settle() {
    sleep(SECOND / 10).await;
}

/// Waits for a condition, and shows the status of each replica if it is not met.
pub(super) async fn until(group: &OrderCluster, condition: impl AsyncFn() -> bool) {
    let wait = Wait::every(SECOND / 10).at_most(600 * SECOND);
    let waited = wait.try_until_some(async || condition().await.then_some(())).await;
    assert!(waited.is_some(), "timed out: {:#?}", group.statuses());
}

pub(super) async fn until_all_are_ready(group: &OrderCluster) {
    until(group, async || group.statuses().iter().all(|status| status.is_ready())).await;
    group.await_convergence().await.unwrap();
}
