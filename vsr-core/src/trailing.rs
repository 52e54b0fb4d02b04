//! Payload bytes that follow an encoded message, and may still be on disk.

use crate::{
    run::{from_hex, to_hex},
    state::{BlobError, State},
};
use alloc::string::String;
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _, ser::Error as _};

/// Payload bytes that follow an encoded message. Binary formats encode only their length.
///
/// For a [`State`] that is not in memory, this is only a reference until it is [loaded](crate::Message::load)
/// or [read](Self::read). Both may block on a disk.
#[derive(Clone, Debug)]
pub struct Trailing {
    source: Source,
    len: u64,
}

#[derive(Clone, Debug)]
enum Source {
    Here(Bytes),
    In { state: State, offset: u64 },
}

impl Trailing {
    /// Refers to up to `bytes_max` bytes at `offset` in `state`.
    pub(crate) fn of(state: &State, offset: u64, bytes_max: usize) -> Self {
        if let Some(bytes) = state.in_memory(offset, bytes_max) {
            return bytes.into();
        }
        let len = state.len().saturating_sub(offset).min(bytes_max as u64);
        Self { source: Source::In { state: state.clone(), offset }, len }
    }

    /// Returns the length in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns whether there are no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the bytes. This may block on a disk unless they are [in memory](Self::is_here).
    ///
    /// # Errors
    /// Returns an error if the bytes cannot be read.
    pub fn read(&self) -> Result<Bytes, BlobError> {
        match &self.source {
            Source::Here(bytes) => Ok(bytes.clone()),
            Source::In { state, offset } => state.read(*offset, self.len as usize),
        }
    }

    /// Returns whether the bytes are in memory.
    #[must_use]
    pub fn is_here(&self) -> bool {
        matches!(self.source, Source::Here(_))
    }

    /// Returns the bytes if they are in memory, and an empty slice otherwise.
    pub(crate) fn here(&self) -> &[u8] {
        match &self.source {
            Source::Here(bytes) => bytes,
            Source::In { .. } => &[],
        }
    }

    pub(crate) fn load(&mut self) -> Result<(), BlobError> {
        self.source = Source::Here(self.read()?);
        Ok(())
    }

    /// Removes and returns up to `bytes_max` leading bytes, without reading them.
    pub(crate) fn split_to(&mut self, bytes_max: u64) -> Self {
        let len = self.len.min(bytes_max);
        self.len -= len;

        let source = match &mut self.source {
            Source::Here(bytes) => Source::Here(bytes.split_to(len as usize)),
            Source::In { state, offset } => {
                let start = core::mem::replace(offset, *offset + len);
                Source::In { state: state.clone(), offset: start }
            }
        };
        Self { source, len }
    }

    pub(crate) fn attach(&mut self, bytes: Bytes) {
        self.source = Source::Here(bytes);
    }

    pub(crate) fn is_complete(&self) -> bool {
        !self.is_here() || self.here().len() as u64 == self.len
    }
}

impl Default for Trailing {
    fn default() -> Self {
        Bytes::new().into()
    }
}

impl From<Bytes> for Trailing {
    fn from(bytes: Bytes) -> Self {
        Self { len: bytes.len() as u64, source: Source::Here(bytes) }
    }
}

/// Values are equal if they have the same bytes, or fail with the same read error.
impl PartialEq for Trailing {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.read() == other.read()
    }
}

impl Eq for Trailing {}

impl Serialize for Trailing {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            to_hex(&self.read().map_err(S::Error::custom)?).serialize(serializer)
        } else {
            self.len.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for Trailing {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let text = String::deserialize(deserializer)?;
            from_hex(&text)
                .map(Self::from)
                .ok_or_else(|| D::Error::custom("a snapshot chunk is not hexadecimal"))
        } else {
            Ok(Self { source: Source::Here(Bytes::new()), len: u64::deserialize(deserializer)? })
        }
    }
}
