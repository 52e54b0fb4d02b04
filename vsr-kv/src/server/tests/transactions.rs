//! MULTI, EXEC and WATCH over a connection.

use super::*;

#[tokio::test]
async fn a_transaction_with_store_and_connection_commands_is_one_operation() {
    let fake = Fake::default();
    let mut peer = start(&fake).await.connect().await;
    peer.send("MULTI\r\nSET k v\r\nPING\r\nGET k\r\nINCR k\r\nECHO hi\r\nINCR n\r\nEXEC\r\n").await;
    peer.expect(&format!("+OK\r\n{}", "+QUEUED\r\n".repeat(6))).await;
    peer.expect(
        "*6\r\n+OK\r\n+PONG\r\n$1\r\nv\r\n-ERR value is not an integer or out of range\r\n$2\r\nhi\r\n:1\r\n",
    )
    .await;
    assert_eq!((fake.executed(), fake.reads()), (1, vec![]));
    peer.send("MULTI\r\nEXEC\r\nMULTI\r\nPING\r\nEXEC\r\n").await;
    peer.expect("+OK\r\n*0\r\n+OK\r\n+QUEUED\r\n*1\r\n+PONG\r\n").await;
}

#[tokio::test]
async fn refusals_have_the_words_of_redis() {
    let fake = Fake::default();
    let mut peer = start(&fake).await.connect().await;
    peer.exchange("EXEC", "-ERR EXEC without MULTI").await;
    peer.exchange("DISCARD", "-ERR DISCARD without MULTI").await;
    peer.exchange("MULTI", "+OK").await;
    peer.exchange("MULTI", "-ERR MULTI calls can not be nested").await;
    peer.exchange("WATCH k", "-ERR WATCH inside MULTI is not allowed").await;
    peer.exchange("INCR n", "+QUEUED").await;
    peer.exchange("EXEC", "*1\r\n:1").await;
    let abort = "-EXECABORT Transaction discarded because of previous errors.";
    for refused in
        ["NOPE", "GET", "CLIENT NOPE", "CLIENT ID x", "UNWATCH x", "DISCARD x", "VSR.HEAL"]
    {
        peer.exchange("MULTI", "+OK").await;
        peer.exchange("INCR n", "+QUEUED").await;
        peer.send(&format!("{refused}\r\n")).await;
        peer.expect("-ERR ").await;
        peer.skip_to("\r\n").await;
        peer.exchange("INCR n", "+QUEUED").await;
        peer.exchange("EXEC", abort).await;
        peer.exchange("EXEC", "-ERR EXEC without MULTI").await;
    }
    // Such an EXEC ends the transaction.
    peer.exchange("MULTI", "+OK").await;
    peer.exchange("INCR n", "+QUEUED").await;
    let why = "Transaction discarded because of: wrong number of arguments for 'exec' command";
    peer.exchange("EXEC x", &format!("-EXECABORT {why}")).await;
    peer.exchange("EXEC", "-ERR EXEC without MULTI").await;
    peer.exchange("MULTI", "+OK").await;
    peer.exchange("INCR n", "+QUEUED").await;
    peer.exchange("DISCARD", "+OK").await;
    peer.send("MULTI\r\nINCR n\r\nRESET\r\nEXEC\r\n").await;
    peer.expect("+OK\r\n+QUEUED\r\n+RESET\r\n-ERR EXEC without MULTI\r\n").await;
    peer.exchange("GET n", "$1\r\n1").await;
    peer.send("MULTI\r\nINCR n\r\nQUIT\r\n").await;
    peer.expect("+OK\r\n+QUEUED\r\n+OK\r\n").await;
    peer.expect_end().await;
    assert_eq!(fake.executed(), 1);
}

#[tokio::test]
async fn a_watched_key_that_changed_aborts_the_transaction() {
    let fake = Fake::default();
    let server = start(&fake).await;
    let (mut peer, mut other) = (server.connect().await, server.connect().await);
    for (reset, null) in [("RESET", "*-1"), ("HELLO 3", "_")] {
        peer.send(&format!("{reset}\r\nECHO end\r\n")).await;
        peer.skip_to("end\r\n").await;
        peer.exchange("WATCH k k other", "+OK").await;
        other.exchange("SET k v", "+OK").await;
        peer.send("MULTI\r\nINCR n\r\nEXEC\r\n").await;
        peer.expect(&format!("+OK\r\n+QUEUED\r\n{null}\r\n")).await;
        // It watches no more.
        other.exchange("SET k v", "+OK").await;
        peer.send("MULTI\r\nDEL n\r\nEXEC\r\n").await;
        peer.expect("+OK\r\n+QUEUED\r\n*1\r\n:0\r\n").await;
    }
    for forgets in ["UNWATCH", "MULTI\r\nDISCARD"] {
        peer.exchange("WATCH k", "+OK").await;
        other.exchange("SET k v", "+OK").await;
        peer.send(&format!("{forgets}\r\nMULTI\r\nINCR n\r\nEXEC\r\n")).await;
        peer.skip_to("+QUEUED\r\n").await;
        peer.expect("*1\r\n:").await;
        peer.skip_to("\r\n").await;
    }
}

