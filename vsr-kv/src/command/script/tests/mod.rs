//! Tests Lua scripts, including those that client libraries send. `tests/redis_scripts.py` compares many more
//! with Redis.

mod limits;
mod patterns;

use super::*;
use crate::command::draft::Base;
use crate::resp::Protocol;
use crate::store::{Condition, Expiry, Moment, Operation, Store, When};
use bytes::BytesMut;
use std::time::Duration;

/// No result may depend on the speed of the machine.
const UNTIMED: Budget = Budget { time: Duration::from_secs(3600), ..Budget::FULL };

const NOW: u64 = 1_700_000_000_000;

/// A store with the key `k`, which ends in ten seconds.
fn store() -> Store {
    let mut store = Store::default();
    let (key, value, condition, expiry) =
        ("k".into(), "5".into(), Condition::Always, Expiry::At(When::In(10_000)));
    let moment = Moment { timestamp: NOW * 1_000_000, op: 1 };
    store.apply(moment, &Operation::Set { key, value, condition, get: false, expiry });
    store
}

/// Runs scripts as one transaction does. Returns their replies and the number of writes.
fn run_all(
    budget: Budget,
    texts: &[&str],
    keys: &[&str],
    arguments: &[&str],
) -> Result<(String, usize), String> {
    let words = |words: &[&str]| {
        words.iter().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect::<Vec<_>>()
    };
    let (keys, arguments, base) = (words(keys), words(arguments), Base::Store(store()));
    let mut now = None;
    loop {
        let (mut draft, mut interpreter) = (Draft::new(&base, now), Interpreter::new(budget));
        let mut out = BytesMut::new();
        let result = texts.iter().try_for_each(|text| {
            let script = Script::new(text.as_bytes()).map_err(Stop::Failed)?;
            script.check().map_err(Stop::Failed)?;
            interpreter.run(
                &script,
                (&keys, &arguments),
                &mut draft,
                &mut Writer::new(&mut out, Protocol::Resp2),
            )
        });
        match result {
            Ok(()) => {
                let reply = String::from_utf8_lossy(&out).replace("\r\n", " ");
                return Ok((reply.trim_end().to_owned(), draft.change_count()));
            }
            Err(Stop::Keys(keys)) => panic!("the base has all keys, also {keys:?}"),
            Err(Stop::Time) => now = Some(NOW),
            Err(Stop::Failed(text) | Stop::Refused(text)) => return Err(text.into_owned()),
        }
    }
}

fn run(text: &str, keys: &[&str], arguments: &[&str]) -> Result<(String, usize), String> {
    run_all(UNTIMED, &[text], keys, arguments)
}

fn reply(text: &str, keys: &[&str], arguments: &[&str]) -> String {
    run(text, keys, arguments).unwrap_or_else(|error| panic!("{text}: {error}")).0
}

#[test]
fn locks_counters_and_limiters() {
    let delete = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";
    assert_eq!(run(delete, &["k"], &["5"]), Ok((":1".into(), 1)));
    assert_eq!(run(delete, &["k"], &["6"]), Ok((":0".into(), 0)));
    let extend = "
        local token = redis.call('get', KEYS[1])
        if not token or token ~= ARGV[1] then return 0 end
        local left = redis.call('pttl', KEYS[1])
        if left < 0 then return 0 end
        redis.call('pexpire', KEYS[1], ARGV[2] + left)
        return redis.call('pttl', KEYS[1])";
    assert_eq!(run(extend, &["k"], &["5", "500"]), Ok((":10500".into(), 1)));
    let count = "
        local count = redis.call('INCRBY', KEYS[1], ARGV[1]) -- a window begins with the first
        if count == tonumber(ARGV[1]) then redis.call('PEXPIRE', KEYS[1], ARGV[2]) end
        return {count, redis.call('PTTL', KEYS[1])}";
    assert_eq!(run(count, &["new"], &["1", "60000"]), Ok(("*2 :1 :60000".into(), 2)));
    assert_eq!(run(count, &["k"], &["1", "60000"]), Ok(("*2 :6 :10000".into(), 1)));
    let all = "
        for _, key in ipairs(KEYS) do if redis.call('exists', key) == 1 then return 0 end end
        for _, key in ipairs(KEYS) do redis.call('set', key, ARGV[1], 'PX', ARGV[2]) end
        return #KEYS";
    assert_eq!(run(all, &["a", "b"], &["t", "100"]), Ok((":2".into(), 2)));
    assert_eq!(run(all, &["a", "k"], &["t", "100"]), Ok((":0".into(), 0)));
}

