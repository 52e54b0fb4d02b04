//! Loses all three disks, and follows the commands in `docs/recovery.md`.

use crate::{
    gateway::shell,
    of,
    shop::{CURRENT, Shop},
};
use orders::domain::{Add, Order, Product};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    fs,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};
use tokio::time::sleep;
use vsr_actor::actors::ActorSystem;
use vsr_test_support::{Process, get, until};

const RUNBOOK: &str = include_str!("../../../../docs/recovery.md");

/// These orders wait for their approval when the backup is taken, and are named after what happens next.
const WAITING: [&str; 3] = ["shipped", "refunded", "untouched"];

struct Operator<'a> {
    shop: &'a Shop,
    /// The server that becomes the new group.
    first: u16,
    since: String,
}

impl Operator<'_> {
    /// Runs the runbook's block that contains `text`. Its calls of `members` are repeated until they succeed.
    fn follow(&self, text: &str) -> String {
        let mut blocks =
            RUNBOOK.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
        let block = blocks.find(|block| block.contains(text)).expect(text);

        let Self { shop, first, since } = self;
        let peers: String =
            (0..4).map(|id| format!(" PEER_{id}=127.0.0.1:{}", shop.ports(id)[0])).collect();
        let admins = (*first..4)
            .map(|id| format!("127.0.0.1:{}", shop.ports(id)[2]))
            .collect::<Vec<_>>()
            .join(",");
        let provider = shop.provider_url();
        let script = format!(
            r#"set -eu
            export ORDERS_ADMIN={admins}
            BACKUP=backup DATA=data-0 PROVIDER={provider} SINCE={since} {peers}
            STANDBY=$PEER_3
            orders() {{
                for attempt in $(seq 60); do
                    '{CURRENT}' "$@" && return
                    [ "$1" = members ] || break
                    sleep 1
                done
                return 1
            }}
            {block}"#
        );
        shell(shop, &script)
    }

    /// `output` is that of `restore` or `force`. Returns the orders that the steps have named.
    fn reconcile(&mut self, output: &str) -> BTreeSet<String> {
        self.since = word_after("The data ends at ", output);
        self.follow("orders-since");
        let asking = self.follow("workflows question");
        self.follow("workflows release");

        let by_hand = fs::read_to_string(self.shop.directory.join("by-hand.txt")).unwrap();
        let asking =
            asking.lines().filter_map(|line| line.strip_prefix("order ")?.strip_suffix(" asks"));
        asking.chain(by_hand.lines()).map(Into::into).collect()
    }
}

fn word_after(start: &str, text: &str) -> String {
    text.split_once(start).expect(text).1.split([' ', ',', '.']).next().unwrap().into()
}

/// Reserves the ports of a fourth server too.
fn open_shop() -> (Shop, [Process; 3]) {
    let mut shop = Shop::new(4);
    shop.servers = 3;
    let servers = [0, 1, 2].map(|id| shop.start(CURRENT, id, ""));
    (0..3).for_each(|id| _ = shop.await_ready(id));

    let system = shop.connect();
    for (name, cents) in [("pen", 250), ("desk", 40_000)] {
        let product = system.actor::<Product>(name);
        shop.runtime.block_on(product.invoke(Add { count: 100_000, cents })).unwrap().unwrap();
    }
    for key in WAITING {
        shop.runtime.block_on(system.workflow::<Order>(key).start(of("desk", 1))).unwrap();
        shop.await_output(&format!("workflows show order {key}"), "wait for a signal");
    }
    (shop, servers)
}

fn lose_all(shop: &Shop, servers: [Process; 3]) {
    drop(servers);
    (0..3).for_each(|id| fs::remove_dir_all(shop.directory.join(format!("data-{id}"))).unwrap());
}

async fn keep_ordering(system: ActorSystem, count: Arc<AtomicU64>) {
    loop {
        let key = count.fetch_add(1, SeqCst).to_string();
        _ = system.workflow::<Order>(key).start(of("pen", 1)).await;
        sleep(Duration::from_millis(100)).await;
    }
}

/// Returns the kinds of an order's bookings, once for each idempotency key.
fn books(shop: &Shop, key: &str) -> Vec<String> {
    let requests = shop.ledger().0.remove(key).unwrap_or_default();
    requests.into_iter().flat_map(|(path, keys)| vec![path; keys.len()]).collect()
}

