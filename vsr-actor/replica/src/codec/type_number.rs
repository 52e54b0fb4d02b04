//! Identifies a type by a number within one process.

use std::hash::{Hash, Hasher};

/// Returns the number of `T`. `T` need not be `'static`, because serde's derive writes some fields through
/// types that borrow them.
#[inline]
pub(super) fn number_of<T: ?Sized>() -> u64 {
    let mut number = Number(0);
    typeid::of::<T>().hash(&mut number);
    number.0
}

/// Does no mixing, because a `TypeId` is a hash already.
struct Number(u64);

impl Hasher for Number {
    #[inline]
    fn write_u64(&mut self, part: u64) {
        self.0 ^= part;
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(*byte);
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
