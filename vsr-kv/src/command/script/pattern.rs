//! A matcher for Lua 5.1 patterns that can be stopped.
//!
//! Lua's own matcher calls no hook and has no depth limit: a pattern of 60 bytes can run for years, and a
//! long one overflows the stack.

use super::budget::BudgetMeter;
use std::ops::Range;

/// How many repetitions can be open for backtracking at once. Each takes a stack frame.
const DEPTH_MAX: usize = 200;
/// As in Lua.
const CAPTURES_MAX: usize = 32;
/// A step compares one byte, which is much cheaper than a metered instruction.
const STEPS_PER_INSTRUCTION: usize = 16;
/// Charging reads the clock, so steps are charged in batches.
const STEPS_PER_CHARGE: usize = 1024;

pub(super) enum Error {
    /// The script may catch this. The texts are those of Lua.
    Pattern(&'static str),
    Stopped(mlua::Error),
}

#[derive(Clone)]
pub(super) enum Capture {
    Open(usize),
    Text(Range<usize>),
    /// `()`.
    Position(usize),
}

pub(super) struct Match {
    pub(super) range: Range<usize>,
    pub(super) captures: Vec<Capture>,
}

/// Returns the first match that starts in `starts`. The caller handles a leading `^`.
pub(super) fn search(
    subject: &[u8],
    pattern: &[u8],
    starts: Range<usize>,
    meter: &BudgetMeter,
) -> Result<Option<Match>, Error> {
    // In Lua 5.1 a pattern ends at its first zero byte.
    let pattern = &pattern[..memchr::memchr(0, pattern).unwrap_or(pattern.len())];
    let mut matcher = Matcher { subject, captures: Vec::new(), meter, steps: 0 };
    for start in starts {
        matcher.captures.clear();
        if let Some(end) = matcher.sequence(start, pattern, 0)? {
            return Ok(Some(Match { range: start..end, captures: matcher.captures }));
        }
    }
    Ok(None)
}

struct Matcher<'a> {
    subject: &'a [u8],
    captures: Vec<Capture>,
    meter: &'a BudgetMeter,
    steps: usize,
}

/// The end of the match, if there is one.
type End = Result<Option<usize>, Error>;

