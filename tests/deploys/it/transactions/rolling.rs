//! Concurrent transfers during a rolling upgrade from a release that has transactions.

use super::{
    load::{FLAGS, Progress, assert_every_cent_is_kept, await_transfers},
    servers::{Binary, WalletServers},
};
use vsr_actor::actors::ActorSystem;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a build of 0.1.6 or later: see .ci/run"]
async fn an_upgrade_with_a_rollback_keeps_every_cent() {
    let servers = WalletServers::new(Binary::Released, FLAGS);
    assert_every_cent_is_kept(servers, upgrade_and_roll_back).await;
}

async fn upgrade_and_roll_back(
    servers: &mut WalletServers,
    system: &ActorSystem,
    progress: &Progress,
) {
    for binary in [Binary::Current, Binary::Released, Binary::Current] {
        for id in [0, 1, 2] {
            // So each binary leads while the other one follows, and is stopped or killed as the primary.
            servers.lead(id);
            await_transfers(system, progress).await;

            servers.deploy(&[id], binary);
            await_transfers(system, progress).await;
        }
    }
}
