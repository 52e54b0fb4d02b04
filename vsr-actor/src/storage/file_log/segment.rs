//! A segment: a file of a fixed size, full of zeros until frames are written to it.

use super::{
    files::{DataFile, Files, ignore_not_found},
    format::{Identity, SegmentHeader},
    names,
};
use std::{io, sync::Arc};

/// One that may be written to.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) number: u64,
    /// Of the file.
    pub(super) bytes: u64,
    pub(super) file: Arc<dyn DataFile>,
}

/// Zeros are written so many at a time. Linux keeps what was written at once together in its cache, and goes through all of that at each
/// later write to a part of it: after zeros by the megabyte a small frame and its flush cost half as much processor time again.
const CHUNK: u64 = 64 << 10;

/// What is to be prepared.
#[derive(Clone, Debug)]
pub(super) struct SegmentPlan {
    pub(super) identity: Identity,
    pub(super) number: u64,
    pub(super) bytes: u64,
    /// Segments that nobody needs, the oldest first. They are given up in this order: a crash must not leave a gap. The last one is
    /// used again, if it has the size.
    pub(super) retired: Vec<String>,
}

impl SegmentPlan {
    /// Writes a segment of zeros, durably, so that what is written to it later changes nothing but its contents. Only then it gets its
    /// name.
    pub(super) fn prepare(&self, files: &dyn Files) -> io::Result<Segment> {
        let spare = names::spare(self.number);
        let prepared = self.try_prepare(files, &spare);
        if prepared.is_err() {
            // It may be what fills the disk.
            let _ = files.remove(&spare);
        }
        prepared
    }

    fn try_prepare(&self, files: &dyn Files, spare: &str) -> io::Result<Segment> {
        let mut reused = false;
        if let Some((last, rest)) = self.retired.split_last() {
            for name in rest {
                ignore_not_found(files.remove(name))?;
                files.sync_names()?;
            }
            reused = ignore_not_found(files.rename(last, spare))?;
            files.sync_names()?;
        }
        let file = if reused { files.open(spare)? } else { files.create(spare)? };
        let file = if reused && file.len()? != self.bytes { files.create(spare)? } else { file };
        let Self { identity, number, bytes, .. } = *self;
        let zeros = vec![0; bytes.min(CHUNK) as usize];
        let mut offset = 0;
        while offset < bytes {
            let length = (bytes - offset).min(CHUNK);
            file.write_at(offset, &zeros[..length as usize])?;
            offset += length;
        }
        file.write_at(0, &SegmentHeader { identity, number, bytes }.encode())?;
        // Once, not in pieces: those lowered the clients' p99 by a seventh, but with values of 16 KiB, whose log fills a segment in a
        // fraction of a second, throughput fell to 0.6 to 0.9.
        file.sync()?;
        files.rename(spare, &names::segment(number))?;
        files.sync_names()?;
        Ok(Segment { number, bytes, file })
    }
}

/// Gives an empty segment its name once more: an earlier process may have failed to make that durable. The names must be flushed.
pub(super) fn name_again(files: &dyn Files, number: u64) -> io::Result<()> {
    let (spare, name) = (names::spare(number), names::segment(number));
    files.rename(&name, &spare)?;
    files.rename(&spare, &name)
}