impl Matcher<'_> {
    fn charge(&mut self, steps: usize) -> Result<(), Error> {
        self.steps += steps;
        if self.steps >= STEPS_PER_CHARGE {
            let instructions = std::mem::take(&mut self.steps) / STEPS_PER_INSTRUCTION;
            self.meter.spend(instructions as u64).map_err(Error::Stopped)?;
        }
        Ok(())
    }

    /// Matches all of `pattern` at `at`. If that fails, the caller must restore the captures.
    fn sequence(&mut self, mut at: usize, mut pattern: &[u8], depth: usize) -> End {
        if depth > DEPTH_MAX {
            return Err(Error::Stopped(
                self.meter.exceed(&format!("{DEPTH_MAX} repetitions in a pattern")),
            ));
        }
        loop {
            self.charge(1)?;
            let (next, rest) = match pattern {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok((at == self.subject.len()).then_some(at)),
                [b'(', b')', rest @ ..] => {
                    (self.begin(Capture::Position(at)).map(|()| Some(at))?, rest)
                }
                [b'(', rest @ ..] => (self.begin(Capture::Open(at)).map(|()| Some(at))?, rest),
                [b')', rest @ ..] => (self.close(at).map(|()| Some(at))?, rest),
                [b'%', b'b', open, close, rest @ ..] => (self.balanced(at, *open, *close)?, rest),
                [b'%', b'b', ..] => return Err(Error::Pattern("unbalanced pattern")),
                [b'%', b'f', b'[', ..] => {
                    let (set, rest) = split_class(&pattern[2..])?;
                    (self.frontier(at, set)?, rest)
                }
                [b'%', b'f', ..] => {
                    return Err(Error::Pattern("missing '[' after '%f' in pattern"));
                }
                [b'%', digit @ b'0'..=b'9', rest @ ..] => (self.repeated(at, *digit)?, rest),
                _ => match split_class(pattern)? {
                    (class, [kind @ (b'?' | b'*' | b'+' | b'-'), rest @ ..]) => {
                        return self.repetition(at, class, *kind, rest, depth);
                    }
                    (class, rest) => (self.accepts(at, class)?.then_some(at + 1), rest),
                },
            };
            let Some(next) = next else { return Ok(None) };
            (at, pattern) = (next, rest);
        }
    }

    /// Tries `rest` after each possible number of repetitions of `class`: the fewest first for `-`, otherwise
    /// the most first.
    fn repetition(&mut self, at: usize, class: &[u8], kind: u8, rest: &[u8], depth: usize) -> End {
        self.charge(class.len() + self.captures.len())?;
        let mut end = at;
        while kind != b'-' && (kind != b'?' || end == at) && self.accepts(end, class)? {
            end += 1;
        }
        let shortest = at + usize::from(kind == b'+');
        let captures = self.captures.clone();
        while end >= shortest {
            if let Some(found) = self.sequence(end, rest, depth + 1)? {
                return Ok(Some(found));
            }
            self.captures.clone_from(&captures);
            match kind {
                b'-' if self.accepts(end, class)? => end += 1,
                _ if kind != b'-' && end > shortest => end -= 1,
                _ => break,
            }
        }
        Ok(None)
    }

    fn accepts(&mut self, at: usize, class: &[u8]) -> Result<bool, Error> {
        self.charge(class.len())?;
        Ok(self.subject.get(at).is_some_and(|byte| in_class(*byte, class)))
    }

    fn begin(&mut self, capture: Capture) -> Result<(), Error> {
        if self.captures.len() == CAPTURES_MAX {
            return Err(Error::Pattern("too many captures"));
        }
        self.captures.push(capture);
        Ok(())
    }

    fn close(&mut self, at: usize) -> Result<(), Error> {
        for capture in self.captures.iter_mut().rev() {
            if let Capture::Open(start) = *capture {
                *capture = Capture::Text(start..at);
                return Ok(());
            }
        }
        Err(Error::Pattern("invalid pattern capture"))
    }

    /// `%bxy`.
    fn balanced(&mut self, at: usize, open: u8, close: u8) -> End {
        if self.subject.get(at) != Some(&open) {
            return Ok(None);
        }
        let mut level = 1_usize;
        for index in at + 1..self.subject.len() {
            self.charge(1)?;
            match self.subject[index] {
                byte if byte == close && level == 1 => return Ok(Some(index + 1)),
                byte if byte == close => level -= 1,
                byte if byte == open => level += 1,
                _ => {}
            }
        }
        Ok(None)
    }

    /// `%f[set]`. Both ends of the subject count as a zero byte.
    fn frontier(&mut self, at: usize, set: &[u8]) -> End {
        self.charge(set.len())?;
        let before = self.subject[..at].last().copied().unwrap_or(0);
        let after = self.subject.get(at).copied().unwrap_or(0);
        Ok((!in_class(before, set) && in_class(after, set)).then_some(at))
    }

    /// `%1` to `%9`.
    fn repeated(&mut self, at: usize, digit: u8) -> End {
        let capture =
            digit.checked_sub(b'1').and_then(|index| self.captures.get(usize::from(index)));
        match capture.cloned() {
            Some(Capture::Text(range)) => {
                self.charge(range.len())?;
                let text = &self.subject[range];
                Ok(self.subject[at..].starts_with(text).then_some(at + text.len()))
            }
            Some(Capture::Position(_)) => Ok(None),
            Some(Capture::Open(_)) | None => Err(Error::Pattern("invalid capture index")),
        }
    }
}

/// Splits a pattern that is not empty after its first character class.
fn split_class(pattern: &[u8]) -> Result<(&[u8], &[u8]), Error> {
    let length = match pattern {
        [b'%'] => return Err(Error::Pattern("malformed pattern (ends with '%')")),
        [b'%', ..] => 2,
        [b'[', rest @ ..] => {
            // The first member may be `]`, so it is skipped without a test.
            let mut index = 1 + usize::from(rest.first() == Some(&b'^'));
            loop {
                let member =
                    pattern.get(index).ok_or(Error::Pattern("malformed pattern (missing ']')"))?;
                index += if *member == b'%' { 2 } else { 1 };
                if pattern.get(index) == Some(&b']') {
                    break index + 1;
                }
            }
        }
        _ => 1,
    };
    Ok(pattern.split_at(length))
}

fn in_class(byte: u8, class: &[u8]) -> bool {
    match class {
        [b'.'] => true,
        [b'%', letter] => in_named_class(byte, *letter),
        [b'[', b'^', members @ ..] => !in_set(byte, members),
        [b'[', members @ ..] => in_set(byte, members),
        _ => class == [byte],
    }
}

/// `members` includes the closing bracket, which Lua takes as the escaped character in `[a-%%]`.
fn in_set(byte: u8, mut members: &[u8]) -> bool {
    loop {
        let (found, length) = match members {
            [] | [_] => return false,
            [b'%', letter, ..] => (in_named_class(byte, *letter), 2),
            [low, b'-', high, _, ..] => ((*low..=*high).contains(&byte), 3),
            [member, ..] => (*member == byte, 1),
        };
        if found {
            return true;
        }
        members = &members[length..];
    }
}

fn in_named_class(byte: u8, letter: u8) -> bool {
    let found = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return byte == letter,
    };
    found != letter.is_ascii_uppercase()
}
