//! Glob patterns for `KEYS`, `SCAN` and `CONFIG GET`: `*`, `?`, `[abc]`, `[^a-z]`, and backslash escapes.

/// The maximum length of a pattern. Matching takes at most the pattern's length times the text's length in
/// steps.
pub const PATTERN_BYTES_MAX: usize = 256;

/// Returns whether `pattern` matches all of `text`.
#[must_use]
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let (mut rest, mut left) = (pattern, text);
    // The pattern after the latest star, and the text at which it was last tried. Earlier stars never need
    // backtracking.
    let mut star: Option<(&[u8], &[u8])> = None;
    loop {
        if let [b'*', after @ ..] = rest {
            star = Some((after, left));
            rest = after;
            continue;
        }
        match (one(rest, left.first().copied()), left) {
            (Some(after), [_, tail @ ..]) => (rest, left) = (after, tail),
            _ if rest.is_empty() && left.is_empty() => return true,
            _ => match star {
                Some((after, [_, tail @ ..])) => {
                    star = Some((after, tail));
                    (rest, left) = (after, tail);
                }
                _ => return false,
            },
        }
    }
}

/// Returns a bound of the steps that [`matches`] takes for each byte of the text: the part behind a star may
/// be tried at every position.
pub(super) fn steps_per_byte(pattern: &[u8]) -> u64 {
    let Some(first) = pattern.iter().position(|byte| *byte == b'*') else { return 1 };
    let rest = &pattern[first + 1..];
    // In a class or behind a backslash a star is an ordinary byte, and does not end a part.
    if rest.contains(&b'[') || rest.contains(&b'\\') || pattern[..first].contains(&b'[') {
        return 1 + pattern.len() as u64;
    }
    1 + rest.split(|byte| *byte == b'*').map(<[u8]>::len).max().unwrap_or(0) as u64
}

/// Returns the rest of the pattern if its first element matches the byte.
fn one(pattern: &[u8], byte: Option<u8>) -> Option<&[u8]> {
    let byte = byte?;
    match pattern {
        [] => None,
        [b'?', rest @ ..] => Some(rest),
        [b'[', set @ ..] => class(set, byte),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte).then_some(rest),
    }
}

/// Like `one`, for the class after a `[`. As in Redis, an unclosed class ends with the pattern.
fn class(set: &[u8], byte: u8) -> Option<&[u8]> {
    let (wanted, mut set) = match set {
        [b'^', rest @ ..] => (false, rest),
        _ => (true, set),
    };
    let mut found = false;
    loop {
        set = match set {
            [] => break,
            [b']', rest @ ..] => {
                set = rest;
                break;
            }
            [b'\\', literal, rest @ ..] => {
                found |= *literal == byte;
                rest
            }
            [from, b'-', to, rest @ ..] => {
                found |= (*from.min(to)..=*from.max(to)).contains(&byte);
                rest
            }
            [literal, rest @ ..] => {
                found |= *literal == byte;
                rest
            }
        };
    }
    (found == wanted).then_some(set)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_of_redis() {
        let fits = [
            ("save", "save"),
            ("*", ""),
            ("*", "anything"),
            ("s*e", "save"),
            ("s*e", "sae e"),
            ("**a*", "save"),
            ("?ave", "save"),
            ("h[ae]llo", "hallo"),
            ("h[^e]llo", "hallo"),
            ("h[a-c]llo", "hbllo"),
            ("h[c-a]llo", "hbllo"),
            ("h\\*llo", "h*llo"),
            ("[\\]]", "]"),
            ("[a", "a"),
            ("\\", "\\"),
            ("*a*b*c", "xaxbxaxcbc"),
            ("", ""),
        ];
        for (pattern, text) in fits {
            assert!(matches(pattern.as_bytes(), text.as_bytes()), "{pattern} {text}");
        }
        let misses = [
            ("", "s"),
            ("sav", "save"),
            ("saves", "save"),
            ("SAVE", "save"),
            ("?", ""),
            ("*a", "save"),
            ("h[ae]llo", "hillo"),
            ("h[^e]llo", "hello"),
            ("h\\*llo", "hello"),
            ("[]a", "a"),
            ("*a*b*c", "xaxbxax"),
        ];
        for (pattern, text) in misses {
            assert!(!matches(pattern.as_bytes(), text.as_bytes()), "{pattern} {text}");
        }
    }
}
