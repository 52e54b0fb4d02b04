//! Ranges of an index's keys, and positions in them.

use crate::actors::{
    model::{Encoded, Failure},
    state::{
        index_key::{IndexKey, KeyPart, Kind, TEXT_BYTES_MAX, invert},
        indexes::LISTED,
        keys::put_text,
    },
};
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    ops::{Bound, RangeBounds},
    str::FromStr,
};

/// The longest text of a cursor. It has room for four long texts and an actor's key.
const CURSOR_CHARS_MAX: usize = 8192;

/// Selects keys of an index by values that are written as text, as in a command or a URL. The default selects all.
///
/// A time is written as `2027-01-31T12:00:00Z`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TextRange {
    /// The values of the key's first parts. The other fields apply to the next part.
    pub equals: Vec<String>,
    /// The lowest value.
    pub from: Option<String>,
    /// All values are lower than this one.
    pub below: Option<String>,
    /// The start of a text, of at most 512 bytes.
    pub prefix: Option<String>,
}

/// A range as it travels to a replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) enum Range {
    /// The first entry and the end, without the index's id, and the parts that the caller has encoded them for.
    Encoded(Encoded, Encoded, Vec<KeyPart>),
    Text(TextRange),
}

impl Range {
    /// `P` is the key `K` or its first part.
    pub(in crate::actors) fn of<K: IndexKey, P: IndexKey>(range: &impl RangeBounds<P>) -> Self {
        let encoded = |value: &P| {
            let mut bytes = vec![LISTED];
            value.encode(&mut bytes);
            bytes
        };

        let start = match range.start_bound().map(encoded) {
            Bound::Included(first) => first,
            Bound::Excluded(before) => behind(before),
            Bound::Unbounded => vec![LISTED],
        };
        let end = match range.end_bound().map(encoded) {
            Bound::Included(last) => behind(last),
            Bound::Excluded(end) => end,
            Bound::Unbounded => behind(vec![LISTED]),
        };
        Self::Encoded(Encoded(start.into()), Encoded(end.into()), K::parts())
    }

    /// Returns the first entry and the end, for a key with these parts.
    pub(in crate::actors) fn bounds(
        &self,
        parts: &[KeyPart],
    ) -> Result<(Vec<u8>, Vec<u8>), Failure> {
        let bounds = match self {
            Self::Encoded(start, end, expected) if expected == parts => {
                Ok((start.to_vec(), end.to_vec()))
            }
            Self::Encoded(..) => Err("the caller has another type for the key: upgrade it".into()),
            Self::Text(range) => range.bounds(parts),
        };
        bounds.map_err(|reason| {
            let parts: Vec<_> = parts.iter().map(KeyPart::to_string).collect();
            Failure::InvalidRead {
                reason: format!("{reason}. The index's key is: {}", parts.join(", ")),
            }
        })
    }
}

impl TextRange {
    fn bounds(&self, parts: &[KeyPart]) -> Result<(Vec<u8>, Vec<u8>), String> {
        let part = |at: usize| parts.get(at).ok_or("there are more values than the key has parts");
        let mut shared = vec![LISTED];
        for (at, text) in self.equals.iter().enumerate() {
            part(at)?.parse(text, &mut shared)?;
        }

        // The lack of a next part is an error only if a prefix or a bound needs it.
        let next = part(self.equals.len());
        let mut start = shared.clone();
        if let Some(prefix) = &self.prefix {
            if next?.kind != Kind::Text || prefix.len() > TEXT_BYTES_MAX {
                return Err(format!(
                    "a prefix applies only to text, and has at most {TEXT_BYTES_MAX} bytes"
                ));
            }
            put_text(prefix, &mut start);
            // Without its terminator, the text also matches longer ones.
            start.pop();
            if next?.is_reversed {
                invert(&mut start[shared.len()..]);
            }
        }

        let mut end = behind(start.clone());
        for (text, is_lowest) in [(&self.from, true), (&self.below, false)] {
            let Some(text) = text else { continue };
            let mut bound = shared.clone();
            next?.parse(text, &mut bound)?;

            // A reversed part has its lowest values last.
            match (next?.is_reversed, is_lowest) {
                (false, true) => start = start.max(bound),
                (false, false) => end = end.min(bound),
                (true, true) => end = end.min(behind(bound)),
                (true, false) => start = start.max(behind(bound)),
            }
        }
        Ok((start, end))
    }
}

/// Returns the lowest bytes behind all that start with `prefix`.
fn behind(mut prefix: Vec<u8>) -> Vec<u8> {
    while prefix.pop_if(|byte| *byte == u8::MAX).is_some() {}
    *prefix.last_mut().expect("it starts with LISTED") += 1;
    prefix
}

/// The end of a [page](crate::actors::reads::Page), from which the same listing continues in any process. Its text form has only
/// digits and letters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor(pub(in crate::actors) Encoded);

/// The text is not a cursor.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a cursor: pass the text of an earlier one unchanged")]
#[non_exhaustive]
pub struct InvalidCursor;

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl FromStr for Cursor {
    type Err = InvalidCursor;

    fn from_str(text: &str) -> Result<Self, InvalidCursor> {
        if text.len() > CURSOR_CHARS_MAX || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(InvalidCursor);
        }

        let bytes =
            (0..text.len()).step_by(2).map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok());
        bytes.collect::<Option<_>>().map(Encoded).map(Self).ok_or(InvalidCursor)
    }
}
