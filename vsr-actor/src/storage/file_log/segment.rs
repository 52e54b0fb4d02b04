//! Prepares segments: files of a fixed size that are filled with zeros before frames are written to them.

use super::{
    files::{DataFile, Files, ignore_not_found},
    format::{Identity, SegmentHeader},
    names,
};
use std::{io, sync::Arc};

/// A segment that is open for writing.
#[derive(Debug)]
pub(super) struct Segment {
    pub(super) number: u64,
    /// The size of the file.
    pub(super) bytes: u64,
    pub(super) file: Arc<dyn DataFile>,
}

/// Zeros are written in chunks of this size. Linux caches a large write as one unit, and walks all of it at
/// each later write to a part. With chunks of 1 MiB, a small frame and its fsync took 50 % more CPU time.
const CHUNK: u64 = 64 << 10;

/// A segment to prepare.
#[derive(Clone, Debug)]
pub(super) struct SegmentPlan {
    pub(super) identity: Identity,
    pub(super) number: u64,
    pub(super) bytes: u64,
    /// Obsolete segments, oldest first. The last one is reused if it has the right size.
    pub(super) retired: Vec<String>,
}

impl SegmentPlan {
    /// Fills a file with zeros and fsyncs it, so that later writes change no metadata. Only then does the
    /// file get its name.
    pub(super) fn prepare(&self, files: &dyn Files) -> io::Result<Segment> {
        let spare = names::spare(self.number);
        let prepared = self.try_prepare(files, &spare);
        if prepared.is_err() {
            // The partial file may be what fills the disk.
            let _ = files.remove(&spare);
        }
        prepared
    }

    fn try_prepare(&self, files: &dyn Files, spare: &str) -> io::Result<Segment> {
        let mut reused = false;
        if let Some((last, rest)) = self.retired.split_last() {
            remove_in_order(files, rest)?;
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
        // One fsync for the whole file. An fsync per chunk lowered the clients' p99 by a seventh, but cost 10
        // to 40 % of the throughput with values of 16 KiB.
        file.sync()?;
        files.rename(spare, &names::segment(number))?;
        files.sync_names()?;
        Ok(Segment { number, bytes, file })
    }
}

/// Removes segments. Each removal is durable before the next one, so that a crash leaves no gap.
pub(super) fn remove_in_order(files: &dyn Files, names: &[String]) -> io::Result<()> {
    for name in names {
        ignore_not_found(files.remove(name))?;
        files.sync_names()?;
    }
    Ok(())
}

/// Repeats the rename of an empty segment, because an earlier process may have failed to make it durable. The
/// caller must fsync the directory.
pub(super) fn name_again(files: &dyn Files, number: u64) -> io::Result<()> {
    let (spare, name) = (names::spare(number), names::segment(number));
    files.rename(&name, &spare)?;
    files.rename(&spare, &name)
}
