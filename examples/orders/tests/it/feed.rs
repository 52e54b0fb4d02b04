//! The table of `orders feed` through a restore and a lock.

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
    let db = Connection::open_with_flags(
        shop.directory.join("orders.db"),
        OpenFlags::SQLITE_OPEN_READ_ONLY,
    )?;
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

#[test]
fn the_table_keeps_its_history_through_a_restore() {
    let (shop, mut server) = Shop::small();
    let mut feeder = start_feeder(&shop);
    let history = ["deleted", "kept"].map(|key| (key, order(&shop, key)));
    shop.ok("workflows delete order deleted");
    shop.ok("backup --to backup");

    // A feeder that is ahead of the backup must start over with a copy.
    let lost = order(&shop, "after-the-backup");
    feeder.kill();
    server.kill();

    let _server = shop.restore();
    assert!(shop.ok("effects resume").contains("workflows release"));
    shop.ok("workflows release");
    let _feeder = start_feeder(&shop);
    assert_eq!(order(&shop, "new").len(), 1);

    let repeated = until(|| {
        let rows = order(&shop, "after-the-backup");
        if rows == lost { Err("the repeat has no row".into()) } else { Ok(rows) }
    });
    assert_eq!(repeated.len(), 1);

    for (key, rows) in history {
        assert_eq!(endings(&shop, key).unwrap(), rows, "{key}");
    }
}

#[test]
fn a_running_feeder_follows_the_restored_group() {
    let (shop, mut server) = Shop::small();
    let _feeder = start_feeder(&shop);
    order(&shop, "old");
    shop.ok("backup --to backup");
    server.kill();

    let _server = shop.restore();
    assert!(shop.ok("effects resume").contains("workflows release"));
    shop.ok("workflows release");
    assert_eq!(order(&shop, "new").len(), 1);
}

#[test]
fn a_feeder_waits_for_a_locked_database_of_7e24123() {
    const RELEASED_TABLES: &str = "
        PRAGMA journal_mode = WAL;
        CREATE TABLE cursor AS SELECT '' AS at;
        CREATE TABLE endings (key TEXT, cents INTEGER, error TEXT, ended_at REAL);
    ";

    let (shop, _server) = Shop::small();
    let db = Connection::open(shop.directory.join("orders.db")).unwrap();
    db.execute_batch(RELEASED_TABLES).unwrap();
    db.execute_batch("BEGIN IMMEDIATE").unwrap();

    let feeder = start_feeder(&shop);
    until(|| {
        let output = feeder.output();
        if output.contains("database is locked") { Ok(()) } else { Err(output) }
    });

    db.execute_batch("COMMIT").unwrap();
    assert_eq!(order(&shop, "new").len(), 1);
}