fn await_metric(shop: &Shop, name: &str) {
    until(|| {
        let all: String =
            (0..3).flat_map(|id| get(("127.0.0.1", shop.ports(id)[2]), "/metrics")).collect();
        let is_set = all.lines().any(|line| line.starts_with(name) && !line.ends_with(" 0"));
        is_set.then_some(()).ok_or(format!("no server has {name}"))
    });
}

#[test]
#[ignore = "needs other programs: see .ci/gateway"]
fn after_a_restore_each_order_agrees_with_the_books_or_is_named() {
    let (shop, servers) = open_shop();
    let count = Arc::new(AtomicU64::new(0));
    let customer = shop.runtime.spawn(keep_ordering(shop.connect(), count.clone()));
    // They take over a second, which is the precision of the printed time.
    let await_orders = || {
        let key = count.load(SeqCst) + 20;
        shop.await_output(&format!("workflows show order {key}"), "completed");
    };

    await_orders();
    shop.ok("backup --to backup");
    shop.ok("workflows signal order shipped true");
    shop.ok("workflows cancel order refunded");
    shop.await_output("workflows list order", "shipped completed");
    shop.await_output("workflows list order", "refunded cancelled");
    for name in ["vsr_last_backup_timestamp_seconds", "vsr_workflows_completed_total"] {
        await_metric(&shop, name);
    }
    await_orders();
    customer.abort();
    lose_all(&shop, servers);

    let mut operator = Operator { shop: &shop, first: 0, since: String::new() };
    let restored = operator.follow("orders restore");
    let settings = format!(
        "ORDERS_NO_NEW_GROUP=true ORDERS_CLUSTER_ID={}",
        word_after("group is cluster-", &restored)
    );
    let _first = shop.start_among(1, CURRENT, 0, &settings);
    let _others = [1, 2].map(|id| shop.start(CURRENT, id, &settings));
    operator.follow("members promote");
    let named = operator.reconcile(&restored);

    // A clerk approves all that seems to wait.
    for key in WAITING {
        shop.ok(&format!("workflows signal order {key} true"));
    }
    shop.await_output("workflows list", "order 0 ");
    assert_eq!(WAITING.map(|key| named.contains(key)), [true, true, false]);
    assert_eq!(books(&shop, "refunded"), ["charges", "refunds"]);
    assert_eq!(books(&shop, "shipped"), ["charges", "shipments"]);

    let keys = (0..count.load(SeqCst)).map(|number| number.to_string()).chain(["untouched".into()]);
    for key in keys.filter(|key| !named.contains(key)) {
        let (is_known, shown) = shop.run(&format!("workflows show order {key} --json"));
        if is_known {
            assert_eq!(
                serde_json::from_str::<Value>(&shown).unwrap()["status"],
                "completed",
                "{key}"
            );
        }
        assert_eq!(
            books(&shop, &key).join(" "),
            if is_known { "charges shipments" } else { "" },
            "{key}"
        );
    }
}

#[test]
#[ignore = "needs other programs: see .ci/gateway"]
fn a_learner_at_another_site_is_forced_and_finishes_the_orders() {
    let (shop, servers) = open_shop();
    let [peer, clients, admin, http] = shop.ports(3).map(|port| format!("127.0.0.1:{port}"));
    let member = shop.ports(0)[0];
    let serve = format!(
        "serve --id 3 --data data-3 --join 127.0.0.1:{member} --listen {peer} --clients {clients} --admin {admin} --http-listen {http}"
    );
    let mut standby = shop.spawn(CURRENT, &serve);

    let mut operator = Operator { shop: &shop, first: 0, since: String::new() };
    operator.follow("$STANDBY");
    shop.await_ready(3);
    await_metric(&shop, "vsr_learners");

    // A later write puts the end of the data into another second than the charges.
    std::thread::sleep(Duration::from_secs(1));
    shell(&shop, &format!("'{CURRENT}' effects resume --admin {admin}"));
    standby.stop();
    shop.ok("workflows cancel order refunded");
    shop.await_output("workflows list order", "refunded cancelled");
    lose_all(&shop, servers);

    let forced = shell(&shop, &format!("'{CURRENT}' force --data data-3 --yes"));
    let _survivor = shop.spawn(CURRENT, &serve);
    shop.await_ready(3);
    operator.first = 3;
    assert_eq!(Vec::from_iter(operator.reconcile(&forced)), ["refunded"]);

    shell(&shop, &format!("'{CURRENT}' workflows signal order untouched true --admin {admin}"));
    until(|| {
        (books(&shop, "untouched") == ["charges", "shipments"])
            .then_some(())
            .ok_or("it does not ship".into())
    });
}
