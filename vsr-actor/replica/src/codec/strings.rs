//! Reads strings and byte buffers without trusting their announced length.
//!
//! bincode allocates an owned string at its announced length before it reads it. In damaged bytes, or in
//! those of another type, any number can be taken for that length, and a failed allocation aborts the
//! process.

use bincode::{de::read::Reader, error::DecodeError};
use serde::de::{Deserialize, Deserializer, Error, Visitor};
use std::{
    cell::RefCell,
    io::{self, Read},
};

/// Implements the four `Deserializer` methods for strings and byte buffers. By default they are forwarded.
pub(super) trait StringReader: Copy {
    /// Whether the format is the one that [`bulk::read`](super::bulk::read) needs.
    const ALLOWS_BULK: bool = false;

    fn str<'de, D: Deserializer<'de>, V: Visitor<'de>>(
        self,
        from: D,
        to: V,
    ) -> Result<V::Value, D::Error> {
        from.deserialize_str(to)
    }

    fn string<'de, D: Deserializer<'de>, V: Visitor<'de>>(
        self,
        from: D,
        to: V,
    ) -> Result<V::Value, D::Error> {
        from.deserialize_string(to)
    }

    fn bytes<'de, D: Deserializer<'de>, V: Visitor<'de>>(
        self,
        from: D,
        to: V,
    ) -> Result<V::Value, D::Error> {
        from.deserialize_bytes(to)
    }

    fn buffer<'de, D: Deserializer<'de>, V: Visitor<'de>>(
        self,
        from: D,
        to: V,
    ) -> Result<V::Value, D::Error> {
        from.deserialize_byte_buf(to)
    }
}

/// For MessagePack, whose decoder allocates only as much as it has read.
#[derive(Clone, Copy)]
pub(super) struct Forwarded;

impl StringReader for Forwarded {}

/// For operations in a slice: borrows the bytes first, which checks that they exist, and then copies them.
#[derive(Clone, Copy)]
pub(super) struct Borrowed;

impl StringReader for Borrowed {
    const ALLOWS_BULK: bool = true;

    fn string<'de, D: Deserializer<'de>, V: Visitor<'de>>(
        self,
        from: D,
        to: V,
    ) -> Result<V::Value, D::Error> {
        to.visit_string(<&str>::deserialize(from)?.to_owned())
    }

    fn buffer<'de, D: Deserializer<'de>, V: Visitor<'de>>(
        self,
        from: D,
        to: V,
    ) -> Result<V::Value, D::Error> {
        to.visit_byte_buf(<&[u8]>::deserialize(from)?.to_owned())
    }
}

/// For bincode in a stream, which both share: bincode reads the length, and this type reads the content.
#[derive(Clone, Copy)]
pub(super) struct Stream<'a, 'r>(pub(super) &'a RefCell<&'r mut dyn Read>);

/// The most memory that is allocated for a string before any of it is read.
const FIRST_STEP_BYTES: usize = 1 << 20;

impl Stream<'_, '_> {
    /// Reads `length` bytes in steps, each of which at most doubles the allocation.
    fn read_in_steps(self, length: usize) -> Result<Vec<u8>, String> {
        let mut bytes = Vec::new();
        while bytes.len() < length {
            let start = bytes.len();
            let step = (length - start).min(start.max(FIRST_STEP_BYTES));
            bytes.reserve_exact(step);
            bytes.resize(start + step, 0);
            self.0
                .borrow_mut()
                .read_exact(&mut bytes[start..])
                .map_err(|error| describe_io(&error))?;
        }
        Ok(bytes)
    }

    fn read_buffer<'de, D: Deserializer<'de>>(self, from: D) -> Result<Vec<u8>, D::Error> {
        self.read_in_steps(usize::deserialize(from)?).map_err(Error::custom)
    }
}

impl Reader for Stream<'_, '_> {
    #[inline]
    fn read(&mut self, bytes: &mut [u8]) -> Result<(), DecodeError> {
        let additional = bytes.len();
        self.0.borrow_mut().read_exact(bytes).map_err(|inner| DecodeError::Io { inner, additional })
    }
}

impl StringReader for Stream<'_, '_> {
    fn str<'de, D: Deserializer<'de>, V: Visitor<'de>>(
        self,
        from: D,
        to: V,
    ) -> Result<V::Value, D::Error> {
        self.string(from, to)
    }

    fn string<'de, D: Deserializer<'de>, V: Visitor<'de>>(
        self,
        from: D,
        to: V,
    ) -> Result<V::Value, D::Error> {
        to.visit_string(String::from_utf8(self.read_buffer(from)?).map_err(D::Error::custom)?)
    }

    fn bytes<'de, D: Deserializer<'de>, V: Visitor<'de>>(
        self,
        from: D,
        to: V,
    ) -> Result<V::Value, D::Error> {
        self.buffer(from, to)
    }

    fn buffer<'de, D: Deserializer<'de>, V: Visitor<'de>>(
        self,
        from: D,
        to: V,
    ) -> Result<V::Value, D::Error> {
        to.visit_byte_buf(self.read_buffer(from)?)
    }
}

pub(super) const TRUNCATED: &str = "the data ends before the value is complete";

pub(super) fn describe_io(error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::UnexpectedEof { TRUNCATED.into() } else { error.to_string() }
}
