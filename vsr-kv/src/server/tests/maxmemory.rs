//! A port with `maxmemory`.

use super::peer::request;
use super::*;
use fake::{Server, start_within};

const OOM: &str = "-OOM command not allowed when used memory > 'maxmemory'.";

async fn limited(fake: &Fake, bytes: u64) -> Server {
    let bounds = Bounds { maxmemory: Some((bytes, fake.meter.clone())), ..Bounds::default() };
    start_within(fake, Settings::default(), Access::default(), bounds).await
}

#[tokio::test]
async fn a_full_store_refuses_growth_before_the_log_and_serves_the_rest() {
    let fake = Fake::default();
    let mut peer = limited(&fake, 2000).await.connect().await;
    peer.exchange(&format!("MSET a 1 b 2 c 3 d 4 big {}", "v".repeat(3000)), "+OK").await;
    for write in [
        "SET k v",
        "SETNX k v",
        "SETEX k 9 v",
        "GETSET k v",
        "MSET k v",
        "MSETNX k v",
        "APPEND a v",
        "INCR k",
        "CAS a 1 22",
        "COPY a k",
        "SETRANGE a 9 v",
        "RENAME a longer",
        "EVAL \"redis.call('SET','k','v')\" 0",
    ] {
        peer.exchange(write, OOM).await;
    }
    peer.exchange("MULTI\r\nSET k v", &format!("+OK\r\n{OOM}")).await;
    peer.exchange("EXEC", "-EXECABORT Transaction discarded because of previous errors.").await;
    assert_eq!(fake.executed(), 1);
    for (command, reply) in [
        ("GET a", "$1\r\n1"),
        ("EXPIRE a 9", ":1"),
        ("RENAME d e", "+OK"),
        ("MULTI\r\nSTRLEN b\r\nDEL b\r\nEXEC", "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n:1"),
        ("EVAL \"return redis.call('DEL','c')\" 0", ":1"),
        ("CONFIG GET maxmemory", "*2\r\n$9\r\nmaxmemory\r\n$4\r\n2000"),
    ] {
        peer.exchange(command, reply).await;
    }
    let info = peer.replies("INFO memory\r\n").await;
    assert!(
        info.contains(&format!(
            "used_memory_dataset:{}\r\nmaxmemory:2000\r\n",
            fake.meter.used_bytes()
        )),
        "{info}"
    );
    peer.exchange("DEL big\r\nSET k v", ":1\r\n+OK").await;
}

#[tokio::test]
async fn a_full_store_sets_expiries_in_every_form_without_growing() {
    let fake = Fake::default();
    let mut peer = limited(&fake, 100).await.connect().await;
    peer.exchange("MSET a 1 b 2 c 3 d 4", "+OK").await;
    let before = fake.meter.used_bytes();
    for (command, reply) in [
        ("EVAL \"return redis.call('EXPIRE',KEYS[1],500)\" 1 a", ":1"),
        (
            "MULTI\r\nEXPIRE b 500\r\nEVAL \"return 1\" 0\r\nEXEC",
            "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n:1",
        ),
        ("EXPIRE c 500", ":1"),
        ("GETEX d EX 500", "$1\r\n4"),
    ] {
        peer.exchange(command, reply).await;
    }
    assert_eq!(fake.meter.used_bytes(), before);
}

#[tokio::test]
async fn exec_is_refused_if_the_store_filled_up_at_another_port() {
    let fake = Fake::default();
    let (mut peer, mut unlimited) =
        (limited(&fake, 100).await.connect().await, start(&fake).await.connect().await);
    peer.exchange("MULTI\r\nSET k v", "+OK\r\n+QUEUED").await;
    unlimited.exchange("SET a v\r\nSET b v", "+OK\r\n+OK").await;
    peer.exchange("EXEC", &format!("-EXECABORT Transaction discarded because of: {}", &OOM[1..]))
        .await;
}

#[tokio::test]
async fn writes_in_flight_delay_the_next_write_but_do_not_refuse_it() {
    let fake = Fake::default();
    let server = limited(&fake, 100).await;
    let (mut first, mut second) = (server.connect().await, server.connect().await);
    first.send("INCR held\r\n").await;
    fake.wait_until_held().await;
    // The reply to PING is sent only once the connection waits with the write behind it.
    second.exchange("PING\r\nSET k v", "+PONG").await;
    assert_eq!(fake.executed(), 0);
    fake.release().await;
    second.expect("+OK\r\n").await;
}

#[tokio::test]
async fn a_pipeline_exceeds_the_limit_by_one_write_at_most() {
    let fake = Fake::default();
    let mut peer = limited(&fake, 3 << 20).await.connect().await;
    let writes: String =
        (0..20).map(|key| request(&["SETRANGE", &key.to_string(), "1048575", "x"])).collect();
    assert_eq!(peer.replies(&writes).await.matches(OOM).count(), 17);
}