#[tokio::test]
async fn watch_waits_for_earlier_writes_of_its_connection_and_detects_later_ones() {
    let fake = Fake::default();
    let mut peer = start(&fake).await.connect().await;
    // All in one piece.
    peer.send("SET k v\r\nWATCH k\r\nGET k\r\nMULTI\r\nAPPEND k w\r\nEXEC\r\n").await;
    peer.expect("+OK\r\n+OK\r\n$1\r\nv\r\n+OK\r\n+QUEUED\r\n*1\r\n:2\r\n").await;
    peer.send("INCR held\r\nWATCH k\r\n").await;
    fake.wait_until_held().await;
    let before = fake.reads().len();
    fake.release().await;
    peer.expect("$-1\r\n+OK\r\n").await;
    assert_eq!(fake.reads().len(), before + 1, "it waits for the commands in flight");
    peer.send("WATCH k\r\nSET k x\r\nMULTI\r\nAPPEND k w\r\nEXEC\r\n").await;
    peer.expect("+OK\r\n+OK\r\n+OK\r\n+QUEUED\r\n*-1\r\n").await;
}

#[tokio::test]
async fn queued_commands_and_watched_keys_are_bounded() {
    let fake = Fake::default();
    let mut peer = start(&fake).await.connect().await;
    let value = "v".repeat(1 << 20);
    let set = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{value}\r\n", value.len());
    peer.send(&format!("MULTI\r\n{}", set.repeat(3))).await;
    peer.expect("+OK\r\n+QUEUED\r\n+QUEUED\r\n-ERR the transaction is too large").await;
    peer.skip_to("\r\n").await;
    peer.exchange("EXEC", "-EXECABORT Transaction discarded because of previous errors.").await;
    peer.send(&format!("MULTI\r\n{}EXEC\r\n", "KEYS *\r\n".repeat(49))).await;
    peer.expect(&format!("+OK\r\n{}-ERR the transaction is too large", "+QUEUED\r\n".repeat(48)))
        .await;
    peer.skip_to("\r\n").await;
    peer.skip_to("\r\n").await;
    let keys: String = (0..1025).map(|number| format!(" k{number}")).collect();
    peer.send(&format!("WATCH{keys}\r\n")).await;
    peer.expect("-ERR a connection watches at most 1024 keys").await;
    peer.skip_to("\r\n").await;
    // What was not watched does not guard: so nothing is done.
    let abort = "-EXECABORT Transaction discarded because of previous errors.\r\n";
    peer.send("MULTI\r\nINCR n\r\nEXEC\r\nEXISTS n\r\n").await;
    peer.expect(&format!("+OK\r\n+QUEUED\r\n{abort}:0\r\n")).await;
    // As many as a pipeline of a client library has.
    peer.send(&format!("MULTI\r\n{}EXEC\r\n", "INCR n\r\n".repeat(20_000))).await;
    peer.expect(&format!("+OK\r\n{}*20000\r\n:1\r\n", "+QUEUED\r\n".repeat(20_000))).await;
    peer.skip_to(":20000\r\n").await;
}

#[tokio::test]
async fn a_failed_watch_aborts_the_transaction_unless_unwatch_or_reset_follows() {
    let mut fake = Fake::default();
    fake.refuses_looks = true;
    let mut peer = start(&fake).await.connect().await;
    let abort = "-EXECABORT Transaction discarded because of previous errors.\r\n";
    for (forgets, outcome) in
        [("PING", abort), ("UNWATCH", "*1\r\n:1\r\n"), ("RESET", "*1\r\n:2\r\n")]
    {
        peer.send(&format!("WATCH k\r\n{forgets}\r\nMULTI\r\nINCR n\r\nEXEC\r\n")).await;
        peer.expect("-CLUSTERDOWN ").await;
        peer.skip_to("+QUEUED\r\n").await;
        peer.expect(outcome).await;
    }
}

#[tokio::test]
async fn a_command_that_fails_spoils_no_other() {
    let mut peer = start(&Fake::default()).await.connect().await;
    let (integer, time) =
        ("value is not an integer or out of range", "invalid expire time in 'set' command");
    for (failing, reply) in [
        ("INCRBY n x", format!("-ERR {integer}")),
        ("SET k v EX 0", format!("-ERR {time}")),
        ("SET k v BLA", "-ERR syntax error".to_owned()),
        ("PING a b", "-ERR wrong number of arguments for 'ping' command".to_owned()),
        ("SELECT 5", "-ERR DB index is out of range".to_owned()),
    ] {
        peer.send(&format!("MULTI\r\n{failing}\r\nSET b 1\r\nEXEC\r\nDEL b\r\n")).await;
        peer.expect(&format!("+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n{reply}\r\n+OK\r\n:1\r\n")).await;
    }
}

#[tokio::test]
async fn queued_connection_commands_take_effect_in_order_during_exec() {
    let fake = Fake::default();
    let server = start(&fake).await;
    let (mut peer, mut other) = (server.connect().await, server.connect().await);
    // UNWATCH, too: else the change would be overwritten.
    peer.exchange("WATCH k", "+OK").await;
    other.exchange("SET k theirs", "+OK").await;
    peer.send("MULTI\r\nUNWATCH\r\nSET k mine\r\nEXEC\r\nGET k\r\n").await;
    peer.expect("+OK\r\n+QUEUED\r\n+QUEUED\r\n*-1\r\n$6\r\ntheirs\r\n").await;
    peer.send("MULTI\r\nUNWATCH\r\nCLIENT GETNAME\r\nHELLO 3\r\nGET missing\r\nEXEC\r\n").await;
    peer.expect(&format!("+OK\r\n{}*4\r\n+OK\r\n$-1\r\n%7\r\n", "+QUEUED\r\n".repeat(4))).await;
    peer.skip_to("*0\r\n").await;
    peer.expect("_\r\n").await;
}
