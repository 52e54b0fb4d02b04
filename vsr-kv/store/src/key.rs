//! A stored key. Its bytes exist once, however many deadlines and snapshots refer to it.

use std::{borrow::Borrow, cmp::Ordering, ops::Deref, sync::Arc};
use vsr_actor::MapKey;

/// The longest key that needs no allocation. With it, a [`Key`] takes 32 bytes.
pub(super) const INLINE_BYTES_MAX: usize = 30;

#[derive(Clone, Debug)]
pub(super) enum Key {
    Inline { len: u8, bytes: [u8; INLINE_BYTES_MAX] },
    Shared(Arc<[u8]>),
}

impl Key {
    pub(super) fn from_slice(key: &[u8]) -> Self {
        if key.len() > INLINE_BYTES_MAX {
            return Self::Shared(key.into());
        }
        let mut bytes = [0; INLINE_BYTES_MAX];
        bytes[..key.len()].copy_from_slice(key);
        Self::Inline { len: key.len() as u8, bytes }
    }

    pub(super) fn as_slice(&self) -> &[u8] {
        match self {
            Self::Inline { len, bytes } => &bytes[..usize::from(*len)],
            Self::Shared(bytes) => bytes,
        }
    }
}

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.as_slice()
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl MapKey for Key {
    fn stable_hash(&self) -> u64 {
        self.as_slice().stable_hash()
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.as_slice() == other.as_slice()
    }
}

impl Eq for Key {}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// By bytes alone: snapshots and the removal of expired keys follow this order.
impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_slice().cmp(other.as_slice())
    }
}
