//! Callers that find the session's window full.

use crate::common::{Ask, Journal, add, cluster_with, is_pending, read};
use std::{pin::pin, time::Duration};
use tokio::time::Instant;
use vsr_actor::{Client, Cluster, Config, Outcome, RequestError};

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
    assert_eq!(client.try_submit(Ask::Read).err(), Some(RequestError::Overloaded { waited: Duration::ZERO }));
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
    let mut submits: Vec<_> = (100..200).map(|item| Box::pin(client.submit(Ask::Add(item)))).collect();
    for submit in &mut submits {
        assert!(is_pending(submit.as_mut()).await);
    }
    cluster.heal();
    assert_eq!(add(&client, 9).await, Ok(WINDOW + 1));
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
async fn a_ticket_that_is_dropped_beyond_the_window_is_still_executed() {
    let (cluster, client) = full_window().await;
    let mut submits: Vec<_> = (WINDOW..20).map(|item| Box::pin(client.submit(Ask::Add(item)))).collect();
    for submit in &mut submits {
        assert!(is_pending(submit.as_mut()).await);
    }
    cluster.heal();
    // All are woken at once, so the later ones find the window full again.
    let mut last = None;
    for submit in submits {
        last = Some(submit.await.expect("the group is healthy").id());
    }
    assert_eq!(client.resolve(last.expect("there were some")).await, Ok(vec![20]));
    assert!(read(&client).await.into_iter().eq(0..20));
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
    let (request, submit, _) = tokio::join!(add(&client, 8), client.submit(Ask::Add(9)), cluster.shutdown());
    let stopped = Some(RequestError::Stopped { outcome: Outcome::NotExecuted });
    assert_eq!((request.err(), submit.err()), (stopped.clone(), stopped));
}
