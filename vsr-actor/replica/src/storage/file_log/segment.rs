//! Prepares segments: files of a fixed size that read as zeros until frames are written to them.

use super::{
    files::{DataFile, Files, ignore_not_found},
    format::{Identity, SECTOR, SegmentHeader},
    names,
    stage::{FLUSHED_AT_ONCE, after_a_flush},
};
use std::{io, sync::Arc, time::Instant};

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
    /// Whether the file is left empty. Zeros halve the throughput of large frames, but without them each
    /// fsync must also commit the file system's journal, which is slow for small frames.
    pub(super) is_sparse: bool,
    /// Obsolete segments, oldest first. The last one is reused if it has the right size.
    pub(super) retired: Vec<String>,
}

impl SegmentPlan {
    /// Writes a file and fsyncs it. Only then does the file get its name.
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
        let Self { identity, number, bytes, is_sparse, .. } = *self;
        let file = if reused && !is_sparse { files.open(spare)? } else { files.create(spare)? };
        let file =
            if reused && ![0, bytes].contains(&file.len()?) { files.create(spare)? } else { file };
        write_zeros(&*file, if is_sparse { bytes - SECTOR as u64 } else { 0 }, bytes)?;
        file.write_at(0, &SegmentHeader { identity, number, bytes }.encode())?;
        file.sync()?;
        files.rename(spare, &names::segment(number))?;
        files.sync_names()?;
        Ok(Segment { number, bytes, file })
    }
}

/// Fsyncs in small steps, because the log's own fsyncs wait behind them. One fsync for 16 MiB stalled the
/// clients for 100 ms.
fn write_zeros(file: &dyn DataFile, from: u64, to: u64) -> io::Result<()> {
    let zeros = vec![0; (to - from).min(CHUNK) as usize];
    let (mut flushed, mut at_once) = (from, FLUSHED_AT_ONCE);
    for offset in (from..to).step_by(CHUNK as usize) {
        if offset - flushed >= at_once as u64 {
            let began = Instant::now();
            file.sync()?;
            (flushed, at_once) = (offset, after_a_flush(at_once, began.elapsed()));
        }
        file.write_at(offset, &zeros[..(to - offset).min(CHUNK) as usize])?;
    }
    Ok(())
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
