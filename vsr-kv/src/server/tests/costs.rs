//! Limits on the memory and time that clients can take.

use super::peer::{Peer, request};
use super::*;
use fake::start_within;
use std::sync::atomic::Ordering;

fn with_password() -> Settings {
    Settings { requirepass: Some(Password::from("secret".to_owned())), ..Settings::default() }
}

fn numbered(count: usize, line: impl Fn(usize) -> String) -> String {
    (0..count).map(line).collect()
}

#[tokio::test]
async fn only_connections_without_auth_time_out() {
    let server =
        start_within(&Fake::default(), with_password(), Access::default(), Bounds::default()).await;
    let (mut known, mut silent, mut former) =
        (server.connect().await, server.connect().await, server.connect().await);
    known.exchange("AUTH secret", "+OK").await;
    former.exchange("AUTH secret\r\nRESET", "+OK\r\n+RESET").await;
    silent.exchange("RESET", "+RESET").await;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(31)).await;
    tokio::time::resume();
    assert!(!silent.answers_ping().await && known.answers_ping().await);
    silent.wait_until_closed().await;
    former.wait_until_closed().await;
}

#[tokio::test]
async fn reset_restores_the_limits_before_auth() {
    let mut peer = start_with(&Fake::default(), with_password()).await.connect().await;
    peer.exchange("AUTH secret\r\nRESET", "+OK\r\n+RESET").await;
    peer.exchange(
        "*1\r\n$20000\r\n\r\nPING",
        "-ERR Protocol error: invalid bulk length (the limit before AUTH is 16384 bytes)",
    )
    .await;
}

#[tokio::test]
async fn a_full_port_closes_the_oldest_connection_without_auth() {
    let server =
        start_with(&Fake::default(), Settings { connections_max: 2, ..with_password() }).await;
    let (mut known, mut silent) = (server.connect().await, server.connect().await);
    known.exchange("AUTH secret", "+OK").await;
    let mut newcomer = server.connect().await;
    newcomer.exchange("AUTH secret", "+OK").await;
    silent.wait_until_closed().await;
    server.connect().await.expect("-ERR max number of clients reached").await;
    assert!(known.answers_ping().await);
}

#[tokio::test]
async fn the_connection_that_holds_most_is_closed_when_all_hold_too_much() {
    let bounds = Bounds { client_bytes_max: 3 << 20, ..Bounds::default() };
    let server =
        start_within(&Fake::default(), Settings::default(), Access::default(), bounds).await;
    let set = request(&["SET", "k", &"v".repeat(100 << 10)]);
    let (mut large, mut small) = (server.connect().await, server.connect().await);
    for (peer, count) in [(&mut large, 22), (&mut small, 10)] {
        peer.exchange("MULTI", "+OK").await;
        for _ in 0..count {
            peer.exchange(set.trim_end(), "+QUEUED").await;
        }
    }
    assert!(!large.answers_ping().await);
    small.exchange("EXEC", "*10").await;
}

#[tokio::test]
async fn other_tasks_run_during_a_pipeline_that_needs_no_replica() {
    let mut peer = start(&Fake::default()).await.connect().await;
    peer.exchange("PING", "+PONG").await;
    let key_locks = Arc::new(AtomicUsize::new(0));
    let counter = key_locks.clone();
    tokio::spawn(async move {
        loop {
            counter.fetch_add(1, Ordering::Relaxed);
            tokio::task::yield_now().await;
        }
    });
    peer.exchange(
        &format!("CLIENT REPLY OFF\r\n{}CLIENT REPLY ON", "COMMAND\r\n".repeat(1000)),
        "+OK",
    )
    .await;
    assert!(key_locks.load(Ordering::Relaxed) >= 50, "{key_locks:?}");
}

