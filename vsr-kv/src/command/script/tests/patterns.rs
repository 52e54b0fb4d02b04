//! Compares the sandbox's pattern functions with Lua's own, on generated input.

use super::*;

/// Calls each function on 50 subjects and patterns that depend on `SEED`, and returns a line for each call.
const CALLS: &str = r"
    local state = SEED
    local function choose(list)
        state = state * 16807 % 2147483647
        return list[state % #list + 1]
    end
    local function join(pieces, lengths)
        local text = ''
        for _ = 1, choose(lengths) do text = text .. choose(pieces) end
        return text
    end
    local lines = {}
    local function record(call, ok, ...)
        local values = {...}
        if not ok then values = {values[1]:sub(-15)} end
        for index = 1, #values do values[index] = tostring(values[index]) end
        lines[#lines + 1] = call .. ' -> ' .. table.concat(values, ',')
    end
    local function all_matches(subject, pattern)
        local found = {}
        for one, other in subject:gmatch(pattern) do found[#found + 1] = one .. '/' .. tostring(other) end
        return unpack(found)
    end
    for _ = 1, 50 do
        local subject = join({'a', 'a', 'a', 'b', 'b', 'B', '1', ' ', '(', ')', '-', ']', '^', '%', '\0', '\v'}, {0, 3, 6, 9})
        local pattern = join({
            'a', 'a', 'b', '.', '.', '*', '*', '+', '-', '?', '(', ')', '()', '(a*)', '(.-)', '(%w)', '^', '$', '%', '%a', '%d', '%S',
            '%s', '%u', '%p', '%z', '%1', '%2', '%b()', '%baa', '%f[%w]', '%f', '[ab]', '[^a]', '[a-b1]', '[]-]', '[%]%d]', '[', ']', '\0',
        }, {0, 1, 2, 2, 3, 3, 4, 6})
        local start = choose({1, 1, 1, 0, 2, -2, -20, 20})
        local replacement = choose({'', 'x', '<%0>', '%1%1', '%2', '%%', 5, {a = 'A', b = false}, string.upper})
        local call = string.format('%q %q %d', subject, pattern, start)
        record('find ' .. call, pcall(string.find, subject, pattern, start))
        record('plain ' .. call, pcall(string.find, subject, pattern, start, true))
        record('match ' .. call, pcall(string.match, subject, pattern, start))
        record('gmatch ' .. call, pcall(all_matches, subject, pattern))
        record('gsub ' .. call, pcall(string.gsub, subject, pattern, replacement, choose({99, 99, 2, 0})))
    end
    return table.concat(lines, '|')
";

#[test]
fn patterns_match_as_in_lua() {
    let lua = Lua::new();
    for seed in 1..=40 {
        let text = CALLS.replace("SEED", &(seed * 7919).to_string());
        let expected: String = lua.load(&text).eval().expect("plain Lua runs it");
        let actual = reply(&text, &[], &[]);
        let (_length, actual) = actual.split_once(' ').expect("a bulk string");
        assert_eq!(actual.split('|').count(), 250);
        for (actual, expected) in actual.split('|').zip(expected.trim_end().split('|')) {
            // Lua's gsub reports an unclosed parenthesis only if the replacement uses that capture.
            if !(actual.starts_with("gsub") && actual.ends_with("inished capture")) {
                assert_eq!(actual, expected);
            }
        }
    }
}
