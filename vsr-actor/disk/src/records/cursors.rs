//! The open scans from which the readers of a checkpoint's stream get their chunks.

use super::{Changes, stream::END, totals::put_frame};
use crate::EngineError;
use parking_lot::Mutex;
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};
use vsr_core::BlobError;

/// The most readers of one checkpoint at a time.
pub(super) const CURSORS_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Cursors {
    /// The one that was used last comes last. One that is being read is not in the list.
    pub(super) open: Mutex<Vec<Cursor>>,
    /// The readers that were announced, and have not begun.
    pub(super) expected: AtomicUsize,
}

impl Cursors {
    /// Counts an announced reader as begun. Returns `false` if none was announced.
    pub(super) fn begin_expected(&self) -> bool {
        self.expected.try_update(Relaxed, Relaxed, |count| count.checked_sub(1)).is_ok()
    }

    /// Removes the cursor that is closest to `offset` and has not passed it.
    pub(super) fn take_nearest(&self, offset: u64) -> Option<Cursor> {
        let mut open = self.open.lock();
        let usable = open.iter().enumerate().filter(|(_, cursor)| cursor.offset <= offset);
        let (index, _) = usable.max_by_key(|(_, cursor)| cursor.offset)?;
        Some(open.remove(index))
    }

    /// Keeps a cursor for the next read, and closes the least recently used ones above the limit.
    pub(super) fn put_back(&self, cursor: Cursor) {
        let mut open = self.open.lock();
        open.push(cursor);

        let excess = open.len().saturating_sub(CURSORS_MAX);
        open.drain(..excess);
    }
}

/// The position of one reader in the stream.
pub(super) struct Cursor {
    /// The offset of `bytes` in the stream.
    pub(super) offset: u64,
    pub(super) bytes: Vec<u8>,
    pub(super) records: Option<Changes<'static, Arc<EngineError>>>,
}

impl Cursor {
    /// Drops the bytes before `offset`, and reads beyond `end`. So the sum is verified before the last bytes leave.
    pub(super) fn advance(&mut self, offset: u64, end: u64) -> Result<(), BlobError> {
        loop {
            let passed = (offset - self.offset).min(self.bytes.len() as u64);
            self.bytes.drain(..passed as usize);
            self.offset += passed;

            let Some(records) = &mut self.records else { return Ok(()) };
            if self.offset + self.bytes.len() as u64 > end {
                return Ok(());
            }

            match records.next().transpose().map_err(|error| BlobError::new(error.to_string()))? {
                Some((key, value)) => {
                    put_frame(&key, value.as_deref().unwrap_or_default(), &mut self.bytes)
                }
                None => {
                    self.bytes.extend(END);
                    self.records = None;
                }
            }
        }
    }
}
