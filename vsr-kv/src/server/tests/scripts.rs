//! Scripts and composed commands over a connection.

use super::*;

const RELEASE: &str = "\"if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end\"";

#[tokio::test]
async fn a_script_releases_a_lock_only_for_its_holder() {
    let fake = Fake::default();
    let mut peer = start(&fake).await.connect().await;
    peer.exchange("SET lock token NX PX 60000", "+OK").await;
    peer.exchange(&format!("EVAL {RELEASE} 1 lock other"), ":0").await;
    peer.exchange("EXISTS lock", ":1").await;
    let before = fake.executed();
    peer.exchange(&format!("EVAL {RELEASE} 1 lock token"), ":1").await;
    assert_eq!(fake.executed(), before + 1, "one operation of the log");
    peer.exchange("EXISTS lock", ":0").await;
}

#[tokio::test]
async fn scripts_are_known_by_their_digest_once_they_were_sent() {
    let mut peer = start(&Fake::default()).await.connect().await;
    // As of Redis.
    let digest = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    let unknown = "-NOSCRIPT No matching script. Please use EVAL.";
    peer.exchange(&format!("EVALSHA {digest} 0"), unknown).await;
    peer.exchange("SCRIPT LOAD \"return 1\"", &format!("$40\r\n{digest}")).await;
    peer.exchange(&format!("EVALSHA {} 0", digest.to_uppercase()), ":1").await;
    peer.exchange(&format!("SCRIPT EXISTS {digest} x"), "*2\r\n:1\r\n:0").await;
    peer.exchange("SCRIPT FLUSH", "+OK").await;
    peer.exchange(&format!("EVALSHA {digest} 0"), unknown).await;
    peer.exchange("EVAL \"return 1\" 0", ":1").await;
    peer.exchange(&format!("EVALSHA {digest} 0"), ":1").await;
    for (request, reply) in [
        ("EVAL \"return 1\" x", "-ERR value is not an integer or out of range"),
        ("EVAL \"return 1\" -1", "-ERR Number of keys can't be negative"),
        ("EVAL \"return 1\" 2 a", "-ERR Number of keys can't be greater than number of args"),
        ("SCRIPT NOPE", "-ERR unknown subcommand 'NOPE'. Try SCRIPT HELP."),
    ] {
        peer.exchange(request, reply).await;
    }
}

#[tokio::test]
async fn a_script_that_cannot_run_here_is_refused_before_it_does_anything() {
    let mut peer = start(&Fake::default()).await.connect().await;
    for request in ["EVAL \"return (\" 0", "SCRIPT LOAD \"return (\""] {
        let error = "-ERR Error compiling script: line 1: unexpected symbol near '<eof>'. ";
        peer.send(&format!("{request}\r\nMULTI\r\n{request}\r\nEXEC\r\n")).await;
        for before in ["", "+OK\r\n+QUEUED\r\n*1\r\n"] {
            peer.expect(&format!("{before}{error}")).await;
            peer.skip_to("\r\n").await;
        }
    }
    for rest in ["redis.call('zadd', 'z', 1, 'a')", "string.rep('x', 2^30)"] {
        peer.send(&format!("EVAL \"redis.call('set', 'k', 1) {rest}\" 0\r\n")).await;
        peer.expect("-ERR ").await;
        peer.skip_to("; nothing was executed\r\n").await;
    }
    peer.exchange("EXISTS k", ":0").await;
    // What fails on its way leaves what it did before, as in Redis.
    peer.exchange(
        "EVAL \"redis.call('set', 'k', 'v') redis.call('incr', 'k') redis.call('set', 'k', 'w')\" 0",
        "-ERR value is not an integer or out of range",
    )
    .await;
    peer.exchange("GET k", "$1\r\nv").await;
}

#[tokio::test]
async fn scripts_in_a_transaction_see_it_and_what_is_watched_counts() {
    let fake = Fake::default();
    let server = start(&fake).await;
    let (mut peer, mut other) = (server.connect().await, server.connect().await);
    let add = "EVAL \"return redis.call('incrby', KEYS[1], ARGV[1])\" 1 n 5";
    peer.send(&format!("MULTI\r\nINCR n\r\n{add}\r\nPING\r\nRENAME n m\r\nGET m\r\nEXEC\r\n"))
        .await;
    peer.expect(&format!(
        "+OK\r\n{}*5\r\n:1\r\n:6\r\n+PONG\r\n+OK\r\n$1\r\n6\r\n",
        "+QUEUED\r\n".repeat(5)
    ))
    .await;
    peer.exchange("WATCH m", "+OK").await;
    other.exchange("SET m 1", "+OK").await;
    peer.send(&format!("MULTI\r\n{add}\r\nEXEC\r\nEXISTS n\r\n")).await;
    peer.expect("+OK\r\n+QUEUED\r\n*-1\r\n:0\r\n").await;
}