#[test]
fn values_and_errors_become_replies() {
    for (text, expected) in [
        ("return {1, 2.9, 'x', false, true, {3}, nil, 4}", "*6 :1 :2 $1 x $-1 :1 *1 :3"),
        ("return 2^3^2 - -2^2 + 7 % 3 + -7 % 3 * 10", ":537"),
        ("return 'a' .. 1 .. 0.5 .. 1/3 .. 1e15 .. 1e14", "$31 a10.50.333333333333331e+151e+14"),
        ("return not nil == true and 1 < 2 and 'yes' or 'no'", "$3 yes"),
        ("return '10' + 5", ":15"),
        ("return '10' == 10", "$-1"),
        ("local t = {} t[1] = 5 t.x = 7 t[#t + 1] = 6 return {#t, t.x, t[3]}", "*2 :2 :7"),
        ("local s = '' for i = 5, 1, -2 do s = s .. i end return s", "$3 531"),
        ("local function add(a, b) return a + b end return add(add(1, 2), 3)", ":6"),
        ("local call = redis.call call('set', 'a', 1.5) return call('get', 'a')", "$3 1.5"),
        ("return redis.call('mget', unpack({'k', 'a'}))", "*2 $1 5 $-1"),
        (
            "return redis.pcall('incrby', 'k', 'x').err",
            "$43 ERR value is not an integer or out of range",
        ),
        ("return redis.call('incrby', 'k', 'x')", "-ERR value is not an integer or out of range"),
        ("return redis.call('type', 'k').ok", "$6 string"),
        ("return redis.call('time')", "*2 $10 1700000000 $1 0"),
        ("return nil + 1", "-ERR attempt to perform arithmetic on a nil value"),
        ("return '1' < 2", "-ERR attempt to compare string with number"),
        ("--[[ two\nlines ]] return [[x]] -- end", "$1 x"),
        ("return string.sub('hello', 2, -2) .. string.upper('x')", "$4 ellX"),
        (
            "local s = '' for k in pairs({9, c = 1, a = 1, d = 1, b = 1}) do s = s .. k end return s",
            "$5 1abcd",
        ),
        (
            "return {tostring({}), tostring(0/0), tostring('table: 0x1')}",
            "*3 $5 table $3 nan $10 table: 0x1",
        ),
        ("ARGV = {7} return ARGV", "*1 :7"),
        ("error('boom')", "-ERR boom"),
        ("error({err = 'MINE boom'})", "-MINE boom"),
        ("error({})", "-ERR unknown error"),
        ("return redis.error_reply('boom')", "-boom"),
        (
            "redis.call('mset', 'a', 0.1, 'b', 2^53, 'c', -0) return redis.call('mget', 'a', 'b', 'c')",
            "*3 $19 0.10000000000000001 $16 9007199254740992 $1 0",
        ),
    ] {
        assert_eq!(reply(text, &[], &[]), expected, "{text}");
    }
}

#[test]
fn a_syntax_error_names_its_line() {
    for (text, line, what) in [
        ("return 1\nreturn 2", 2, "'<eof>' expected near 'return'"),
        ("return 'x", 1, "unfinished string near '<eof>'"),
    ] {
        let error = run(text, &[], &[]).expect_err(text);
        assert!(
            error.starts_with(&format!("ERR Error compiling script: line {line}: {what}. ")),
            "{text}: {error}"
        );
    }
}

#[test]
fn a_script_that_needs_a_missing_feature_writes_nothing() {
    for (text, what) in [
        ("return cjson.encode({})", "nonexistent global variable 'cjson'"),
        ("x = 1", "Attempt to modify a readonly table"),
        ("return redis.call('LPUSH', 'a', 1)", "LPUSH"),
        ("return redis.call('ping')", "not allowed from script"),
    ] {
        assert!(reply(text, &[], &[]).contains(what), "{text}: {}", reply(text, &[], &[]));
        let error = run(&format!("redis.call('set', 'a', 1) {text}"), &[], &[]).expect_err(text);
        assert!(
            error.contains(what) && error.ends_with("; nothing was executed"),
            "{text}: {error}"
        );
    }
    assert!(run("return redis.call('flushall')", &[], &[]).is_err());
    // The script has handled the first error, and the second is an ordinary one.
    let handled = "pcall(redis.call, 'lpush', 'a', 1) redis.call('set', 'a', 1) error('boom')";
    assert_eq!(run(handled, &[], &[]), Ok(("-ERR boom".into(), 1)));
}

#[test]
fn no_script_takes_long_or_much() {
    for text in [
        "for i = 1, 1e18 do end",
        "local s = 'x' for i = 1, 64 do s = s .. s end",
        "local t = {} for i = 1, 99 do t[i] = t end return t",
        "for i = 1, 9 do redis.call('set', i, string.sub(ARGV[1], 1, -1)) end",
    ] {
        let error = run(text, &[], &[&"x".repeat(1 << 20)]).expect_err(text);
        assert!(error.ends_with("nothing was executed"), "{text}: {error}");
    }
    // Nor does reading one: whatever lies within itself is counted.
    for text in [
        "(".repeat(9000),
        "return ".to_owned() + &"1^".repeat(8000) + "1",
        "if 1 then ".repeat(1000),
        "return ".to_owned() + &"{".repeat(9000),
    ] {
        assert!(run(&text, &[], &[]).is_err());
    }
}
