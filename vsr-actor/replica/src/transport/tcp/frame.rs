//! Frames messages in a byte stream. A frame is a 32-bit little-endian length, followed by the output of
//! `Message::encode`. A frame of length 0 is a keep-alive.

use bytes::{Buf, Bytes, BytesMut};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt};
use vsr_core::{DecodeError, Message};

/// The size of the length prefix.
const LENGTH_BYTES: usize = size_of::<u32>();

/// The largest frame that a length can announce.
pub(super) const LENGTH_MAX: usize = u32::MAX as usize;

/// The encoding of a keep-alive frame.
pub(super) const KEEP_ALIVE: [u8; LENGTH_BYTES] = [0; LENGTH_BYTES];

/// The size of one read. Frames up to this size are copied out of the read buffer, so that a message that
/// stays in the log does not keep the whole buffer alive. Larger frames are not copied.
pub(super) const READ_BYTES: usize = 64 << 10;

/// The reason why an incoming frame is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The announced length exceeds the limit. No memory was allocated for it.
    #[error(
        "a frame of {bytes} bytes exceeds frame_bytes_max, which is {bytes_max}: use the same limit on all replicas"
    )]
    TooLong {
        /// The announced length.
        bytes: usize,
        /// The limit `frame_bytes_max`.
        bytes_max: usize,
    },
    /// The frame cannot be decoded as a message.
    #[error("a frame cannot be decoded: {0}")]
    Decode(DecodeError),
}

impl From<DecodeError> for FrameError {
    fn from(error: DecodeError) -> Self {
        Self::Decode(error)
    }
}

/// Appends a message as a frame. If it exceeds `bytes_max`, returns `false` and leaves the buffer unchanged.
pub(super) fn put(message: &Message, bytes_max: usize, buffer: &mut Vec<u8>) -> bool {
    let start = buffer.len();
    buffer.extend_from_slice(&[0; LENGTH_BYTES]);
    message.encode_behind(buffer);
    let length = buffer.len() - start - LENGTH_BYTES;
    if length > bytes_max {
        buffer.truncate(start);
        return false;
    }
    buffer[start..][..LENGTH_BYTES].copy_from_slice(&(length as u32).to_le_bytes());
    true
}

fn announced(buffer: &[u8]) -> Option<usize> {
    buffer.first_chunk().map(|length| u32::from_le_bytes(*length) as usize)
}

/// Skips keep-alives. If a whole frame follows, consumes its length and returns it. A length above `bytes_max`
/// is the error. The client protocol has the same frames.
pub(crate) fn next_length(buffer: &mut BytesMut, bytes_max: usize) -> Result<Option<usize>, usize> {
    while let Some(bytes) = announced(buffer) {
        if bytes > bytes_max {
            return Err(bytes);
        }
        if buffer.len() - LENGTH_BYTES < bytes {
            break;
        }
        buffer.advance(LENGTH_BYTES);
        if bytes > 0 {
            return Ok(Some(bytes));
        }
    }
    Ok(None)
}

/// Splits a stream into frames. Buffers at most one frame and one read.
#[derive(Debug)]
pub(super) struct Frames {
    bytes_max: usize,
    read: BytesMut,
}

impl Frames {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, read: BytesMut::new() }
    }

    /// Reads from the stream, and returns the number of bytes, which is 0 at the end of the stream.
    /// Cancel-safe.
    pub(super) async fn fill(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<usize> {
        // The buffer at most doubles with what has arrived, so an announced length cannot force a large
        // allocation.
        let missing = announced(&self.read)
            .map_or(0, |len| (LENGTH_BYTES + len).saturating_sub(self.read.len()));
        let more = missing.min(self.read.len().max(READ_BYTES)).max(READ_BYTES);
        self.read.reserve(more);
        stream.read_buf(&mut self.read).await
    }

    /// Returns the capacity of the read buffer.
    #[cfg(test)]
    pub(super) fn memory(&self) -> usize {
        self.read.capacity()
    }

    /// Returns the next complete message, if there is one.
    pub(super) fn next(&mut self) -> Result<Option<Message>, FrameError> {
        let bytes_max = self.bytes_max;
        let length = next_length(&mut self.read, bytes_max)
            .map_err(|bytes| FrameError::TooLong { bytes, bytes_max })?;
        length.map(|bytes| Ok(Message::decode(self.take(bytes))?)).transpose()
    }

    fn take(&mut self, bytes: usize) -> Bytes {
        if bytes > READ_BYTES {
            return self.read.split_to(bytes).freeze();
        }
        let frame = Bytes::copy_from_slice(&self.read[..bytes]);
        self.read.advance(bytes);
        frame
    }
}
