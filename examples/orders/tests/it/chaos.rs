//! Three servers and two feeders under load, with kills, a replaced disk and a deploy of changed code.

use super::*;
use crate::shop::{CURRENT, NEXT, Shop};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};
use tokio::time::{sleep, timeout};
use vsr_actor::actors::{ActorError, ActorSystem, Failure};
use vsr_test_support::{PATIENCE, Random, get, until};

const CUSTOMERS: u64 = 16;
const KILLS: u64 = 30;

/// Chairs sell out, desks need approval, and the card is declined for three of those.
const PRODUCTS: [(&str, u32, u32); 3] =
    [("pen", 1_000_000, 250), ("chair", 200, 2000), ("desk", 1_000_000, 40_000)];

#[derive(Default)]
struct Load {
    ended: AtomicU64,
    is_over: AtomicBool,
}

/// Repeats a call until the group answers.
async fn answered<T, F: Future<Output = Result<T, ActorError>>>(
    call: impl Fn() -> F,
) -> Result<T, ActorError> {
    loop {
        match call().await {
            Err(ActorError::Request(_)) => sleep(Duration::from_millis(50)).await,
            answer => return answer,
        }
    }
}

async fn customer(
    shop: ActorSystem,
    number: u64,
    load: Arc<Load>,
) -> Vec<(String, Result<Receipt, WorkflowError>)> {
    let (mut random, mut results) = (Random(number), Vec::new());
    while !load.is_over.load(SeqCst) {
        let key = format!("{number}-{}", results.len());
        let input = of(PRODUCTS[random.below(3) as usize].0, 1 + random.below(3) as u32);
        let (order, is_approved) = (shop.workflow::<Order>(&key), random.below(4) > 0);
        answered(|| order.start(input.clone())).await.unwrap();
        // This varies how far the order has got, and leaves the processors to other tests.
        sleep(Duration::from_millis(random.below(300))).await;
        if random.below(5) == 0 {
            answered(|| order.cancel()).await.unwrap();
        }
        let reviewed = order.with_idempotency_key("verdict");
        let verdict = answered(|| reviewed.signal(is_approved)).await;
        assert!(matches!(verdict, Ok(()) | Err(ActorError::Failed(Failure::WorkflowEnded))), "{verdict:?}");
        let result = timeout(PATIENCE, answered(|| order.result())).await;
        results.push((key.clone(), result.unwrap_or_else(|_| panic!("order {key} does not end")).unwrap()));
        load.ended.fetch_add(1, SeqCst);
    }
    results
}

