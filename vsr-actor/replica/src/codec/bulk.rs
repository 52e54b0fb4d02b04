//! Copies a `Vec<u8>`, a `[u8; 16]` or a `[u8; 32]` at once. serde handles them byte by byte, which takes
//! two to four times as long for the arrays, and far longer for a large vector.
//!
//! The encoding does not change. In bincode, a vector has the bytes of a byte string. With integers of fixed
//! width, 16 bytes in a row are a little-endian `u128`.
//!
//! This covers fields. serde passes the elements of collections by reference, so those are still written
//! byte by byte. The content of an `Option` or a newtype, and all of a state, are still read that way.

use castaway::cast;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeSeed};
use std::marker::PhantomData;

/// The types that a format can write at once.
#[derive(Clone, Copy)]
pub(super) enum Bulk {
    Nothing,
    Vectors,
    VectorsAndArrays,
}

/// A value that is written in fewer steps than the one it stands for.
pub(super) enum Written<'a> {
    Vector(&'a [u8]),
    Array16(&'a [u8; 16]),
    Array32(&'a [u8; 32]),
}

impl Bulk {
    #[inline]
    pub(super) fn select<T: ?Sized>(self, value: &T) -> Option<Written<'_>> {
        // The sizes are checked first, because a debug build compares the types at run time.
        match (self, size_of_val(value)) {
            (Self::VectorsAndArrays, 16) => cast!(value, &[u8; 16]).ok().map(Written::Array16),
            (Self::VectorsAndArrays, 32) => cast!(value, &[u8; 32]).ok().map(Written::Array32),
            (Self::VectorsAndArrays | Self::Vectors, size) if size == size_of::<Vec<u8>>() => {
                Some(Written::Vector(cast!(value, &Vec<u8>).ok()?))
            }
            _ => None,
        }
    }
}

impl Serialize for Written<'_> {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match *self {
            Self::Vector(bytes) => serializer.serialize_bytes(bytes),
            Self::Array16(bytes) => serializer.serialize_u128(u128::from_le_bytes(*bytes)),
            Self::Array32(bytes) => {
                let (halves, _) = bytes.as_chunks();
                (u128::from_le_bytes(halves[0]), u128::from_le_bytes(halves[1]))
                    .serialize(serializer)
            }
        }
    }
}

/// Returns whether a `T` may be one of the three types. It avoids generating code for most others.
pub(super) const fn may_be_read<T>() -> bool {
    size_of::<T>() == size_of::<Vec<u8>>()
        || (align_of::<T>() == 1 && matches!(size_of::<T>(), 16 | 32))
}

/// Returns whether a seed reads one of the three types with its own `Deserialize`.
#[inline]
pub(super) fn is_read<S>() -> bool {
    let seed = typeid::of::<S>();
    seed == typeid::of::<PhantomData<Vec<u8>>>()
        || seed == typeid::of::<PhantomData<[u8; 16]>>()
        || seed == typeid::of::<PhantomData<[u8; 32]>>()
}

/// Reads the value of a seed that [`is_read`] accepts, from a slice of bincode with integers of fixed width.
#[inline]
pub(super) fn read<'de, S: DeserializeSeed<'de>, D: Deserializer<'de>>(
    from: D,
) -> Result<S::Value, D::Error> {
    let mut value: Option<S::Value> = None;
    if let Ok(value) = cast!(&mut value, &mut Option<Vec<u8>>) {
        *value = Some(<&[u8]>::deserialize(from)?.to_vec());
    } else if let Ok(value) = cast!(&mut value, &mut Option<[u8; 16]>) {
        *value = Some(u128::deserialize(from)?.to_le_bytes());
    } else if let Ok(value) = cast!(&mut value, &mut Option<[u8; 32]>) {
        let (first, second) = <(u128, u128)>::deserialize(from)?;
        *value = [first.to_le_bytes(), second.to_le_bytes()].as_flattened().try_into().ok();
    }
    Ok(value.expect("the seed reads one of the three types"))
}
