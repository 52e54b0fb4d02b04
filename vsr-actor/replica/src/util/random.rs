//! Random and pseudo-random numbers.

use std::hash::{BuildHasher, RandomState};

/// 64 bits that differ between calls and processes. Good for identities, not for secrets.
pub fn entropy() -> u64 {
    RandomState::new().hash_one(std::process::id())
}

/// Spreads the bits of a number: splitmix64. It defines `Commit::seed` and several digests, so replicas would
/// diverge during an upgrade if it ever changed.
pub fn mix(number: u64) -> u64 {
    let mut z = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