#[tokio::test]
async fn commands_of_several_operations_answer_as_in_redis() {
    let mut peer = start(&Fake::default()).await.connect().await;
    for (request, reply) in [
        ("MSETNX a 1 b 2", ":1"),
        ("MSETNX b 3 c 4", ":0"),
        ("MSETNX a 1 b", "-ERR wrong number of arguments for 'msetnx' command"),
        ("RENAME a c", "+OK"),
        ("RENAME a c", "-ERR no such key"),
        ("RENAMENX b c", ":0"),
        ("RENAMENX b d", ":1"),
        ("EXPIRE c 100", ":1"),
        ("COPY c d", ":0"),
        ("COPY c d REPLACE", ":1"),
        ("COPY c c", "-ERR source and destination objects are the same"),
        ("COPY x y", ":0"),
        ("TTL d", ":100"),
        ("SET k abcdef", "+OK"),
        ("GETRANGE k 1 -2", "$4\r\nbcde"),
        ("GETRANGE k 0 -100", "$1\r\na"),
        ("GETRANGE k -2 100", "$2\r\nef"),
        ("GETRANGE k 4 2", "$0\r\n"),
        ("GETRANGE missing 0 -1", "$0\r\n"),
        ("SETRANGE k 7 x", ":8"),
        ("SETRANGE k 0 \"\"", ":8"),
        ("SETRANGE k -1 x", "-ERR offset is out of range"),
        ("GET k", "$8\r\nabcdef\0x"),
        ("TOUCH k missing", ":1"),
    ] {
        peer.exchange(request, reply).await;
    }
}

#[tokio::test]
async fn the_number_of_reads_does_not_grow_with_the_keys_of_a_script() {
    let fake = Fake::default();
    let mut peer = start(&fake).await.connect().await;
    let keys: String = (1..=210).map(|number| format!(" {number}")).collect();
    let declared = "\"for i = 1, #KEYS do redis.call('incr', KEYS[i]) end return 1\"";
    peer.exchange(&format!("EVAL {declared} 210{keys}"), ":1").await;
    assert_eq!((fake.reads().len(), fake.executed()), (1, 1));
    let computed =
        "\"local sum = 0 for i = 1, 210 do sum = sum + redis.call('incr', i) end return sum\"";
    peer.exchange(&format!("EVAL {computed} 0"), ":420").await;
    assert_eq!((fake.reads().len(), fake.executed()), (1 + 4, 2));
    peer.exchange("GET 210", "$1\r\n2").await;
}

#[tokio::test]
async fn the_reruns_of_a_script_share_its_limits() {
    let mut peer = start(&Fake::default()).await.connect().await;
    // This is charged as 750 000 instructions, and takes no time. Each unexpected key causes a rerun.
    let costly = "table.insert({}, 6e6, 1)";
    peer.exchange(&format!("EVAL \"{costly} return redis.call('exists', 'a', 'b')\" 0"), ":0")
        .await;
    peer.exchange(
        &format!("EVAL \"{costly} redis.call('get', 'a') redis.call('get', 'b')\" 0"),
        "-ERR the script exceeds the limit of 2000000 instructions; nothing was executed",
    )
    .await;
}

#[tokio::test]
async fn the_oldest_script_is_evicted() {
    let scripts = Scripts::default();
    let load = |number| scripts.load(&format!("return {number}").into()).expect("a short script").0;
    let digests: Vec<String> = (0..257).map(load).collect();
    assert!(scripts.find(digests[0].as_bytes()).is_none());
    assert!(digests[1..].iter().all(|digest| scripts.find(digest.as_bytes()).is_some()));
}

#[tokio::test(start_paused = true)]
async fn a_stuck_script_blocks_neither_the_runtime_nor_its_client_and_keeps_its_thread() {
    let scripts = Scripts::default();
    let (release, released) = std::sync::mpsc::channel::<()>();
    let stuck = scripts.thread().await.expect("free").run(move || released.recv());
    let (result, ()) = tokio::join!(stuck, tokio::time::advance(Duration::from_secs(1)));
    let error = result.expect_err("a timeout");
    assert_eq!(
        error,
        "ERR the script exceeds the limit of 900 ms for one run; nothing was executed"
    );
    let _second = scripts.thread().await.expect("there are two threads");
    let (third, ()) = tokio::join!(scripts.thread(), tokio::time::advance(Duration::from_secs(11)));
    let error = third.err().expect("no third thread");
    assert_eq!(error, "TRYAGAIN all 2 script threads were busy for 10 s; nothing was executed");
    drop(release);
    assert!(scripts.thread().await.is_ok());
}

#[tokio::test]
async fn conflicts_end_with_tryagain() {
    let fake = Fake::default();
    let mut peer = start(&fake).await.connect().await;
    let error = "-TRYAGAIN other clients changed the keys during each of 200 attempts; nothing was executed";
    peer.exchange("SETRANGE contended 0 x", error).await;
    assert_eq!(fake.reads().len(), 200);
    peer.exchange(
        "EVAL \"table.insert({}, 6e6, 1) redis.call('incr', KEYS[1])\" 1 contended",
        "-TRYAGAIN other clients changed the keys, and with its reruns the script exceeds the limit of 2000000 \
         instructions; nothing was executed",
    )
    .await;
    assert_eq!(fake.reads().len(), 200 + 3);
}
