//! Buffering and limits for clients that write a whole pipeline before they read.

use super::*;

fn set(value: &str) -> String {
    format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{value}\r\n", value.len())
}

#[tokio::test]
async fn a_client_that_reads_only_after_sending_its_pipeline_receives_all_replies() {
    let fake = Fake::default();
    // Less than one reply: all that the sockets do not take is kept beyond it.
    let settings = Settings { pending_bytes_max: 512 << 10, ..Settings::default() };
    let mut peer = start_with(&fake, settings).await.connect().await;
    let (value, gets) = ("v".repeat(1 << 20), 24);
    peer.send(&format!("{}{}INCR n\r\n", set(&value), "GET k\r\n".repeat(gets))).await;
    // The last request is executed, although the client has read no reply.
    fake.wait_until_executed(2).await;
    peer.expect("+OK\r\n").await;
    let reply = format!("${}\r\n{value}\r\n", value.len());
    for _ in 0..gets {
        peer.expect(&reply).await;
    }
    peer.expect(":1\r\n").await;
}

#[tokio::test(start_paused = true)]
async fn a_client_that_never_reads_is_disconnected_at_the_limit_and_others_are_served() {
    let fake = Fake::default();
    let settings = Settings { pending_bytes_max: 64 << 10, ..Settings::default() };
    let server = start_with(&fake, settings).await;
    let mut peer = server.connect().await;
    peer.send(&set(&"v".repeat(1 << 20))).await;
    // It waits for the server to read on, and the server for it to take something.
    peer.send_until_closed(&"GET k\r\n".repeat(10_000)).await;
    server.connect().await.exchange("STRLEN k", ":1048576").await;
}

#[tokio::test]
async fn a_request_above_the_limits_is_answered_with_the_limit_and_the_next_one_is_served() {
    let requests = Limits { arguments_max: 80_000, ..Limits::default() };
    let settings = Settings { requests, ..Settings::default() };
    let mut peer = start_with(&Fake::default(), settings).await.connect().await;
    let long = "v".repeat(20_000_000);
    peer.send(&set(&long)).await;
    peer.expect("-ERR string exceeds maximum allowed size (proto-max-bulk-len): an argument has 20000000 bytes, and the limit is 1048576\r\n").await;
    let words = 80_001;
    peer.send(&format!("*{words}\r\n{}", "$1\r\nx\r\n".repeat(words))).await;
    peer.expect(
        "-ERR the request has 80001 arguments, and the limit is 80000: send smaller requests\r\n",
    )
    .await;
    peer.send(&format!("MULTI\r\n{}EXEC\r\n", set(&long))).await;
    peer.expect("+OK\r\n-ERR string exceeds").await;
    peer.skip_to("\r\n").await;
    peer.expect("-EXECABORT Transaction discarded because of previous errors.\r\n").await;
    let keys: String = (0..70_000).map(|number| format!("$5\r\n{number:05}\r\n")).collect();
    peer.send(&format!("*70001\r\n$3\r\nDEL\r\n{keys}")).await;
    peer.expect(":0\r\n").await;
}
