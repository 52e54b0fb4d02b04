//! Follows the commands of each procedure in `docs/recovery.md`.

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
    time::{Duration, SystemTime},
};
use tokio::time::sleep;
use vsr_actor::actors::ActorSystem;
use vsr_test_support::{Process, get, until};

const RUNBOOK: &str = include_str!("../../../../docs/recovery.md");

/// These orders wait for their approval at the moment that is restored, and are named after what happens next.
const WAITING: [&str; 3] = ["shipped", "refunded", "untouched"];

/// Like the servers of the guide, these replace no disk by themselves.
const PLAIN: &str = "ORDERS_AUTO_REPLACE=false";
const ARCHIVED: &str =
    "ORDERS_AUTO_REPLACE=false ORDERS_ARCHIVE=archive ORDERS_ARCHIVE_BEFORE_EFFECTS=true";

struct Operator<'a> {
    shop: &'a Shop,
    /// Where the data ends, or is meant to.
    moment: String,
}

impl<'a> Operator<'a> {
    fn now(shop: &'a Shop) -> Self {
        Self { shop, moment: humantime::format_rfc3339_nanos(SystemTime::now()).to_string() }
    }

    /// Returns the runbook's first block that contains `text`, with this test's archive, moment and ports.
    fn block(&self, text: &str) -> String {
        let mut blocks =
            RUNBOOK.split("```sh\n").skip(1).filter_map(|rest| rest.split("```").next());
        let block = blocks.find(|block| block.contains(text)).expect(text);
        let block = block
            .replace("s3://shop-backups/orders", "archive")
            .replace("2027-01-05T14:01:59Z", &self.moment);

        let mut parts = block.split("127.0.0.1:");
        let start = parts.next().unwrap_or_default().to_owned();
        parts.fold(start, |block, part| {
            let (shown, rest) = part.split_at(4);
            let index = ["7409", "7509", "8409", "8089"].iter().position(|port| *port == shown);
            format!("{block}127.0.0.1:{}{rest}", self.shop.ports(3)[index.expect(shown)])
        })
    }

    /// Runs such a block. Its calls of `members` are repeated until they succeed.
    fn follow(&self, text: &str) -> String {
        let Self { shop, moment } = self;
        let address = |id, port: usize| format!("127.0.0.1:{}", shop.ports(id)[port]);
        let admins = [0, 1, 2, 3].map(|id| address(id, 2)).join(",");

        let script = format!(
            r#"set -eu
            export ORDERS_ADMIN={admins}
            PROVIDER={} SINCE={moment} PEER_1={} PEER_2={}
            orders() {{
                for attempt in $(seq 60); do
                    '{CURRENT}' "$@" && return
                    [ "$1" = members ] || break
                    sleep 1
                done
                return 1
            }}
            {}"#,
            shop.provider_url(),
            address(1, 0),
            address(2, 0),
            self.block(text)
        );
        shell(shop, &script)
    }

    /// Starts all servers with their `usual` variables, and those of the block that contains `text`.
    fn restore(&self, usual: &str, text: &str) -> [Process; 3] {
        start_all(self.shop, &format!("{usual} {}", self.block(text).replace("export", "")))
    }

    /// Returns the orders that the steps have named. `summary` is the output of `recovery`.
    fn reconcile(&mut self, summary: &str) -> BTreeSet<String> {
        let (_, rest) = summary.split_once("a little before ").expect(summary);
        self.moment = rest.split_once(". ").expect(summary).0.into();

        self.follow("orders-since");
        let output = self.follow("workflows question");
        self.follow("continue --yes\norders workflows attention");

        let named = output.lines().filter_map(|line| {
            let asking = line.strip_prefix("order ").and_then(|rest| rest.strip_suffix(" asks"));
            asking.or(line.strip_suffix(" cannot ask"))
        });
        named.map(Into::into).collect()
    }
}

fn start_all(shop: &Shop, variables: &str) -> [Process; 3] {
    let servers = [0, 1, 2].map(|id| shop.start(CURRENT, id, variables));
    (0..3).for_each(|id| _ = shop.await_ready(id));
    servers
}

