//! A request that waits is answered before a proxy or a shutdown cuts it off.

use super::{bank::*, *};
use axum::Extension;
use futures_util::future::join;
use std::pin::pin;
use tokio::{sync::watch, time::Instant};
use vsr_gateway::Shutdown;

#[tokio::test(start_paused = true)]
async fn the_longest_poll_ends_after_55_seconds() {
    let site = Site::start().await;
    site.ask("POST /review/start?key=a", "1").await;

    for (wanted, seconds) in [(5, 5), (60, 55)] {
        let began = Instant::now();
        let (status, _) = site.ask(&format!("GET /review/result?key=a&wait={wanted}"), "").await;
        assert_eq!((status, began.elapsed().as_secs()), (202, seconds));
    }
}

#[tokio::test(start_paused = true)]
async fn requests_that_still_wait_two_seconds_into_a_shutdown_get_503() {
    let mut bank = Bank::start(gateway().call::<Wallet, ()>("tip", |()| 1).state::<Wallet>()).await;
    let (stop, is_stopping) = watch::channel(false);
    bank.router = bank.router.layer(Extension(Shutdown::new(is_stopping)));

    bank.stall_backups().await;
    let mut requests =
        pin!(join(bank.ask("POST /wallet/tip?key=a", ""), bank.ask("GET /wallet/state?key=a", "")));
    assert!(timeout(3 * SECOND, &mut requests).await.is_err());

    stop.send_replace(true);
    let began = Instant::now();
    let (call, read) = requests.await;

    assert_eq!(began.elapsed().as_secs(), 2);
    assert_problem(call, 503, "outcome-unknown");
    assert_problem(read, 503, "unavailable");
}