#[test]
#[ignore = "takes a minute: see .ci/run"]
fn every_order_ends_and_stock_and_money_add_up() {
    let (shop, load, mut binaries) = (Shop::new(3), Arc::new(Load::default()), [CURRENT; 3]);
    let mut servers = [0, 1, 2].map(|id| shop.start(CURRENT, id, ""));
    (0..3).for_each(|id| _ = shop.await_ready(id));
    let system = shop.connect();
    for (product, count, cents) in PRODUCTS {
        let product = system.actor::<Product>(product).with_idempotency_key("once");
        shop.runtime.block_on(answered(|| product.request(Stock::Add { count, cents }))).unwrap().unwrap();
    }
    let customers: Vec<_> =
        (0..CUSTOMERS).map(|it| shop.runtime.spawn(customer(system.clone(), it, load.clone()))).collect();
    let await_orders = || {
        let goal = load.ended.load(SeqCst) + CUSTOMERS;
        until(|| if load.ended.load(SeqCst) >= goal { Ok(()) } else { Err("no order ends".into()) });
    };
    let primary = || {
        let is_primary = |id: &u16| {
            shop.status(*id).is_ok_and(|it| it["ready"] == true && it["protocol"]["is_primary"] == true)
        };
        until(|| (0..3).find(is_primary).ok_or("there is no primary".into()))
    };

    let addresses = [0, 1, 2].map(|id| format!("127.0.0.1:{}", shop.ports(id)[1])).join(" ");
    let start_feeder = || shop.spawn(CURRENT, &format!("feed orders.db {addresses}"));
    let mut feeders = [start_feeder(), start_feeder()];

    for round in 0..KILLS {
        await_orders();
        feeders[round as usize % 2].kill();
        feeders[round as usize % 2] = start_feeder();
        let id = (primary() + u16::from(round % 2 == 1)) % 3;
        servers[usize::from(id)].kill();
        if round == 8 {
            std::fs::remove_dir_all(shop.directory.join(format!("data-{id}"))).unwrap();
        }
        if round >= 14 {
            binaries[usize::from(id)] = NEXT;
        }
        servers[usize::from(id)] = shop.start(binaries[usize::from(id)], id, "");
        (0..3).for_each(|id| _ = shop.await_ready(id));
    }
    for id in (0..3).filter(|id| binaries[usize::from(*id)] == CURRENT) {
        servers[usize::from(id)].stop();
        servers[usize::from(id)] = shop.start(NEXT, id, "");
        shop.await_ready(id);
    }
    until(|| {
        shop.ledger()
            .0
            .values()
            .any(|it| it.contains_key("screenings"))
            .then_some(())
            .ok_or("the new code does not run".into())
    });
    load.is_over.store(true, SeqCst);
    let results: Vec<_> = customers.into_iter().flat_map(|it| shop.runtime.block_on(it).unwrap()).collect();

    // The table has no unique key, so a repeated event would be a second row. A copy would have no times.
    let mut expected = Vec::from_iter(
        results.iter().map(|(key, it)| (key.clone(), it.as_ref().ok().map(|it| it.cents), true)),
    );
    expected.sort();
    let db = rusqlite::Connection::open(shop.directory.join("orders.db")).unwrap();
    until(|| {
        let mut query = db.prepare("SELECT key, cents, ended_at NOT NULL FROM endings ORDER BY key").unwrap();
        let rows: Vec<(String, Option<u64>, bool)> =
            query.query_map((), |row| row.try_into()).unwrap().map(Result::unwrap).collect();
        if rows == expected {
            Ok(())
        } else {
            Err(format!(
                "SQLite has {} rows for {} orders: {}",
                rows.len(),
                expected.len(),
                feeders[0].output()
            ))
        }
    });

    let (ledger, mut shipped) = (shop.ledger().0, BTreeMap::<_, u64>::new());
    for (key, result) in &results {
        let requests = ledger.get(key).cloned().unwrap_or_default();
        assert!(
            requests.values().all(|keys| keys.len() == 1),
            "a step of {key} has a second key: {requests:?}"
        );
        let cents = |path| requests.get(path).and_then(|keys| keys.values().next().copied());
        let paid = cents("charges").filter(|charged| cents("refunds") != Some(*charged));
        let price = result.as_ref().ok().map(|receipt| receipt.cents);
        assert_eq!((paid, cents("shipments")), (price, price), "order {key}: {result:?}, {requests:?}");
        result.iter().for_each(|it| *shipped.entry(it.product.as_str()).or_default() += u64::from(it.count));
    }
    for (key, ..) in PRODUCTS {
        let product = system.actor::<Product>(key);
        assert_eq!(
            shop.runtime.block_on(answered(|| product.state())).unwrap().0.taken,
            shipped[key],
            "{key}"
        );
    }
    for id in 0..3 {
        until(|| {
            let page = get(("127.0.0.1", shop.ports(id)[3]), "/order/by-status?equals=running").unwrap();
            if page.contains(r#""rows":[]"#) { Ok(()) } else { Err(page) }
        });
    }
    let stats = shop.runtime.block_on(answered(|| system.stats())).unwrap();
    let WorkflowCounts { completed, failed, cancelled, .. } = stats.workflows["order"];
    println!(
        "{KILLS} kills: {completed} orders were shipped, {failed} failed and {cancelled} were cancelled"
    );
    assert_eq!((completed + failed + cancelled, stats.dead_letters), (results.len() as u64, 0));
    assert!(stats.indexes.iter().map(|it| it.entries).eq([results.len() as u64; 2]));
    assert!(failed > 0 && cancelled > 0);
    servers.iter_mut().chain(&mut feeders).for_each(|server| server.assert_running());
}