/// Reserves the ports of a fourth server too.
fn open_shop(variables: &str) -> (Shop, [Process; 3]) {
    let mut shop = Shop::new(4);
    shop.servers = 3;
    let servers = start_all(&shop, variables);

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

fn ship_one_and_refund_one(shop: &Shop) {
    shop.ok("workflows signal order shipped true");
    shop.ok("workflows cancel order refunded");
    await_both_ends(shop);
}

fn await_both_ends(shop: &Shop) {
    shop.await_output("workflows list order", "shipped completed");
    shop.await_output("workflows list order", "refunded cancelled");
}

/// Lets a clerk approve the order that still waits, and checks that each order has reached the provider once.
fn finish_and_check_books(shop: &Shop) {
    shop.ok("workflows signal order untouched true");
    shop.await_output("workflows list order", "untouched completed");

    let booked = WAITING.map(|key| books(shop, key).join(" "));
    assert_eq!(booked, ["charges shipments", "charges refunds", "charges shipments"]);
}

#[test]
fn after_a_rewind_the_orders_catch_up_with_the_archive() {
    let (shop, mut servers) = open_shop(ARCHIVED);
    let operator = Operator::now(&shop);
    ship_one_and_refund_one(&shop);
    shop.runtime
        .block_on(shop.connect().workflow::<Order>("later").run(of("pen", 1)))
        .unwrap()
        .unwrap();
    shop.ok("actors delete product pen");
    servers.iter_mut().for_each(Process::stop);
    lose_all(&shop, servers);

    let _servers = operator.restore(ARCHIVED, "ORDERS_RESTORE_UNTIL");
    assert!(shop.ok("recovery").contains("2 sagas of the restored data went on"));
    operator.follow("catch-up");

    await_both_ends(&shop);
    shop.await_output("workflows list order", "later completed");
    assert_eq!(books(&shop, "later"), ["charges", "shipments"]);
    finish_and_check_books(&shop);
}

#[test]
fn after_the_loss_of_all_disks_one_command_lets_the_orders_continue() {
    let (shop, servers) = open_shop(ARCHIVED);
    ship_one_and_refund_one(&shop);
    lose_all(&shop, servers);

    let operator = Operator::now(&shop);
    let _servers = operator.restore(ARCHIVED, "ORDERS_RESTORE_FROM=s3://shop-backups/orders\n");
    operator.follow("orders recovery\n");

    await_both_ends(&shop);
    finish_and_check_books(&shop);
}

#[test]
fn a_copy_beside_production_has_what_a_deleted_product_needs() {
    let (shop, _servers) = open_shop(ARCHIVED);
    let operator = Operator::now(&shop);
    shop.ok("actors delete product pen");
    // Its steps wait for the archive, which then has the deletion too.
    ship_one_and_refund_one(&shop);

    let serve = operator.block("orders serve").replace("orders serve", "serve").replace('\\', "");
    let _copy = shop.spawn(CURRENT, &serve);
    shop.await_ready(3);

    let shown = operator.follow("repair-pen");
    assert!(shown.contains(r#""stocked": 100000"#), "{shown}");
    shop.await_output("actors show product pen", r#""stocked": 7"#);

    let archive = shell(&shop, &format!("'{CURRENT}' archive list --from archive"));
    assert_eq!(archive.matches("line ").count(), 1, "{archive}");
}

#[test]
#[ignore = "needs other programs: see .ci/gateway"]
fn after_a_restore_of_a_backup_each_order_agrees_with_the_books_or_is_named() {
    let (shop, servers) = open_shop(PLAIN);
    let count = Arc::new(AtomicU64::new(0));
    let customer = shop.runtime.spawn(keep_ordering(shop.connect(), count.clone()));
    let await_orders = || {
        let key = count.load(SeqCst) + 20;
        shop.await_output(&format!("workflows show order {key}"), "completed");
    };

    await_orders();
    shop.ok("backup --to monday.backup");
    ship_one_and_refund_one(&shop);
    for name in ["vsr_last_backup_timestamp_seconds", "vsr_workflows_completed_total"] {
        await_metric(&shop, name);
    }
    await_orders();
    customer.abort();
    lose_all(&shop, servers);

    let mut operator = Operator::now(&shop);
    let _servers = operator.restore(PLAIN, "monday.backup");
    let named = operator.reconcile(&shop.ok("recovery"));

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
    let (shop, servers) = open_shop(PLAIN);
    let [peer, clients, admin, http] = shop.ports(3).map(|port| format!("127.0.0.1:{port}"));
    let member = shop.ports(0)[0];
    let serve = format!(
        "serve --id 3 --data data-3 --join 127.0.0.1:{member} --listen {peer} --clients {clients} --admin {admin} --http-listen {http}"
    );
    let mut standby = shop.spawn(CURRENT, &serve);

    let add = format!("members add 3 {peer}");
    until(|| shop.run_at(shop.primary(), &add).0.then_some(()).ok_or(add.clone()));
    shop.await_ready(3);
    await_metric(&shop, "vsr_learners");

    // A write through the learner puts the end of its data after the charges.
    shell(&shop, &format!("'{CURRENT}' effects resume --admin {admin}"));
    standby.stop();
    shop.ok("workflows cancel order refunded");
    shop.await_output("workflows list order", "refunded cancelled");
    lose_all(&shop, servers);

    shell(&shop, &format!("'{CURRENT}' force --data data-3 --yes"));
    let _survivor = shop.spawn(CURRENT, &serve);
    shop.await_ready(3);

    let _others = [1, 2].map(|id| {
        let usual =
            format!("{} --http-listen 127.0.0.1:{}", shop.serve_line(id.into()), shop.ports(id)[3]);
        shop.spawn(
            CURRENT,
            &format!("{usual} --join {peer} --listen 127.0.0.1:{}", shop.ports(id)[0]),
        )
    });
    let mut operator = Operator::now(&shop);
    operator.follow("members promote");
    assert_eq!(Vec::from_iter(operator.reconcile(&shop.run_at(3, "recovery").1)), ["refunded"]);

    shell(&shop, &format!("'{CURRENT}' workflows signal order untouched true --admin {admin}"));
    until(|| {
        (books(&shop, "untouched") == ["charges", "shipments"])
            .then_some(())
            .ok_or("it does not ship".into())
    });
}
