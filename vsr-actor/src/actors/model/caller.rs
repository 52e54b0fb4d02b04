//! The version of a caller, as its call carries it.

use std::cmp::Ordering;

/// How the version of a caller's binary compares with the active one.
///
/// It is the width in which a call writes the index of its variant. Earlier releases read every width, and write one byte.
#[derive(Clone, Copy, PartialEq)]
pub(in crate::actors) enum Caller {
    Older,
    Current,
    Newer,
}

impl Caller {
    pub(in crate::actors) fn with(version: u32, active: Option<u32>) -> Self {
        match version.cmp(&active.unwrap_or(0)) {
            Ordering::Less => Self::Older,
            Ordering::Equal => Self::Current,
            Ordering::Greater => Self::Newer,
        }
    }

    pub(in crate::actors) fn of(operation: &[u8]) -> Self {
        match operation {
            [_, TWO_BYTES, ..] => Self::Current,
            [_, FOUR_BYTES, ..] => Self::Newer,
            _ => Self::Older,
        }
    }

    /// Returns the bytes in front of the index of [`Command::Call`], which is 0.
    pub(in crate::actors) fn padding(self) -> &'static [u8] {
        match self {
            Self::Older => &[],
            Self::Current => &[TWO_BYTES, 0],
            Self::Newer => &[FOUR_BYTES, 0, 0, 0],
        }
    }
}

/// In bincode, these bytes start a number of two and of four bytes.
pub(in crate::actors) const TWO_BYTES: u8 = 251;

const FOUR_BYTES: u8 = 252;
