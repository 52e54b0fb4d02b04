//! A shop that loses all its disks, and what the provider's books say about its orders.

use crate::{
    of,
    shop::{CURRENT, Shop},
};
use orders::domain::{Add, Order, Product};
use serde_json::Value;
use std::time::SystemTime;
use vsr_test_support::{Process, get, until};

pub(super) const ARCHIVE: &str = "ORDERS_ARCHIVE=archive";
pub(super) const CAREFUL_ARCHIVE: &str =
    "ORDERS_ARCHIVE=archive ORDERS_ARCHIVE_BEFORE_EFFECTS=true";

pub(super) const CATCH_UP: &str = "workflows answer catch-up --status stuck --yes";

pub(super) const CHARGED: &str = "charges";
pub(super) const SHIPPED: &str = "charges shipments";
pub(super) const REFUNDED: &str = "charges refunds";

pub(super) struct Scene {
    servers: Vec<Process>,
    pub(super) shop: Shop,
    /// The settings that the servers have before and after the restore.
    variables: &'static str,
}

impl Scene {
    /// Starts a shop with pens, and with desks, which need approval.
    pub(super) fn open(servers: u16, variables: &'static str) -> Self {
        let mut scene = Self { servers: Vec::new(), shop: Shop::new(servers), variables };
        scene.start("");

        let shop = &scene.shop;
        shop.await_migration();
        for (product, cents) in [("pen", 250), ("desk", 40_000)] {
            let product = shop.connect().actor::<Product>(product);
            shop.runtime.block_on(product.invoke(Add { count: 500, cents })).unwrap().unwrap();
        }
        scene
    }

    pub(super) fn start(&mut self, more: &str) {
        let variables = format!("{} {more}", self.variables);
        let ids = 0..self.shop.servers;

        self.servers = ids.clone().map(|id| self.shop.start(CURRENT, id, &variables)).collect();
        ids.for_each(|id| _ = self.shop.await_ready(id));
    }

    pub(super) fn lose_all_disks(&mut self) {
        self.servers.iter_mut().for_each(|server| server.child.kill().unwrap());
        self.servers.clear();
        (0..self.shop.servers).for_each(|id| self.shop.lose_disk(id.into()));
    }

    /// Starts the servers with `restore-from`. More variables may follow the source.
    pub(super) fn restore_from(&mut self, source: &str) {
        self.start(&format!("ORDERS_RESTORE_FROM={source}"));
    }

    /// Waits until all that is committed can be restored, and returns the last operation of that.
    pub(super) fn await_archived(&self) -> u64 {
        let status = || self.shop.status(self.shop.primary());
        let commit = until(status)["protocol"]["commit"].as_u64();

        until(|| {
            let archive = status()?["archive"].take();
            let op = archive["restorable_op"].as_u64().filter(|op| Some(*op) >= commit);
            op.ok_or(archive.to_string())
        })
    }

    pub(super) fn order(&self, key: &str, product: &str) {
        let order = self.shop.connect().workflow::<Order>(key);
        self.shop.runtime.block_on(order.start(of(product, 1))).unwrap();
    }

    /// Orders desks, and waits until they are charged and need approval.
    pub(super) fn order_desks(&self, keys: &[&str]) {
        keys.iter().for_each(|key| self.order(key, "desk"));
        for key in keys {
            self.shop.await_output(&format!("workflows show order {key}"), "wait for a signal");
        }
    }

    /// Approves or rejects an order, and waits for its end.
    pub(super) fn decide(&self, key: &str, is_approved: bool) {
        self.shop.ok(&format!("workflows signal order {key} {is_approved}"));
        self.await_status(key, if is_approved { "completed" } else { "failed" });
    }

    pub(super) fn show(&self, key: &str) -> Value {
        serde_json::from_str(&self.shop.ok(&format!("workflows show order {key} --json"))).unwrap()
    }

    #[track_caller]
    pub(super) fn await_status(&self, key: &str, status: &str) {
        until(|| match self.show(key) {
            order if order["status"] == status => Ok(()),
            order => Err(format!("order {key} is not {status}: {order}")),
        });
    }

    /// Answers that an order of a desk has shipped.
    pub(super) fn settle(&self, key: &str) {
        let number = self.shop.await_question(&format!("order {key}"));
        let receipt = r#"{"product":"desk","count":1,"cents":40000}"#;
        self.shop.ok(&format!("workflows answer order {key} {number} completed --value {receipt}"));
    }

    /// Runs a command that must fail, and returns its output.
    #[track_caller]
    pub(super) fn refused(&self, line: &str) -> String {
        let (has_succeeded, output) = self.shop.run(line);
        assert!(!has_succeeded, "{line}: {output}");
        output
    }

    /// Returns the paths of an order's bookings, once for each idempotency key.
    pub(super) fn books(&self, key: &str) -> String {
        let requests = self.shop.ledger().0.remove(key).unwrap_or_default();
        let paths = requests.into_iter().flat_map(|(path, keys)| vec![path; keys.len()]);
        Vec::from_iter(paths).join(" ")
    }

    /// Returns the orders of which the provider has had a request since a time, even a repeated one.
    pub(super) fn heard_since(&self, time: &str) -> Vec<String> {
        let address = self.shop.provider_url().replace("http://", "");
        let answer = get(&address, &format!("/orders-since/{time}")).unwrap();

        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
        answer.split_once("\r\n\r\n").unwrap().1.lines().map(Into::into).collect()
    }

    /// Returns how many items of a product are reserved or shipped.
    pub(super) fn taken(&self, product: &str) -> u64 {
        let state = self.shop.ok(&format!("actors show product {product}"));
        let product: Value = serde_json::from_str(&state).unwrap();
        product["state"]["taken"].as_u64().expect(&state)
    }
}

pub(super) fn now() -> String {
    humantime::format_rfc3339_nanos(SystemTime::now()).to_string()
}
