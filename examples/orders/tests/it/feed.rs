//! The table of `orders feed` through a restore.

use crate::{
    of,
    shop::{CURRENT, Shop},
};
use orders::domain::Order;
use rusqlite::{Connection, OpenFlags};
use vsr_test_support::{Process, until};

fn start_feeder(shop: &Shop) -> Process {
    shop.spawn(CURRENT, &format!("feed orders.db 127.0.0.1:{}", shop.ports(0)[1]))
}

/// Returns the time of each row of an order.
fn endings(shop: &Shop, key: &str) -> rusqlite::Result<Vec<Option<f64>>> {
    let db = Connection::open_with_flags(shop.directory.join("orders.db"), OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    let mut query = db.prepare("SELECT ended_at FROM endings WHERE key = ?")?;
    query.query_map([key], |row| row.get(0))?.collect()
}

/// Places an order that ends at once, and waits for its row.
fn order(shop: &Shop, key: &str) -> Vec<Option<f64>> {
    let order = shop.connect().workflow::<Order>(key);
    shop.runtime.block_on(order.start(of("unknown", 1))).unwrap();

    until(|| match endings(shop, key) {
        Ok(rows) if !rows.is_empty() => Ok(rows),
        other => Err(format!("the order {key} has no row: {other:?}")),
    })
}

fn restore(shop: &Shop) -> Process {
    std::fs::remove_dir_all(shop.directory.join("data-0")).unwrap();
    let line = format!("restore --from backup --data data-0 --peer 0=127.0.0.1:{}", shop.ports(0)[0]);
    let mut command = shop.spawn(CURRENT, &line);
    command.await_success();

    let output = command.output();
    let cluster = output.split("cluster-").nth(1).and_then(|rest| rest.split(',').next()).expect(&output);
    let server = shop.start(CURRENT, 0, &format!("ORDERS_CLUSTER_ID={cluster}"));
    shop.await_ready(0);
    shop.ok("effects resume");
    server
}

#[test]
fn the_table_keeps_its_history_through_a_restore() {
    let (shop, mut server) = Shop::small();
    let mut feeder = start_feeder(&shop);
    let history = ["deleted", "kept"].map(|key| (key, order(&shop, key)));
    shop.ok("workflows delete order deleted");
    shop.ok("backup --to backup");

    // A feeder that is ahead of the backup must start over with a copy.
    order(&shop, "after-the-backup");
    feeder.kill();
    server.kill();

    let _server = restore(&shop);
    let _feeder = start_feeder(&shop);
    assert_eq!(order(&shop, "new").len(), 1);

    for (key, rows) in history {
        assert_eq!(endings(&shop, key).unwrap(), rows, "{key}");
    }
}
