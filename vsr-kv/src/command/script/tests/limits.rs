//! The sandbox: what a script cannot reach, and the limits that it cannot escape.

use super::*;

/// Smaller than the real budget, so that endless loops end quickly.
const SMALL: Budget = Budget { instructions: 50_000, ..UNTIMED };

#[track_caller]
fn assert_exceeds(budget: Budget, text: &str, limit: &str) {
    let error = run_all(budget, &[text], &[], &[]).expect_err(text);
    assert!(error.contains(limit) && error.ends_with("; nothing was executed"), "{text}: {error}");
}

#[test]
fn nothing_outside_the_sandbox_is_reachable() {
    let names = "io os debug package require module dofile loadfile load loadstring print coroutine newproxy \
                 getfenv setfenv collectgarbage gcinfo";
    for name in names.split_whitespace() {
        let expected =
            format!("-ERR Script attempted to access nonexistent global variable '{name}'");
        assert_eq!(reply(&format!("return {name}"), &[], &[]), expected);
    }
    for function in ["string.dump", "('').dump", "('').gfind", "table.foreach", "table.foreachi"] {
        assert_eq!(reply(&format!("return type({function})"), &[], &[]), "$3 nil", "{function}");
    }
}

#[test]
fn bytecode_is_refused() {
    let bytecode = Lua::new().load("return 1").into_function().expect("valid").dump(false);
    let script = Script::new(&bytecode).expect("short");
    assert!(script.check().expect_err("bytecode").contains("binary chunk"));
}

#[test]
fn a_script_cannot_change_what_the_next_one_sees() {
    let observe = "return {pcall(function() return x end) or #ARGV, string.x or table.x or redis.x or ('').x or \
                   string[1] or getmetatable('').x or 'clean', ('a'):upper()}";
    for change in [
        "x = 1",
        "_G.x = 1",
        "rawset(_G, 'x', 1)",
        "ARGV[1] = 1",
        "ARGV = {1}",
        "string.x = 1",
        "string.upper = nil",
        "rawset(redis, 'x', 1)",
        "table.insert(string, 1)",
        "setmetatable(table, {__index = {x = 1}})",
        "getmetatable(table).__index.x = 1",
        "getmetatable('').x = 1",
        "getmetatable('').__index.x = 1",
        "rawset(getmetatable('').__index, 'x', 1)",
    ] {
        let change = format!("pcall(function() {change} end)");
        let replies = run_all(UNTIMED, &[&change, observe], &[], &[]);
        assert_eq!(replies, Ok(("$-1 *3 :0 $5 clean $1 A".into(), 0)), "{change}");
    }
}

#[test]
fn no_limit_can_be_caught() {
    for (action, limit) in [
        ("while true do end", "instructions"),
        ("local s = 'x' while true do s = s .. s end", "bytes of memory"),
        ("string.rep('x', 2^31)", "bytes of memory"),
        ("redis.pcall('get', unpack({s, s, s, s, s, s, s, s, s}))", "arguments of a command"),
        ("for i = 1, 9 do redis.pcall('set', i, s) end", "writes exceed the limit"),
    ] {
        for catcher in [
            "pcall(f) return 1",
            "return pcall(pcall, f)",
            "while true do pcall(f) end",
            "return xpcall(f, function() return 1 end)",
            "xpcall(f, function() while true do end end)",
            "return xpcall(error, f)",
            "pcall(table.sort, {1, 2}, f)",
            "pcall(string.gsub, 'a', 'a', f)",
            "pcall(tostring, setmetatable({}, {__tostring = f}))",
        ] {
            let megabyte = "local s = 'x' for i = 1, 20 do s = s .. s end";
            assert_exceeds(
                SMALL,
                &format!("{megabyte} local function f() {action} end {catcher}"),
                limit,
            );
        }
    }
}

#[test]
fn work_inside_library_functions_is_charged() {
    let powers: String = (0..30).map(|exponent| format!("[2^{exponent}] = 1, ")).collect();
    let sparse = format!("local t = {{{powers}}} assert(#t == 2^29)");
    let digits = "local s, t = ('0'):rep(2^16), {} for i = 1, 1000 do t[i] = s end";
    for text in [
        "('a'):rep(40):find(('a*'):rep(40) .. 'b')",
        "('a'):rep(40):match(('a?'):rep(40) .. ('a'):rep(40))",
        "for _ in ('a'):rep(40):gmatch(('.-'):rep(40) .. 'b') do end",
        "('a'):rep(40):gsub(('(.*)'):rep(30) .. 'b', '')",
        "('('):rep(1e5):find('%b()')",
        "('a'):rep(1e5):find('[' .. ('b'):rep(1e5) .. ']')",
        "('a'):rep(1e5):find('(a*)%1b')",
        "table.insert({}, -2^31 + 1, 1)",
        "table.insert({}, 2^31 + 1, 1)",
        &format!("{sparse} table.insert(t, 1, 1)"),
        &format!("{sparse} table.remove(t, 1)"),
        &format!("{sparse} table.sort(t, rawequal)"),
        &format!("{digits} for i = 1, 100 do tonumber(s) end"),
        &format!("{digits} math.max(unpack(t))"),
        &format!("{digits} math.min(unpack(t))"),
        &format!("{digits} string.char(unpack(t))"),
        &format!("{digits} string.format(('%d'):rep(1000), unpack(t))"),
        "local s = 'x' for i = 1, 23 do s = s .. s end redis.sha1hex(s)",
    ] {
        assert_exceeds(SMALL, text, "instructions");
    }
    assert_exceeds(
        SMALL,
        "return ('a'):rep(1e5):find(('a?'):rep(1e5))",
        "200 repetitions in a pattern",
    );
}

