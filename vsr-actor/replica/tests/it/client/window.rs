//! Callers that find the session's window full.

use crate::common::{Ask, Journal, add, cluster, cluster_with, is_pending, read};
use std::{pin::pin, time::Duration};
use tokio::{task::JoinSet, time::Instant};
use vsr_replica::{Client, Cluster, Config, Outcome, RequestError, Verdict};

const WINDOW: u64 = 4;
const SOON: Duration = Duration::from_millis(30);

/// Returns a client whose window is full of the items `0..WINDOW`, until the cluster is healed.
async fn full_window() -> (Cluster<Journal>, Client<Journal>) {
    let mut config = Config::default();
    config.replicated.window = WINDOW as u32;
    let cluster = cluster_with(3, config).await;
    let client = cluster.client();
    read(&client).await;
    cluster.ids().iter().for_each(|id| cluster.isolate(*id).expect("it runs"));
    for item in 0..WINDOW {
        drop(client.try_submit(Ask::Add(item)).expect("the window has a free place"));
    }
    assert_eq!(
        client.try_submit(Ask::Read).err(),
        Some(RequestError::Overloaded { waited: Duration::ZERO })
    );
    (cluster, client)
}

#[tokio::test(start_paused = true)]
async fn requests_keep_the_order_of_their_first_poll() {
    let (cluster, client) = full_window().await;
    let mut requests: Vec<_> = (WINDOW..500).map(|item| Box::pin(add(&client, item))).collect();
    for request in &mut requests {
        assert!(is_pending(request.as_mut()).await);
    }
    cluster.heal();
    // Awaited last to first, so a request that needed a second poll to be sent would hold up the rest.
    for (request, item) in requests.into_iter().rev().zip((0..500).rev()) {
        assert_eq!(request.await, Ok(item + 1));
    }
}

#[tokio::test(start_paused = true)]
async fn submits_that_are_not_polled_hold_up_no_other_caller_and_can_be_cancelled() {
    let (cluster, client) = full_window().await;
    let mut submits: Vec<_> =
        (100..200).map(|item| Box::pin(client.submit(Ask::Add(item)))).collect();
    for submit in &mut submits {
        assert!(is_pending(submit.as_mut()).await);
    }
    cluster.heal();
    assert_eq!(add(&client.with_deadline(Duration::from_millis(200)), 9).await, Ok(WINDOW + 1));
    let first = submits.remove(0).await.expect("the window has a free place");
    drop(submits);
    assert_eq!(first.await, Ok(vec![WINDOW + 2]));
    assert_eq!(read(&client).await, [0, 1, 2, 3, 9, 100]);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_dropped_while_it_waits_is_never_sent() {
    let (cluster, client) = full_window().await;
    assert!(is_pending(pin!(add(&client, 8))).await);
    cluster.heal();
    assert_eq!(add(&client, 9).await, Ok(WINDOW + 1));
    assert_eq!(read(&client).await, [0, 1, 2, 3, 9]);
}

#[tokio::test(start_paused = true)]
async fn every_submit_that_returns_a_ticket_is_executed() {
    let (cluster, client) = full_window().await;
    let _slow = cluster.rule(|_, _, _| Verdict::Delay(Duration::from_millis(20)));
    let submit = |item| {
        let client = client.with_deadline(Duration::from_secs(1));
        async move { client.submit(Ask::Add(item)).await.is_ok() }
    };
    let submits: JoinSet<bool> = (WINDOW..1000).map(submit).collect();
    cluster.heal();
    let accepted = submits.join_all().await.into_iter().filter(|is_ok| *is_ok).count() as u64;
    assert!((WINDOW..500).contains(&accepted), "some are accepted, and most time out: {accepted}");
    assert!(read(&client).await.into_iter().eq(0..WINDOW + accepted));
}

#[tokio::test(start_paused = true)]
async fn a_submit_that_is_polled_slowly_gets_a_place_among_busy_requests() {
    let (cluster, client) = full_window().await;
    cluster.heal();
    let _slow = cluster.rule(|_, _, _| Verdict::Delay(Duration::from_millis(1)));
    let keep_asking = |_| {
        let client = client.clone();
        async move { while client.request(Ask::Pad(Vec::new())).await.is_ok() {} }
    };
    let _busy: JoinSet<()> = (0..3 * WINDOW).map(keep_asking).collect();
    let (mut submit, mut polls) = (pin!(client.submit(Ask::Add(9))), 0);
    while is_pending(submit.as_mut()).await {
        tokio::time::sleep(Duration::from_millis(50)).await;
        polls += 1;
    }
    assert!(polls < 20, "it was ready only after {polls} polls");
    assert_eq!(read(&client).await, [0, 1, 2, 3, 9]);
}

#[tokio::test(start_paused = true)]
async fn a_submit_that_fails_or_is_dropped_passes_its_place_on() {
    let (cluster, client) = full_window().await;
    let mut dropped: Vec<_> = (0..WINDOW).map(|_| Box::pin(client.submit(Ask::Panic))).collect();
    for submit in &mut dropped {
        assert!(is_pending(submit.as_mut()).await);
    }
    let mut statuses = cluster.handle(cluster.ids()[0]).expect("it runs").watch_status();
    let before = statuses.latest().protocol.applied;
    cluster.heal();
    while statuses.next().await.expect("it runs").protocol.applied.0 < before.0 + WINDOW {}
    drop(dropped);
    for _ in 0..2 * WINDOW {
        let too_large = client.try_submit(Ask::Pad(vec![0; 5 << 20]));
        assert!(matches!(too_large, Err(RequestError::TooLarge { .. })), "{too_large:?}");
    }
    assert_eq!(read(&client).await, [0, 1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn dropping_a_client_with_sent_and_unsent_requests_stops_no_replica() {
    let cluster = cluster(3).await;
    let client = cluster.client();
    read(&client).await;
    let _slow = cluster.rule(|_, _, _| Verdict::Delay(Duration::from_millis(5)));
    drop(client.try_submit(Ask::Read));
    tokio::time::advance(Duration::from_millis(1)).await;
    tokio::task::yield_now().await;
    drop((client.try_submit(Ask::Read), client));
    read(&cluster.client()).await;
    cluster.shutdown().await.expect("no replica has failed");
}

#[tokio::test(start_paused = true)]
async fn the_deadline_ends_the_wait_and_nothing_is_executed() {
    let (cluster, client) = full_window().await;
    let (hurried, began) = (client.with_deadline(SOON), Instant::now());
    let overloaded = Some(RequestError::Overloaded { waited: SOON });
    assert_eq!((add(&hurried, 8).await.err(), began.elapsed()), (overloaded.clone(), SOON));
    assert_eq!((hurried.submit(Ask::Add(9)).await.err(), began.elapsed()), (overloaded, 2 * SOON));
    cluster.heal();
    assert_eq!(read(&client).await, [0, 1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_ends_the_wait() {
    let (cluster, client) = full_window().await;
    let (request, submit, _) =
        tokio::join!(add(&client, 8), client.submit(Ask::Add(9)), cluster.shutdown());
    let stopped = Some(RequestError::Stopped { outcome: Outcome::NotExecuted });
    assert_eq!((request.err(), submit.err()), (stopped.clone(), stopped));
}
