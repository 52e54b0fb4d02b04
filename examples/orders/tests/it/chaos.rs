//! Three servers and two feeders under load, with kills, a replaced disk and a deploy of changed code.

use crate::{
    load::Load,
    shop::{CURRENT, NEXT, Shop},
};
use vsr_test_support::until;

const KILLS: u64 = 30;

#[test]
#[ignore = "takes a minute: see .ci/run"]
fn every_order_ends_and_stock_and_money_add_up() {
    let shop = Shop::new(3);
    let mut binaries = [CURRENT; 3];
    let mut servers = [0, 1, 2].map(|id| shop.start(CURRENT, id, ""));
    (0..3).for_each(|id| _ = shop.await_ready(id));
    let load = Load::start(&shop);

    let addresses = [0, 1, 2].map(|id| format!("127.0.0.1:{}", shop.ports(id)[1])).join(" ");
    let start_feeder = || shop.spawn(CURRENT, &format!("feed orders.db {addresses}"));
    let mut feeders = [start_feeder(), start_feeder()];

    for round in 0..KILLS {
        load.await_orders();
        feeders[round as usize % 2].kill();
        feeders[round as usize % 2] = start_feeder();
        let id = (shop.primary() + u16::from(round % 2 == 1)) % 3;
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
    let results = load.audit();

    // The table has no unique key, so a repeated event would be a second row. A copy would have no times.
    let expected = Vec::from_iter(
        results.iter().map(|(key, it)| (key.clone(), it.as_ref().ok().map(|it| it.cents), true)),
    );
    let db = rusqlite::Connection::open(shop.directory.join("orders.db")).unwrap();
    until(|| {
        let mut query =
            db.prepare("SELECT key, cents, ended_at NOT NULL FROM endings ORDER BY key").unwrap();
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

    servers.iter_mut().chain(&mut feeders).for_each(|server| server.assert_running());
}