#[test]
fn inputs_that_stall_or_crash_plain_lua_are_answered() {
    for (text, expected) in [
        ("return #string.rep('', 2^31 - 1)", ":0"),
        ("return ('a'):rep(2^20):find(('a'):rep(2^19) .. 'b', 1, true)", "$-1"),
        ("return unpack({}, -2^31, 2^31 - 1)", "-ERR too many results to unpack"),
        ("return unpack({}, 0, 2^31 - 1)", "-ERR too many results to unpack"),
        ("local t = {} for i = 1, 5e4 do t = {t} end return 1", ":1"),
    ] {
        assert_eq!(reply(text, &[], &[]), expected, "{text}");
    }
}

#[test]
fn recursion_does_not_overflow_the_thread_stack() {
    for body in [
        "return 1 + f()",
        "return assert(pcall(f))",
        "local _, e = xpcall(f, error) error('stack overflow')",
        "return (('a'):gsub('a', f))",
        "table.sort({1, 2}, f)",
        "return tostring(setmetatable({}, {__tostring = f}))",
        "return setmetatable({}, {__index = f}).x",
        "('a'):rep(199):find(('a?'):rep(199)) return setmetatable({}, {__concat = f}) .. redis.call('get', 'k')",
    ] {
        let text = format!("local function f() {body} end f()");
        let outcome = run(&text, &[], &[]).map_or_else(|error| error, |(reply, _)| reply);
        assert!(
            outcome.contains("stack overflow") || outcome.contains("exceeds the limit"),
            "{body}: {outcome}"
        );
    }
}

#[test]
fn time_is_checked_while_few_instructions_run() {
    let budget = Budget { time: Duration::from_millis(1), ..UNTIMED };
    for action in ["math.abs(s)", "s + 0", "s < s", "s .. 'x'", "s:upper()", "table.concat({s, s})"]
    {
        let text = format!("local s = ('1'):rep(2^16) while true do local _ = {action} end");
        assert_exceeds(budget, &text, "ms of CPU time");
    }
}

#[test]
fn the_scripts_of_a_transaction_share_one_budget() {
    let text = "for i = 1, 30000 do end";
    assert!(run_all(SMALL, &[text], &[], &[]).is_ok());
    assert!(run_all(SMALL, &[text, text], &[], &[]).expect_err("twice").contains("instructions"));
}

#[test]
fn replies_and_keys_are_bounded() {
    let cyclic = reply("local t = {} t[1] = t return t", &[], &[]);
    assert_eq!(
        cyclic,
        "*1 ".repeat(16) + "-ERR reached lua stack limit of 16 nested tables in a reply"
    );
    let large = "local s = 'x' for i = 1, 22 do s = s .. s end";
    for rest in ["return s", "return {ok = s}", "error(s)"] {
        assert_exceeds(UNTIMED, &format!("{large} {rest}"), "4194304 bytes for its reply");
    }
    assert_exceeds(UNTIMED, "for i = 0, 10000 do redis.call('get', i) end", "10000 keys");
    let long_names = "local s = ('x'):rep(2^19) for i = 1, 17 do redis.call('get', s .. i) end";
    assert_exceeds(UNTIMED, long_names, "8388608 bytes");
}

#[test]
fn the_scripts_of_a_transaction_share_one_reply_limit() {
    let large = "local s = 'x' for i = 1, 20 do s = s .. s end";
    for rest in ["return s", "return {s}", "return {ok = s}", "error(s)"] {
        let text = format!("{large} {rest}");
        let count_bytes =
            |count| run_all(UNTIMED, &vec![&*text; count], &[], &[]).map(|(out, _)| out.len());
        assert!(count_bytes(3).is_ok(), "{rest}");
        let error = count_bytes(4).expect_err(rest);
        assert!(error.contains("4194304 bytes for its reply"), "{rest}: {error}");
    }
}

#[test]
fn a_reply_counts_with_its_encoded_size() {
    let numbers = |rows| {
        format!(
            "local t, u = {{}}, {{}} for i = 1, 1000 do t[i] = -2^62 end for i = 1, {rows} do u[i] = t end return u"
        )
    };
    // Each number takes 23 bytes.
    let count_bytes = |rows| run(&numbers(rows), &[], &[]).map(|(out, _)| out.len());
    assert!(count_bytes(182).is_ok());
    assert!(
        count_bytes(183).expect_err("4.2 million bytes").contains("4194304 bytes for its reply")
    );
}
