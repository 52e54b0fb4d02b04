//! Temporary storage for a state that is being serialized or received, until it is part of a snapshot.

use std::{
    fmt,
    io::{self, Write},
};
use vsr_core::State;

/// Receives one serialized state in chunks. It is used on a background thread, so it may block. A stage that
/// is dropped before [`finish`](Self::finish) must discard its data.
pub trait Stage: Write + Send {
    /// Completes the state and returns it. Its digest must be the [`StateDigest`](vsr_core::StateDigest) of
    /// the bytes that were passed to [`write`](Write::write), however they are stored. The state must stay
    /// readable until its last reference is dropped. After a crash, the storage may return it only if
    /// [`LogStorage::append`](crate::LogStorage::append) has made a snapshot with it durable.
    ///
    /// # Errors
    /// Returns an error if the state cannot be stored, for example because the disk is full.
    fn finish(self: Box<Self>) -> io::Result<State>;
}

/// A [`Stage`] that keeps the whole state in memory.
#[derive(Default)]
pub struct MemoryStage(Vec<u8>);

impl Write for MemoryStage {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Stage for MemoryStage {
    fn finish(self: Box<Self>) -> io::Result<State> {
        Ok(self.0.into())
    }
}

impl fmt::Debug for MemoryStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MemoryStage({} bytes)", self.0.len())
    }
}
