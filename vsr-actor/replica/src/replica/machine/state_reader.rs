//! Streams a serialized state to the state machine in chunks.

use bytes::{Buf, Bytes};
use std::{
    io::{self, Read},
    sync::Weak,
};
use vsr_core::State;

/// The bytes of a state on disk that are in memory at a time.
const PART_BYTES: usize = 64 << 10;

pub(crate) struct StateReader<'a> {
    pub(crate) state: &'a State,
    /// The offset of the next chunk.
    offset: u64,
    part: Bytes,
    /// The storage's error, if a read failed. It is kept so that the state machine is not blamed.
    pub(crate) failed: Option<String>,
    /// Reading is cancelled once this has no strong reference.
    is_wanted: Option<Weak<()>>,
}

impl<'a> StateReader<'a> {
    pub(crate) fn new(state: &'a State) -> Self {
        Self { state, offset: 0, part: Bytes::new(), failed: None, is_wanted: None }
    }

    /// Returns how many bytes were read.
    pub(crate) fn consumed(&self) -> u64 {
        self.offset - self.part.len() as u64
    }

    /// Makes reads fail once `is_wanted` has no strong reference, so that an exiting process need not wait
    /// for a large state.
    pub(crate) fn while_wanted(self, is_wanted: Weak<()>) -> Self {
        Self { is_wanted: Some(is_wanted), ..self }
    }
}

impl Read for StateReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.part.is_empty() {
            if self.is_wanted.as_ref().is_some_and(|wanted| wanted.strong_count() == 0) {
                return Err(io::Error::other("restoring the state was cancelled"));
            }
            self.part = self.state.read(self.offset, PART_BYTES).map_err(|error| {
                self.failed = Some(error.to_string());
                io::Error::other(error)
            })?;
            self.offset += self.part.len() as u64;
        }

        let len = self.part.len().min(into.len());
        self.part.copy_to_slice(&mut into[..len]);
        Ok(len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use vsr_core::{Blob, BlobError};

    #[derive(Debug)]
    struct Unreadable;

    impl Blob for Unreadable {
        fn len(&self) -> u64 {
            1
        }

        fn read(&self, _offset: u64, _bytes_max: usize) -> Result<Bytes, BlobError> {
            Err(BlobError::new("the disk is gone"))
        }
    }

    #[test]
    fn the_reader_returns_all_parts_of_the_state_and_then_ends() {
        let bytes: Vec<u8> = (0..2 * PART_BYTES + 7).map(|index| index as u8).collect();
        let state = State::from(bytes.clone());
        let mut reader = StateReader::new(&state);
        let mut read = Vec::new();
        reader.read_to_end(&mut read).expect("it is in memory");
        assert!(read == bytes && reader.failed.is_none());
    }

    #[test]
    fn the_reader_fails_once_the_state_is_no_longer_wanted() {
        let state = State::from(vec![7; 2 * PART_BYTES]);
        let wanted = Arc::new(());
        let mut reader = StateReader::new(&state).while_wanted(Arc::downgrade(&wanted));
        let mut part = vec![0; PART_BYTES];
        reader.read_exact(&mut part).expect("it is wanted");
        drop(wanted);
        assert!(reader.read_exact(&mut part).is_err());
    }

    #[test]
    fn the_reader_records_the_cause_of_a_failed_read() {
        let state = State::new(Arc::new(Unreadable), 0);
        let mut reader = StateReader::new(&state);
        assert!(reader.read(&mut [0]).is_err());
        assert_eq!(reader.failed.as_deref(), Some("the disk is gone"));
    }
}
