//! Today's binary beside that of an earlier release: a rolling upgrade under load, and the messages between them.

use crate::{
    load::Load,
    shop::{CURRENT, NEXT, Shop},
};
use orders::domain::{Add, Product};
use tokio::task::JoinSet;
use vsr_actor::actors::{ActorError, ActorSystem, Failure};
use vsr_test_support::until;

fn former() -> String {
    std::env::var("FORMER_ORDERS")
        .expect("FORMER_ORDERS is the path that `.ci/former RELEASE` prints")
}

#[test]
#[ignore = "needs a build of that release: see .ci/run"]
fn a_released_group_is_upgraded_rolled_back_and_upgraded_again() {
    let former = former();
    let shop = Shop::new(3);
    let mut servers = [0, 1, 2].map(|id| shop.start(&former, id, ""));
    (0..3).for_each(|id| _ = shop.await_ready(id));
    let load = Load::start(&shop);

    for (binary, holds_version) in
        [(CURRENT, true), (&former, false), (CURRENT, false), (NEXT, false)]
    {
        // The primary goes second, so that both binaries lead while the other one follows.
        let primary = shop.primary();
        for id in [(primary + 1) % 3, primary, (primary + 2) % 3] {
            load.await_orders();
            let server = &mut servers[usize::from(id)];
            if id == primary {
                server.kill()
            } else {
                server.stop()
            }
            *server = shop.start(binary, id, &format!("ORDERS_HOLD_VERSION={holds_version}"));
            (0..3).for_each(|id| _ = shop.await_ready(id));
        }

        // A migration yields to calls, and these customers leave an unoptimised build no spare time.
        if !holds_version && binary != former {
            load.pause_for(|| shop.await_migration());
        }
    }

    until(|| {
        let is_screening =
            shop.ledger().0.values().any(|requests| requests.contains_key("screenings"));
        is_screening.then_some(()).ok_or("the new version is not active".into())
    });
    load.audit();
    assert!(has_format_8(&shop));
    servers.iter_mut().for_each(|server| server.assert_running());
}

fn has_format_8(shop: &Shop) -> bool {
    let system = shop.connect_to([0, 1, 2]);
    shop.runtime.block_on(system.stats()).unwrap().has_format_8
}

/// Runs a test with today's binary as the primary and the release at the backups, and then the other way round.
fn in_both_directions(test: fn(primary: &str, backups: &str)) {
    let former = former();
    test(CURRENT, &former);
    test(&former, CURRENT);
}

fn lead_with_replica_0(shop: &Shop) {
    (0..3).for_each(|id| _ = shop.await_ready(id));
    until(|| {
        let (_, output) = shop.run_at(shop.primary(), "members lead 0");
        if shop.primary() == 0 { Ok(()) } else { Err(output) }
    });
}

fn deliver(
    system: &ActorSystem,
    product: String,
) -> impl Future<Output = Result<(), ActorError>> + use<> {
    let product = system.actor::<Product>(product);
    async move { product.invoke(Add { count: 1, cents: 1 }).await.map(drop) }
}

/// A peer without flow control has no bytes in flight, and only receipts free those of a full window.
#[test]
#[ignore = "needs a build of 0.1.5 or later: see .ci/run"]
fn a_backup_of_another_release_is_fed_against_receipts() {
    in_both_directions(|primary, backups| {
        let shop = Shop::new(3);
        let servers = [(0, primary), (1, backups), (2, backups)]
            .map(|(id, binary)| shop.start(binary, id, ""));
        lead_with_replica_0(&shop);
        assert!(!has_format_8(&shop), "the release could not read it");

        let is_window_full = || {
            let status = shop.status(0).unwrap();
            let flows = status["inside"]["flows"].as_array().unwrap();
            let flow = flows.iter().find(|flow| flow["peer"] == 2).unwrap();
            flow["in_flight_bytes"].as_u64() >= flow["window_bytes"].as_u64()
        };

        servers[2].signal(&["STOP"]);
        let system = shop.connect_to([0]);
        let mut products = 0..;
        until(|| {
            let _runtime = shop.runtime.enter();
            let keys = products.by_ref().take(200).map(|number| format!("{number:0>200}"));
            let calls: JoinSet<_> = keys.map(|key| deliver(&system, key)).collect();
            shop.runtime.block_on(calls.join_all()).into_iter().for_each(Result::unwrap);
            is_window_full().then_some(()).ok_or("the window has room".into())
        });

        servers[2].signal(&["CONT"]);
        let applied = |id| shop.status(id).map(|status| status["protocol"]["applied"].as_u64());
        let missed = applied(0).unwrap();
        until(|| {
            let has_caught_up = applied(2)? >= missed && !is_window_full();
            has_caught_up.then_some(()).ok_or("replica 2 is behind".into())
        });
    });
}

/// The primary has room, so it can know of the shortage only from the reports of the others.
#[test]
#[ignore = "needs a build of 0.1.5 or later: see .ci/run"]
fn backups_of_another_release_report_their_shortage() {
    in_both_directions(|primary, backups| {
        let shop = Shop::new(3);
        let mut servers = [(0, primary), (1, backups), (2, backups)]
            .map(|(id, binary)| shop.start(binary, id, ""));
        let mut products = 0..;
        let mut await_outcome = |is_expected: fn(&Result<(), ActorError>) -> bool| {
            lead_with_replica_0(&shop);
            let system = shop.connect_to([0]);
            until(|| {
                let outcome =
                    shop.runtime.block_on(deliver(&system, format!("{:?}", products.next())));
                if is_expected(&outcome) { Ok(()) } else { Err(format!("{outcome:?}")) }
            });
        };
        await_outcome(Result::is_ok);

        for id in [1, 2] {
            servers[usize::from(id)].stop();
            servers[usize::from(id)] =
                shop.start(backups, id, "ORDERS_DISK_RESERVE_MIB=1000000000");
            shop.await_ready(id);
        }
        await_outcome(|outcome| {
            matches!(outcome, Err(ActorError::Failed(Failure::Overloaded { .. })))
        });

        servers[2].stop();
        servers[2] = shop.start(backups, 2, "");
        await_outcome(Result::is_ok);
    });
}

/// A binary compares what a higher version has stored with its own encoding, byte by byte.
#[test]
#[ignore = "needs a build of 0.1.5 or later: see .ci/run"]
fn the_release_continues_a_workflow_of_a_version_that_was_rolled_back() {
    let former = former();
    let shop = Shop::new(1);
    let mut server = shop.start(&former, 0, "");
    shop.await_ready(0);
    shop.ok(r#"actors send product desk {"Add":{"count":1,"cents":40000}}"#);

    server.stop();
    let mut server = shop.start(NEXT, 0, "ORDERS_HOLD_VERSION=true");
    shop.await_ready(0);
    let input = serde_json::to_string(&crate::of("desk", 1)).unwrap();
    shop.ok(&format!(r#"actors send order 17 {{"Start":{input}}}"#));
    shop.await_output("workflows show order 17", "wait for a signal");

    server.stop();
    let _server = shop.start(&former, 0, "");
    shop.await_ready(0);
    shop.ok("workflows signal order 17 true");
    shop.await_output("workflows show order 17", "completed");
}
