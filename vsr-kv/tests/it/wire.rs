//! The exact RESP bytes that clients exchange with backup replicas.

use super::{
    dev, patient_dev,
    peer::{Peer, request},
    port, roles,
};

#[tokio::test]
async fn a_pipeline_through_a_backup_is_answered_in_order() {
    let dev = dev().await;
    let (_, backups) = roles(&dev).await;
    let mut peer = Peer::connect(port(&dev, backups[0])).await;
    let (mut requests, mut replies) = (String::new(), String::new());
    for number in 1..=2000 {
        requests += &format!(
            "INCR n\r\nPING\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$4\r\n{number:04}\r\nGET k\r\nNOPE\r\n"
        );
        replies += &format!(":{number}\r\n+PONG\r\n+OK\r\n$4\r\n{number:04}\r\n");
        replies += "-ERR unknown command 'NOPE', with args beginning with: \r\n";
    }
    peer.send(&requests).await;
    assert!(peer.take(replies.len()).await == replies, "the replies are out of order");
    dev.shutdown().await.expect("healthy replicas");
}

#[tokio::test]
async fn a_write_acknowledged_by_one_replica_is_visible_at_another() {
    let dev = dev().await;
    let mut peers = Vec::new();
    for address in dev.addresses() {
        peers.push(Peer::connect(address.port()).await);
    }
    for round in 0..30 {
        let (writer, reader) = (round % 3, (round + 1) % 3);
        assert_eq!(peers[writer].ask(&format!("SET k {round:02}")).await, "+OK");
        assert_eq!(peers[reader].ask("GET k").await, "$2");
        assert_eq!(peers[reader].line().await, format!("{round:02}"));
    }
    dev.shutdown().await.expect("healthy replicas");
}

#[tokio::test]
async fn every_command_reaches_the_store() {
    let dev = dev().await;
    let (_, backups) = roles(&dev).await;
    let mut peer = Peer::connect(port(&dev, backups[1])).await;
    for (request, reply) in [
        ("SET k v NX", "+OK"),
        ("SET k w NX", "$-1"),
        ("SETNX k x", ":0"),
        ("APPEND k 12", ":3"),
        ("STRLEN k", ":3"),
        ("INCR k", "-ERR value is not an integer or out of range"),
        ("TYPE k", "+string"),
        ("TYPE missing", "+none"),
        ("CAS k v12 7", ":1"),
        ("CAS k v12 8", ":0"),
        ("CAS missing a b", "$-1"),
        ("INCR k", ":8"),
        ("DECRBY k 10", ":-2"),
        ("INCRBY k 9223372036854775807", ":9223372036854775805"),
        ("INCRBY k 9", "-ERR increment or decrement would overflow"),
        ("DECR k", ":9223372036854775804"),
        ("MSET a 1 b 2", "+OK"),
        ("EXISTS a b a c", ":3"),
        ("DBSIZE", ":3"),
        ("DEL a", ":1"),
        ("UNLINK a b", ":1"),
        ("FLUSHDB", "+OK"),
        ("DBSIZE", ":0"),
        ("GETDEL k", "$-1"),
        ("EXPIRE k 1", ":0"),
    ] {
        assert_eq!(peer.ask(request).await, reply, "{request}");
    }
    let began = std::time::Instant::now();
    assert_eq!(peer.ask("SET k v EX 100").await, "+OK");
    let left = peer.ask("TTL k").await;
    // Exactly 100, unless the machine stood still. It is rounded, and replicated time may go a little faster.
    let passed = (began.elapsed().as_millis() + 600) / 1000;
    assert!((0..=passed).any(|gone| left == format!(":{}", 100 - gone)), "{left} after {passed} s");
    assert_eq!(peer.ask("PERSIST k").await, ":1");
    assert_eq!(peer.ask("GETSET k w").await, "$1");
    assert_eq!(peer.line().await, "v");
    peer.send("MSET a 1 b 2\r\nMGET a x b\r\nHELLO 3\r\n").await;
    peer.expect("+OK\r\n*3\r\n$1\r\n1\r\n$-1\r\n$1\r\n2\r\n%7\r\n").await;
    dev.shutdown().await.expect("healthy replicas");
}

#[tokio::test]
async fn large_values_pass_and_larger_ones_are_refused() {
    let dev = patient_dev().await;
    let (_, backups) = roles(&dev).await;
    let mut peer = Peer::connect(port(&dev, backups[0])).await;
    let value = "v".repeat(1 << 20);
    peer.send(&request(&["SET", "k", &value])).await;
    assert_eq!(peer.line().await, "+OK");
    let full = "-ERR string exceeds maximum allowed size (proto-max-bulk-len)";
    assert_eq!(peer.ask("APPEND k x").await, full);
    assert!(peer.ask("MGET k k k").await.starts_with("-ERR the reply would be larger than"));
    assert_eq!(peer.ask("STRLEN k").await, format!(":{}", value.len()));
    peer.send("GET k\r\n").await;
    peer.expect(&format!("${}\r\n{value}\r\n", value.len())).await;
    let set = |bytes: usize| request(&["SET", "k", &"w".repeat(bytes)]);
    peer.send(&set((1 << 20) + 1)).await;
    assert_eq!(
        peer.line().await,
        format!("{full}: an argument has 1048577 bytes, and the limit is 1048576")
    );
    assert_eq!(peer.ask("STRLEN k").await, format!(":{}", value.len()));
    dev.shutdown().await.expect("healthy replicas");
}

#[tokio::test]
async fn more_large_values_at_once_than_the_replicas_take_wait_their_turn() {
    let dev = patient_dev().await;
    let mut peers = Vec::new();
    for address in dev.addresses().iter().cycle().take(12) {
        peers.push(Peer::connect(address.port()).await);
    }
    let value = "v".repeat(1 << 20);
    let mut writers = tokio::task::JoinSet::new();
    for (number, mut peer) in peers.into_iter().enumerate() {
        let set = request(&["SET", &format!("{number:02}"), &value]);
        writers.spawn(async move {
            peer.send(&set.repeat(3)).await;
            peer.expect(&"+OK\r\n".repeat(3)).await;
        });
    }
    writers.join_all().await;
    let mut peer = Peer::connect(dev.addresses()[0].port()).await;
    assert_eq!(peer.ask("DBSIZE").await, ":12");
    dev.shutdown().await.expect("healthy replicas");
}

/// Reads and writes in one script: right only if nobody comes between.
const ADD: &str = "\"redis.call('set', KEYS[1], (redis.call('get', KEYS[1]) or 0) + 1)\"";

#[tokio::test]
async fn additions_by_scripts_are_counted_once_at_whatever_replicas() {
    let dev = dev().await;
    let mut workers = tokio::task::JoinSet::new();
    for address in dev.addresses().iter().cycle().take(6) {
        let mut peer = Peer::connect(address.port()).await;
        workers.spawn(async move {
            for _ in 0..20 {
                assert_eq!(peer.ask(&format!("EVAL {ADD} 1 sum")).await, "$-1");
            }
        });
    }
    workers.join_all().await;
    let mut peer = Peer::connect(dev.addresses()[0].port()).await;
    peer.send("GET sum\r\n").await;
    peer.expect("$3\r\n120\r\n").await;
    dev.shutdown().await.expect("healthy replicas");
}