#[tokio::test]
async fn a_key_is_watched_once_however_often_it_is_named() {
    let mut peer = start(&Fake::default()).await.connect().await;
    peer.exchange(&format!("WATCH{}", " k".repeat(5000)), "+OK").await;
    peer.exchange(&format!("WATCH k{}", numbered(1023, |number| format!(" {number}"))), "+OK")
        .await;
    peer.exchange(
        "WATCH more",
        "-ERR a connection watches at most 1024 keys of 262144 bytes together",
    )
    .await;
}

#[tokio::test]
async fn a_write_whose_value_does_not_fit_the_reply_changes_nothing() {
    let mut peer = start(&Fake::default()).await.connect().await;
    let set = request(&["SET", "k", &"v".repeat(1 << 20)]);
    let replies = peer
        .replies(&format!("{set}MULTI\r\nGETRANGE k 0 -1\r\nGETDEL k\r\nEXEC\r\nEXISTS k\r\n"))
        .await;
    assert!(replies.ends_with("larger than 2097152 bytes, ask for fewer keys at once\r\n:1\r\n"));
}

#[tokio::test]
async fn a_transaction_with_a_composed_command_fetches_its_keys_at_once() {
    let fake = Fake::default();
    let mut peer = start(&fake).await.connect().await;
    let commands =
        numbered(300, |number| format!("INCR a{number}\r\nCOPY a{number} b{number}\r\n"));
    let replies = peer.replies(&format!("MULTI\r\n{commands}EXEC\r\n")).await;
    assert!(replies.ends_with(&format!("*600\r\n{}", ":1\r\n".repeat(600))));
    assert_eq!(fake.reads().len(), 2, "once, and again after COPY has asked for the time");
}

#[tokio::test]
async fn slow_patterns_stay_out_of_the_log_and_have_a_limit() {
    let fake = Fake::default();
    let mut peer = start(&fake).await.connect().await;
    let pattern = format!("*{}x", "a".repeat(254));
    let set = |number: usize| request(&["SET", &format!("{number}{}", "a".repeat(1_000_000)), "v"]);
    for first in [set(0), String::new()] {
        for walk in ["KEYS", "SCAN 0 MATCH"] {
            let replies =
                peer.replies(&format!("MULTI\r\n{first}{walk} {pattern}\r\nEXEC\r\n")).await;
            assert!(
                replies.contains("the limit is 33554432: run KEYS and SCAN outside"),
                "{replies}"
            );
        }
        peer.replies(&set(0)).await;
    }
    assert_eq!(fake.executed(), 2);
    peer.replies(&numbered(5, set)).await;
    assert!(peer.replies(&format!("KEYS {pattern}\r\n")).await.contains("the limit is 1073741824"));
    peer.exchange("KEYS x*", "*0").await;
}

#[tokio::test]
async fn a_composed_transaction_cannot_hash_a_large_value_without_end() {
    let mut peer = start(&Fake::default()).await.connect().await;
    let (set, edits) =
        (request(&["SET", "k", &"v".repeat(1 << 20)]), "PEXPIRE k 9999\r\n".repeat(600));
    let replies =
        peer.replies(&format!("{set}MULTI\r\nGETRANGE k 0 0\r\n{edits}EXEC\r\nTTL k\r\n")).await;
    assert!(replies.ends_with("nothing was executed\r\n:-1\r\n"));
}

#[tokio::test]
async fn large_replies_to_many_connections_are_not_copied_in_one_go() {
    let fake = Fake::default();
    let server = start(&fake).await;
    let mut peers = Vec::new();
    for _ in 0..8 {
        peers.push(server.connect().await);
        peers
            .last_mut()
            .expect("just added")
            .replies(&request(&["SET", "k", &"v".repeat(300_000)]))
            .await;
    }
    for peer in &mut peers {
        peer.send("GET k\r\n").await;
    }
    while !peers.iter().any(Peer::has_input) {
        tokio::task::yield_now().await;
    }
    assert!(!peers.iter().all(Peer::has_input));
}
