//! Every command with its most expensive input, alone and in a transaction. A new command fails here until it
//! has a line in [`inputs`].

use super::*;
use crate::command::{Handler, Local, TABLE};
use crate::store::{REPLY_BYTES_MAX, VALUE_BYTES_MAX};
use peer::request;

/// Lower than the default, to keep the test quick. It is still enough for replies that grow with it to exceed
/// their limit.
const ARGUMENTS_MAX: usize = 24_000;

/// `k` is a key with the largest value. In the arguments, `LONG` is the longest argument, `MAX` the largest
/// number, `PATTERN` the slowest pattern, and whatever follows `...` is repeated until the request is full.
fn inputs(command: &str) -> &'static [&'static str] {
    match command {
        "dbsize" | "discard" | "exec" | "flushall" | "flushdb" | "multi" | "randomkey"
        | "readonly" | "readwrite" | "reset" | "role" | "time" | "unwatch" | "vsr.heal"
        | "vsr.members" | "vsr.status" => &[""],
        "decr" | "expiretime" | "get" | "getdel" | "incr" | "persist" | "pexpiretime" | "pttl"
        | "strlen" | "ttl" | "type" => &["k"],
        "echo" | "ping" | "select" | "vsr.crash" | "vsr.join" | "vsr.lead" | "vsr.promote"
        | "vsr.read" | "vsr.remove" | "vsr.restart" => &["LONG"],
        "del" | "exists" | "info" | "mget" | "touch" | "unlink" | "watch" => &["... k"],
        "append" | "getset" | "rename" | "renamenx" | "setnx" => &["k LONG"],
        "decrby" | "incrby" => &["k MAX"],
        "expire" | "expireat" | "pexpire" | "pexpireat" => &["k 1000000 ... XX"],
        "mset" | "msetnx" => &["... k v"],
        "psetex" | "setex" => &["k 1000 LONG"],
        "vsr.add" | "vsr.move" | "vsr.replace" => &["MAX LONG"],
        "auth" => &["default LONG"],
        "cas" => &["k LONG LONG"],
        "client" => &["SETNAME LONG", "SETINFO LIB-NAME LONG", "LIST ID ... 1"],
        "command" => &[
            "",
            "INFO ... auth",
            "DOCS ... vsr.read",
            "GETKEYS MGET ... k",
            "LIST FILTERBY PATTERN PATTERN",
        ],
        "config" => &["GET ... *"],
        "copy" => &["k LONG ... REPLACE"],
        "eval" => &["LONG 0", "return(redis.call('GET','k')) 0"],
        "evalsha" => &["LONG 0 ... k"],
        "getex" => &["k PERSIST"],
        "getrange" => &["k 0 MAX"],
        "hello" => &["2 ... SETNAME name"],
        "keys" => &["PATTERN"],
        "scan" => &["0 COUNT MAX MATCH PATTERN", "0 ... TYPE string"],
        "script" => &["LOAD LONG", "EXISTS ... x"],
        "set" => &["k LONG GET", "k v NX ... GET"],
        "setrange" => &["k MAX x", "k 1048575 x"],
        "vsr.partition" => &["... 0"],
        // It closes the connection, and ignores its arguments.
        "quit" => &[],
        _ => panic!("add the most expensive input of {command}"),
    }
}

fn expand(command: &str, input: &str) -> String {
    let (long, max, pattern) =
        ("1".repeat(VALUE_BYTES_MAX), i64::MAX.to_string(), format!("*{}x", "1".repeat(254)));
    let (once, repeated) = input.split_once("...").unwrap_or((input, ""));
    let mut words = vec![command];
    words.extend(once.split_whitespace().enumerate().map(|(at, word)| match word {
        "LONG" => &long,
        "MAX" => &max,
        // The first one in `COMMAND LIST` is a keyword.
        "PATTERN" if (command, at) != ("command", 2) => &pattern,
        word => word,
    }));
    let repeated: Vec<_> = repeated.split_whitespace().collect();
    while !repeated.is_empty() && words.len() + repeated.len() <= ARGUMENTS_MAX {
        words.extend(&repeated);
    }
    request(&words)
}

#[tokio::test]
async fn no_input_brings_a_reply_above_the_limit() {
    let requests = Limits { arguments_max: ARGUMENTS_MAX, ..Limits::default() };
    let server = start_with(&Fake::default(), Settings { requests, ..Settings::default() }).await;
    let set = request(&["SET", "k", &"1".repeat(VALUE_BYTES_MAX)]);
    for command in TABLE {
        for input in inputs(command.name) {
            let one = expand(command.name, input);
            // A script's reply may be twice as large, and each command has a line of its own.
            let bytes_max = REPLY_BYTES_MAX
                * if matches!(command.run, Handler::Script(_)) { 2 } else { 1 }
                + (64 << 10);
            let many = one.repeat(if one.len() < 100 { 400 } else { 1 });
            // `GETRANGE` makes the connection execute the transaction, instead of the store.
            let mut forms = vec![one];
            if !matches!(command.run, Handler::Transaction(_) | Handler::Local(Local::Reset)) {
                forms.extend(
                    ["", "GETRANGE k 0 0\r\n"]
                        .map(|first| format!("MULTI\r\n{first}{many}EXEC\r\n")),
                );
            }
            for (form, requests) in forms.iter().enumerate() {
                let mut peer = server.connect().await;
                let end = if command.name == "multi" { "DISCARD\r\n" } else { "" };
                let replies = peer.replies(&format!("FLUSHALL\r\n{set}{requests}{end}")).await;
                let name = format!("{} {input}, form {form}", command.name);
                assert!(replies.len() <= bytes_max, "{name}: {} bytes", replies.len());
                assert!(!replies.contains("wrong number of arguments"), "{name}");
            }
        }
    }
}
