//! Positions in the history of a group.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
use std::{fmt, str::FromStr};

/// A point in the history of a group's actors, from which a [watch](crate::actors::Watch) can resume.
///
/// Its text form has at most 48 characters, only digits, letters and `-`, so it fits into the header
/// `Last-Event-ID`. Later positions compare as greater. After a restore, only a watch can tell whether an
/// earlier position is still part of the history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    pub(in crate::actors) op: u64,
    /// Counts the events and effects of the operation.
    pub(in crate::actors) index: u32,
    /// Tells apart histories that have used the same op number.
    pub(in crate::actors) era: u64,
}

impl Position {
    /// The position before the first operation.
    pub const START: Self = Self { op: 0, index: 0, era: 0 };

    /// Returns the position behind which a list starts with this effect.
    #[doc(hidden)]
    #[must_use]
    pub fn previous(self) -> Self {
        Self { index: self.index.saturating_sub(1), ..self }
    }

    /// Like `to_string`, with one allocation.
    pub(in crate::actors) fn text(self) -> String {
        let mut text = String::with_capacity(48);
        _ = fmt::write(&mut text, format_args!("{self}"));
        text
    }
}

/// The text is not a [`Position`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a position: expected the text of an earlier position, such as 9f3a61c2-1200-1")]
#[non_exhaustive]
pub struct InvalidPosition;

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{}-{}", self.era, self.op, self.index)
    }
}

impl FromStr for Position {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Self, InvalidPosition> {
        let parse = || {
            let (era, rest) = text.split_once('-')?;
            let (op, index) = rest.split_once('-')?;
            Some(Self {
                era: u64::from_str_radix(era, 16).ok()?,
                op: op.parse().ok()?,
                index: index.parse().ok()?,
            })
        };
        parse().ok_or(InvalidPosition)
    }
}

/// Text formats get the text form.
impl Serialize for Position {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            (self.op, self.index, self.era).serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Position {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
        } else {
            Deserialize::deserialize(deserializer).map(|(op, index, era)| Self { op, index, era })
        }
    }
}
