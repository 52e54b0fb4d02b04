//! Frees the disk space that an idle log does not need: the prepared segment, obsolete segments, and the
//! empty end of the last segment.
//!
//! The last segment is replaced by a copy that ends with its last frame. The copy is full, so it is never
//! written again, and it does not matter which of the two files a crash leaves.

use super::{
    engine::{Engine, Fault, Journal},
    files::{Files, ignore_not_found},
    format::{Identity, SECTOR, SegmentHeader},
    names,
    segment::{self, Segment},
};
use std::{io, mem};

/// The bytes that are copied and fsynced at a time. A write that arrives meanwhile waits for at most one
/// chunk.
const CHUNK: u64 = 1 << 20;

impl Engine {
    /// Leaves at most `Options::small_segment_bytes` of empty space. Stops copying if `is_needed` returns
    /// true. Must not be called while a batch is stalled.
    pub(super) fn shrink(&mut self, is_needed: impl FnMut() -> bool) -> Result<(), Fault> {
        let Some(identity) = self.record.as_ref().map(Identity::of) else { return Ok(()) };
        self.next_bytes = self.next_bytes.min(self.options.small_segment_bytes);
        self.remove_unused_segments()?;
        let shortened = self.shorten(identity, is_needed);
        shortened.map_err(|error| self.fault("shorten the last segment in", "", error))
    }

    pub(super) fn remove_unused_segments(&mut self) -> Result<(), Fault> {
        self.flush()?;
        self.remove_prepared()?;
        self.remove_obsolete()
    }

    fn remove_prepared(&mut self) -> Result<(), Fault> {
        let Some(prepared) = self.ahead.take() else { return Ok(()) };
        // The file is closed first. Otherwise it could be truncated before its removal is durable.
        drop(prepared.map_err(|error| self.not_prepared(error))?);
        self.retired.clear();
        self.remove(&[names::segment(self.next_number)])
    }

    fn remove_obsolete(&mut self) -> Result<(), Fault> {
        self.retire_obsolete();
        let Some(record) = self.record.clone().filter(|_| !self.retired.is_empty()) else {
            return Ok(());
        };
        // Once the record excludes them, it does no harm if some of the segments reappear after a crash.
        self.exclude_retired();
        self.keep_record(record)?;
        self.remove(&self.retired)?;
        self.retired.clear();
        Ok(())
    }

    fn remove(&self, segments: &[String]) -> Result<(), Fault> {
        let removed = segment::remove_in_order(&*self.files, segments);
        removed.map_err(|error| self.fault("remove a segment from", "", error))
    }

    fn shorten(&mut self, identity: Identity, is_needed: impl FnMut() -> bool) -> io::Result<()> {
        let Journal::Open(tail) = &mut self.journal else { return Ok(()) };
        if tail.segment.bytes - tail.offset <= self.options.small_segment_bytes {
            return Ok(());
        }
        let (files, number) = (&*self.files, tail.segment.number);
        let spare = names::spare(number);
        let replace = || {
            let Some(short) = copy(files, &tail.segment, tail.offset, identity, is_needed)? else {
                return ignore_not_found(files.remove(&spare)).map(drop);
            };
            // From here on the segment is full, even if the rename fails. The long file is closed while it
            // has its name, so that it is not truncated before the rename is durable.
            drop(mem::replace(&mut tail.segment, short));
            files.rename(&spare, &names::segment(number))?;
            files.sync_names()
        };
        replace().inspect_err(|_| drop(files.remove(&spare)))
    }
}

/// Copies the first `bytes` of a segment to a spare file, durably. Returns `None` if it was interrupted.
fn copy(
    files: &dyn Files,
    long: &Segment,
    bytes: u64,
    identity: Identity,
    mut is_needed: impl FnMut() -> bool,
) -> io::Result<Option<Segment>> {
    let (number, file) = (long.number, files.create(&names::spare(long.number))?);
    let mut buffer = vec![0; bytes.min(CHUNK) as usize];
    for offset in (0..bytes).step_by(CHUNK as usize) {
        if is_needed() {
            return Ok(None);
        }
        let chunk = &mut buffer[..(bytes - offset).min(CHUNK) as usize];
        long.file.read_at(offset, chunk)?;
        if offset == 0 {
            chunk[..SECTOR].copy_from_slice(&SegmentHeader { identity, number, bytes }.encode());
        }
        file.write_at(offset, chunk)?;
        file.sync()?;
    }
    Ok(Some(Segment { number, bytes, file }))
}
