//! The identity of a group that was seeded, restored or forced (rule R10).

use crate::id::Incarnation;
use alloc::{format, string::String};
use core::fmt;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// How many ancestors a history can name.
const ANCESTORS: usize = 5;

/// The random identity of a group that began with a seed, a restore or a force, and the predecessor that it
/// replaces.
///
/// It stays the same through all later membership changes. A group that was founded by its members has none,
/// because their random incarnations already identify it. [`Membership::history`](crate::Membership::history)
/// returns it, and it is displayed as 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct History {
    /// Two halves, so that the alignment does not enlarge the errors that contain limits.
    id: [u32; 2],
    /// Tags of the ids of earlier histories, nearest first, then of incarnations in the founded group. Unused
    /// entries are 0.
    ancestors: [u32; ANCESTORS],
}

/// Shortens a random number. The result is never 0.
fn tag(random: u64) -> u32 {
    (random as u32).max(1)
}

impl History {
    /// A history that replaces nothing.
    pub(crate) const fn new(id: u64) -> Self {
        Self { id: [(id >> 32) as u32, id as u32], ancestors: [0; ANCESTORS] }
    }

    /// A history that replaces `previous` and its ancestors.
    pub(crate) fn after(id: u64, previous: Self) -> Self {
        Self::with_ancestors(id, [tag(previous.id())].into_iter().chain(previous.ancestors))
    }

    /// A history that replaces a founded group, which is identified by the incarnations of its members.
    pub(crate) fn after_founded(id: u64, members: impl Iterator<Item = Incarnation>) -> Self {
        Self::with_ancestors(id, members.map(|incarnation| tag(incarnation.0)))
    }

    fn with_ancestors(id: u64, tags: impl Iterator<Item = u32>) -> Self {
        let mut next = Self::new(id);
        next.ancestors.iter_mut().zip(tags).for_each(|(slot, tag)| *slot = tag);
        next
    }

    /// Returns the random number that identifies this history.
    #[must_use]
    pub fn id(self) -> u64 {
        u64::from(self.id[0]) << 32 | u64::from(self.id[1])
    }

    /// Returns `true` for a forced group, which replaces the group it was made from, and `false` for a seeded
    /// or restored one.
    #[must_use]
    pub fn has_predecessor(self) -> bool {
        self.ancestors[0] != 0
    }

    /// Returns whether this history names `other` as one that it replaces.
    #[must_use]
    pub fn replaces(self, other: Self) -> bool {
        self.ancestors.contains(&tag(other.id()))
    }

    /// Returns whether this history names the storage as a member of a founded group that it replaces.
    #[must_use]
    pub fn replaces_storage(self, incarnation: Incarnation) -> bool {
        self.ancestors.contains(&tag(incarnation.0))
    }
}

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.id())
    }
}

/// Text formats get one hexadecimal string that starts with the id as it is displayed.
impl Serialize for History {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !serializer.is_human_readable() {
            return (self.id, self.ancestors).serialize(serializer);
        }
        let words = self.id.iter().chain(&self.ancestors);
        words.map(|word| format!("{word:08x}")).collect::<String>().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for History {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return Deserialize::deserialize(deserializer)
                .map(|(id, ancestors)| Self { id, ancestors });
        }
        let text = String::deserialize(deserializer)?;
        let mut history = Self::new(0);

        for (index, word) in history.id.iter_mut().chain(&mut history.ancestors).enumerate() {
            let digits =
                text.get(index * 8..index * 8 + 8).filter(|_| text.len() == (2 + ANCESTORS) * 8);
            let parsed = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok());
            *word =
                parsed.ok_or_else(|| D::Error::custom("a history has 56 hexadecimal digits"))?;
        }
        Ok(history)
    }
}
