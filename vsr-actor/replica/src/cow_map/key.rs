//! The hash that assigns a key to its shard.

use bytes::Bytes;
use smol_str::SmolStr;
use std::sync::Arc;
use vsr_core::checksum;

/// A key of a [`CowMap`](crate::CowMap).
///
/// The hash determines the iteration order, so it must be the same on every replica and in every version of
/// your program. [`std::hash::Hash`] does not guarantee that. The implementations in this crate return the
/// [`checksum`] of the key's bytes: UTF-8 for strings, and little endian for integers. There is none for
/// `usize` and `isize`, because their width depends on the platform.
///
/// Equal keys must have equal hashes, and a borrowed form of a key must have the same hash and order as the
/// key. All 64 bits should be well mixed, or lookups become slower.
///
/// ```
/// use vsr_replica::{CowMap, MapKey, vsr_core::checksum};
///
/// #[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
/// struct AccountId(u64);
///
/// impl MapKey for AccountId {
///     fn stable_hash(&self) -> u64 {
///         self.0.stable_hash()
///     }
/// }
///
/// assert_eq!(AccountId(7).stable_hash(), checksum(&7_u64.to_le_bytes()));
/// let balances = CowMap::from_iter([(AccountId(7), 100)]);
/// assert_eq!(balances.get(&AccountId(7)), Some(&100));
/// ```
pub trait MapKey: Ord {
    /// Returns a hash that does not depend on the process, the platform or the compiler.
    fn stable_hash(&self) -> u64;
}

macro_rules! hash_bytes {
    ($($key:ty),*) => {$(
        impl MapKey for $key {
            #[inline]
            fn stable_hash(&self) -> u64 {
                checksum(self.as_ref())
            }
        }
    )*};
}

hash_bytes!(str, String, [u8], Vec<u8>, Bytes);

macro_rules! hash_integers {
    ($($key:ty),*) => {$(
        impl MapKey for $key {
            #[inline]
            fn stable_hash(&self) -> u64 {
                checksum(&self.to_le_bytes())
            }
        }
    )*};
}

hash_integers!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128);

macro_rules! hash_targets {
    ($($key:ty),*) => {$(
        impl<T: MapKey + ?Sized> MapKey for $key {
            fn stable_hash(&self) -> u64 {
                T::stable_hash(self)
            }
        }
    )*};
}

hash_targets!(&T, Box<T>, Arc<T>);

impl<const N: usize> MapKey for [u8; N] {
    fn stable_hash(&self) -> u64 {
        checksum(self)
    }
}

/// The keys of actors.
#[doc(hidden)]
impl MapKey for SmolStr {
    #[inline]
    fn stable_hash(&self) -> u64 {
        self.as_str().stable_hash()
    }
}

pub(super) const SHARDS: usize = 1 << 14;

/// The two parts of a key's hash that the map uses.
#[derive(Clone, Copy)]
pub(super) struct Hashed {
    pub(super) shard: u16,
    /// Hash bits that are independent of those that select the shard.
    pub(super) tag: u16,
}

impl Hashed {
    pub(super) fn of<Q: MapKey + ?Sized>(key: &Q) -> Self {
        let hash = key.stable_hash();
        Self { shard: (hash % SHARDS as u64) as u16, tag: (hash >> 48) as u16 }
    }
}
