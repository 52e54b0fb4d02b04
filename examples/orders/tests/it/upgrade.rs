//! A rolling upgrade from an earlier release under load.

use crate::{
    load::Load,
    shop::{CURRENT, NEXT, Shop},
};
use vsr_test_support::until;

#[test]
#[ignore = "needs a build of that release: see .ci/run"]
fn a_released_group_is_upgraded_rolled_back_and_upgraded_again() {
    let former = std::env::var("FORMER_ORDERS")
        .expect("FORMER_ORDERS is the path that `.ci/former RELEASE` prints");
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
    servers.iter_mut().for_each(|server| server.assert_running());
}
