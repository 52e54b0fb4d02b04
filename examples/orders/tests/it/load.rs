//! Customers who order, approve and cancel, and the audit of what they were charged and sent.

use super::*;
use crate::shop::Shop;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};
use tokio::{
    sync::Mutex,
    task::JoinHandle,
    time::{sleep, timeout},
};
use vsr_actor::actors::{ActorError, ActorSystem, Failure};
use vsr_test_support::{PATIENCE, Random, get, until};

const CUSTOMERS: u64 = 16;

/// Chairs sell out, desks need approval, and the card is declined for three of those.
const PRODUCTS: [(&str, u32, u32); 3] =
    [("pen", 1_000_000, 250), ("chair", 200, 2000), ("desk", 1_000_000, 40_000)];

/// By the keys of the orders.
pub(crate) type Results = BTreeMap<String, Result<Receipt, WorkflowError>>;

#[derive(Default)]
struct Progress {
    ended: AtomicU64,
    is_over: AtomicBool,
    /// Held to keep the customers from beginning another order.
    door: Mutex<()>,
}

pub(crate) struct Load<'a> {
    shop: &'a Shop,
    system: ActorSystem,
    progress: Arc<Progress>,
    customers: Vec<JoinHandle<Results>>,
}

impl<'a> Load<'a> {
    pub(crate) fn start(shop: &'a Shop) -> Self {
        let system = shop.connect();
        for (product, count, cents) in PRODUCTS {
            let product = system.actor::<Product>(product).with_idempotency_key("once");
            shop.runtime
                .block_on(answered(|| product.invoke(Add { count, cents })))
                .unwrap()
                .unwrap();
        }

        let progress = Arc::new(Progress::default());
        let spawn = |number| shop.runtime.spawn(customer(system.clone(), number, progress.clone()));
        let customers = (0..CUSTOMERS).map(spawn).collect();
        Self { shop, system, progress, customers }
    }

    /// Waits until some more orders have ended.
    pub(crate) fn await_orders(&self) {
        let ended = || self.progress.ended.load(SeqCst);
        let goal = ended() + CUSTOMERS;
        until(|| if ended() >= goal { Ok(()) } else { Err("no order ends".into()) });
    }

    /// Begins no new order until `wait` returns.
    pub(crate) fn pause_for(&self, wait: impl FnOnce()) {
        let _closed = self.progress.door.blocking_lock();
        wait();
    }

    /// Lets all orders end, and checks money, stock and the indexes.
    pub(crate) fn audit(mut self) -> Results {
        self.progress.is_over.store(true, SeqCst);
        let results: Results = self
            .customers
            .drain(..)
            .flat_map(|customer| self.shop.runtime.block_on(customer).unwrap())
            .collect();

        self.check_money(&results);
        self.check_stock(&results);
        self.check_counts(results.len() as u64);
        results
    }

    fn check_money(&self, results: &Results) {
        let ledger = self.shop.ledger().0;
        for (key, result) in results {
            let requests = ledger.get(key).cloned().unwrap_or_default();
            assert!(
                requests.values().all(|keys| keys.len() == 1),
                "a step of {key} has a second key: {requests:?}"
            );

            let cents = |path| requests.get(path).and_then(|keys| keys.values().next().copied());
            let paid = cents("charges").filter(|charged| cents("refunds") != Some(*charged));
            let price = result.as_ref().ok().map(|receipt| receipt.cents);
            assert_eq!(
                (paid, cents("shipments")),
                (price, price),
                "order {key}: {result:?}, {requests:?}"
            );
        }
    }

    fn check_stock(&self, results: &Results) {
        for (key, ..) in PRODUCTS {
            let receipts = results.values().flatten().filter(|receipt| receipt.product == key);
            let shipped: u64 = receipts.map(|receipt| u64::from(receipt.count)).sum();
            let product = self.system.actor::<Product>(key);
            let (stock, _) = self.shop.runtime.block_on(answered(|| product.state())).unwrap();
            assert!(shipped > 0, "no {key} was shipped");
            assert_eq!(stock.taken, shipped, "{key}");
        }
    }

    fn check_counts(&self, orders: u64) {
        for id in 0..3 {
            until(|| {
                let page =
                    get(("127.0.0.1", self.shop.ports(id)[3]), "/order/by-status?equals=running")
                        .unwrap();
                if page.contains(r#""rows":[]"#) { Ok(()) } else { Err(page) }
            });
        }

        let stats = self.shop.runtime.block_on(answered(|| self.system.stats())).unwrap();
        let WorkflowCounts { completed, failed, cancelled, .. } = stats.workflows["order"];
        println!("{completed} orders were shipped, {failed} failed and {cancelled} were cancelled");
        assert_eq!((completed + failed + cancelled, stats.dead_letters), (orders, 0));
        let entries =
            BTreeMap::from_iter(stats.indexes.iter().map(|index| (&*index.name, index.entries)));
        assert_eq!(
            entries,
            [("by-customer", orders), ("by-status", orders), ("needs-approval", 0)].into()
        );
        assert!(failed > 0 && cancelled > 0);
    }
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

async fn customer(shop: ActorSystem, number: u64, progress: Arc<Progress>) -> Results {
    let mut random = Random(number);
    let mut results = Results::new();
    while !progress.is_over.load(SeqCst) {
        drop(progress.door.lock().await);
        let key = format!("{number}-{}", results.len());
        let input = of(PRODUCTS[random.below(3) as usize].0, 1 + random.below(3) as u32);
        let order = shop.workflow::<Order>(&key);
        let is_approved = random.below(4) > 0;
        answered(|| order.start(input.clone())).await.unwrap();

        // This varies how far the order has got, and leaves the processors to other tests.
        sleep(Duration::from_millis(random.below(300))).await;
        if random.below(5) == 0 {
            answered(|| order.cancel()).await.unwrap();
        }
        let reviewed = order.with_idempotency_key("verdict");
        let verdict = answered(|| reviewed.signal(is_approved)).await;
        assert!(
            matches!(verdict, Ok(()) | Err(ActorError::Failed(Failure::WorkflowEnded))),
            "{verdict:?}"
        );

        let result = timeout(PATIENCE, answered(|| order.result())).await;
        results.insert(
            key.clone(),
            result.unwrap_or_else(|_| panic!("order {key} does not end")).unwrap(),
        );
        progress.ended.fetch_add(1, SeqCst);
    }
    results
}
