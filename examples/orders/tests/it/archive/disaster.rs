//! Loses all disks under load, restores the archive, and compares the new group with the provider's ledger.

use super::group::Group;
use crate::{
    of,
    shop::{CURRENT, Shop},
};
use orders::domain::{Add, Order, Product};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time::sleep};
use vsr_actor::actors::ActorSystem;
use vsr_test_support::until;

const CUSTOMERS: u32 = 4;
const PAUSE: Duration = Duration::from_millis(50);

/// A group that has accepted no order for this long is not under load.
const STALL: Duration = Duration::from_millis(500);

/// The keys of the orders that the group has acknowledged, each with the time of that.
type Accepted = Vec<(String, Instant)>;

/// What one disaster has cost.
#[derive(Debug, Default)]
pub(super) struct Losses {
    pub(super) requests: usize,
    /// Those that the provider has received, but that `archive effects` does not list.
    pub(super) unknown_requests: usize,
    /// Orders that the provider has heard of, but that the restored group does not have.
    pub(super) charged_but_lost: usize,
    pub(super) accepted: usize,
    pub(super) accepted_but_lost: usize,
    /// From the acknowledgement of the first lost order to the kill.
    pub(super) lost_time: Duration,
}

/// Kills the group once it has accepted orders for `load_time`, and returns what its restore lacks. If the restored group
/// knows all that the provider knows, it must also finish its orders without a second charge.
pub(super) fn lose_all_disks(mut group: Group<'_>, load_time: Duration) -> Losses {
    let shop = group.shop;
    let (accepted, killed_at) = kill_under_load(&mut group, load_time);
    group.lose_disks();

    let listed = listed_requests(&group);
    group.restore("data-0", "").unwrap();
    let _server = shop.start_among(1, CURRENT, 0, &group.variables);
    shop.await_ready(0);

    let system = shop.connect_to([0]);
    let is_lost = |key: &str| {
        shop.runtime.block_on(system.workflow::<Order>(key).status()).unwrap().is_none()
    };
    let (lost, kept): (Accepted, Accepted) =
        accepted.into_iter().partition(|(key, _)| is_lost(key));

    let ledger = shop.ledger().0;
    let requests = ledger.values().flat_map(|paths| paths.values().flat_map(|keys| keys.keys()));
    let lost_times = lost.iter().map(|(_, accepted_at)| killed_at.duration_since(*accepted_at));
    let losses = Losses {
        requests: requests.clone().count(),
        unknown_requests: requests.filter(|key| !listed.contains(*key)).count(),
        charged_but_lost: ledger.keys().filter(|key| is_lost(key)).count(),
        accepted: lost.len() + kept.len(),
        accepted_but_lost: lost.len(),
        lost_time: lost_times.max().unwrap_or_default(),
    };

    if losses.unknown_requests == 0 {
        finish_orders(shop, &kept);
    }
    losses
}

fn kill_under_load(group: &mut Group<'_>, load_time: Duration) -> (Accepted, Instant) {
    let shop = group.shop;
    let system = shop.connect();
    let pens = system.actor::<Product>("pen");
    shop.runtime.block_on(pens.invoke(Add { count: 1_000_000, cents: 250 })).unwrap().unwrap();
    group.await_archived();

    let accepted = Arc::<Mutex<Accepted>>::default();
    let mut customers = JoinSet::new();
    for number in 0..CUSTOMERS {
        let ordering = keep_ordering(system.clone(), number, accepted.clone());
        customers.spawn_on(ordering, shop.runtime.handle());
    }

    // The clock decides the moment. Right after an acknowledgement, few requests would be in flight.
    until(|| match &accepted.lock().unwrap()[..] {
        [(_, first), .., (_, last)] if first.elapsed() >= load_time && last.elapsed() < STALL => {
            Ok(())
        }
        _ => Err("the group accepts no orders".into()),
    });
    let killed_at = Instant::now();
    group.kill_all();

    shop.runtime.block_on(customers.shutdown());
    (Arc::into_inner(accepted).unwrap().into_inner().unwrap(), killed_at)
}

async fn keep_ordering(system: ActorSystem, customer: u32, accepted: Arc<Mutex<Accepted>>) {
    for number in 0..u64::MAX {
        let key = format!("{customer}-{number}");
        if system.workflow::<Order>(&key).start(of("pen", 1)).await.is_ok() {
            accepted.lock().unwrap().push((key, Instant::now()));
        }
        sleep(PAUSE).await;
    }
}

/// Returns the idempotency keys of all effects in the archive.
fn listed_requests(group: &Group<'_>) -> BTreeSet<String> {
    let list = group.run("archive list").unwrap();
    let first_op = list.split_once("from operation ").expect(&list).1.split(' ').next().unwrap();

    let output = group.run(&format!("archive effects --json --after {first_op}")).unwrap();
    let rows = output.lines().filter(|line| line.starts_with('{'));
    let key_in = |row: Value| row["key"].as_str().unwrap().to_owned();
    rows.map(|row| key_in(serde_json::from_str(row).unwrap())).collect()
}

/// Resumes the restored group without any comparison, and checks that each step keeps its idempotency key.
fn finish_orders(shop: &Shop, orders: &Accepted) {
    shop.ok("effects resume");
    shop.ok("workflows release");

    until(|| {
        let ledger = shop.ledger().0;
        let is_shipped = |key| ledger.get(key).is_some_and(|paths| paths.contains_key("shipments"));
        let waiting = orders.iter().find(|(key, _)| !is_shipped(key));
        waiting.map_or(Ok(()), |(key, _)| Err(format!("order {key} is not shipped")))
    });

    // An order that was shipped before the disaster may repeat its steps now.
    let system = shop.connect_to([0]);
    for (key, _) in orders {
        shop.runtime.block_on(system.workflow::<Order>(key).result()).unwrap().unwrap();
    }

    for (key, paths) in shop.ledger().0 {
        assert!(paths.values().all(|keys| keys.len() == 1), "order {key}: {paths:?}");
    }
}
