//! Serves the stream of a checkpoint in chunks, without a copy of it.

use super::{
    Checkpoint,
    cursors::{CURSORS_MAX, Cursor},
    stream::{END, start},
};
use std::sync::{Arc, atomic::Ordering::Relaxed};
use vsr_core::{Blob, BlobError, State, StateDigest};

/// All records of a durable checkpoint, as the bytes of a [`Stream`](super::Stream).
///
/// A reader that reads in order can finish although later checkpoints replace this one, and may repeat its last
/// read. Any other offset starts a new scan, which is possible only until then.
#[derive(Debug)]
pub struct FullSnapshot {
    checkpoint: Arc<Checkpoint>,
    bytes: u64,
}

impl Checkpoint {
    /// Returns the stream as a state. Its length and digest follow from the totals.
    #[must_use]
    pub fn full_snapshot(self: &Arc<Self>) -> State {
        let start = start(&self.header.totals, &self.head);
        let records = self.header.totals.total();

        let mut digest = StateDigest::new();
        digest.update(&start);
        digest.update(&END);

        let bytes = (start.len() + END.len()) as u64 + records.bytes;
        let snapshot = FullSnapshot { checkpoint: self.clone(), bytes };
        State::new(Arc::new(snapshot), digest.finish().wrapping_add(records.hash))
    }

    fn cursor_for(&self, offset: u64) -> Result<Cursor, BlobError> {
        // A new reader must not take the scan of another, which could not open a second one later.
        let is_new_reader = offset == 0 && self.cursors.begin_expected();
        if is_new_reader && let Ok(cursor) = self.new_cursor() {
            return Ok(cursor);
        }

        match self.cursors.take_nearest(offset) {
            Some(cursor) => Ok(cursor),
            None => self.new_cursor(),
        }
    }

    fn new_cursor(&self) -> Result<Cursor, BlobError> {
        let outdated =
            |_| BlobError::new("a newer checkpoint has replaced the one that was being sent");
        let (_, totals, records) = self.records.scan_all(self.header.number).map_err(outdated)?;
        Ok(Cursor { offset: 0, bytes: start(&totals, &self.head), records: Some(records) })
    }

    /// Opens a scan for each reader that has been announced, while that is still possible.
    pub(super) fn before_replacement(&self) {
        let expected = self.cursors.expected.load(Relaxed).min(CURSORS_MAX);
        self.cursors.open.lock().extend((0..expected).flat_map(|_| self.new_cursor()));
    }
}

impl FullSnapshot {
    /// Returns the checkpoint.
    #[must_use]
    pub fn checkpoint(&self) -> &Arc<Checkpoint> {
        &self.checkpoint
    }
}

impl Blob for FullSnapshot {
    fn len(&self) -> u64 {
        self.bytes
    }

    fn read(&self, offset: u64, bytes_max: usize) -> Result<bytes::Bytes, BlobError> {
        // A scan finds only published changes.
        self.checkpoint.publish();

        let offset = offset.min(self.bytes);
        let mut cursor = self.checkpoint.cursor_for(offset)?;
        cursor.advance(offset, offset.saturating_add(bytes_max as u64))?;
        let chunk =
            bytes::Bytes::copy_from_slice(&cursor.bytes[..cursor.bytes.len().min(bytes_max)]);

        self.checkpoint.cursors.put_back(cursor);
        Ok(chunk)
    }

    fn will_be_read(&self) {
        self.checkpoint.cursors.expected.fetch_add(1, Relaxed);
    }
}
