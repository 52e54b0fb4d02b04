//! Concurrent transfers while the primary, or every replica, is killed.

use super::{
    WAIT,
    load::{FLAGS, Progress, assert_every_cent_is_kept, await_transfers},
    servers::{Binary, WalletServers},
};
use crate::group::IDS;
use std::sync::atomic::Ordering::Relaxed;
use vsr_actor::actors::ActorSystem;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits for many restarts: see .ci/run"]
async fn concurrent_transfers_keep_every_cent() {
    assert_every_cent_is_kept(WalletServers::new(Binary::Current, FLAGS), kill_repeatedly).await;
}

async fn kill_repeatedly(servers: &mut WalletServers, system: &ActorSystem, progress: &Progress) {
    for _ in 0..3 {
        let primary = servers.primary();
        servers.kill(&[primary]);
        await_transfers(system, progress).await;
        servers.start(&[primary], Binary::Current);

        // The outage lasts until a call has timed out, after which only its key prevents a second transfer.
        servers.kill(&IDS);
        let retries = progress.retries.load(Relaxed);
        WAIT.until("a caller retries", async || progress.retries.load(Relaxed) > retries).await;
        servers.start(&IDS, Binary::Current);
        await_transfers(system, progress).await;
    }
}
