//! Writes a state to a temporary file, leaving space in front for the header that turns it into a snapshot.

use super::{
    files::{DataFile, Files},
    format::SECTOR,
    names,
};
use crate::{Stage, util::random::entropy};
use bytes::Bytes;
use parking_lot::Mutex;
use std::{
    fmt,
    io::{self, Write},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};
use vsr_core::{Blob, BlobError, State, StateDigest};

/// The offset of the state, after the snapshot's header.
pub(super) const STATE_AT: u64 = SECTOR as u64;

/// The bytes that are written and fsynced at a time. An fsync of the log waits for the one in progress, and
/// so do the clients. While a state of 1 GiB arrived, their p99 rose by a factor of about 3 with chunks of 1
/// MiB, 1.7 to 2.1 with 256 KiB, 1.4 to 1.5 with 128 KiB and 1.1 with 64 KiB, at 250, 170, 140 and 120 MB/s.
pub(super) const FLUSHED_AT_ONCE: usize = 128 << 10;

/// The chunk grows up to this size on a disk with slow fsyncs, where a large state would otherwise take too
/// long.
const FLUSHED_AT_ONCE_MAX: usize = 1 << 20;
const SLOW_FLUSH: Duration = Duration::from_millis(4);

/// Creates the stages of one run of a log. Their threads run user code, so closing the log does not wait for
/// them. Clones share their state.
#[derive(Clone, Debug)]
pub(super) struct Stages {
    files: Arc<dyn Files>,
    /// The prefix of the file names. It is random, because a stage may be dropped after the next run has
    /// started.
    prefix: String,
    /// The number of files created, or `None` after `close`. Locked while a file is created.
    made: Arc<Mutex<Option<u64>>>,
}

impl Stages {
    pub(super) fn new(files: Arc<dyn Files>) -> Self {
        Self { files, prefix: names::stage_prefix(entropy()), made: Arc::new(Mutex::new(Some(0))) }
    }

    pub(super) fn stage(&self) -> FileStage {
        let (buffer, at_once) = (Vec::new(), FLUSHED_AT_ONCE);
        FileStage {
            of: self.clone(),
            file: None,
            buffer,
            at_once,
            written: 0,
            digest: StateDigest::new(),
        }
    }

    /// Removes the stages' files and prevents new ones, so that the directory can be copied or removed.
    pub(super) fn close(&self) {
        *self.made.lock() = None;
        // The next start removes any file that is left.
        for name in self.files.list().iter().flatten().filter(|name| name.starts_with(&self.prefix))
        {
            let _ = self.files.remove(name);
        }
    }

    fn create(&self) -> io::Result<FileBlob> {
        let mut made = self.made.lock();
        let made = made.as_mut().ok_or_else(|| io::Error::other("the log is closed"))?;
        *made += 1;
        let name = format!("{}{made:x}", self.prefix);
        let (files, file) = (self.files.clone(), self.files.create(&name)?);
        Ok(FileBlob {
            files,
            file,
            name,
            temporary: AtomicBool::new(true),
            bytes: AtomicU64::new(0),
        })
    }
}

/// A [`Stage`] in a file.
pub(super) struct FileStage {
    of: Stages,
    /// Created on the first write, because `LogStorage::stage` must not block.
    file: Option<Arc<FileBlob>>,
    buffer: Vec<u8>,
    /// The size of the next chunk.
    at_once: usize,
    written: u64,
    digest: StateDigest,
}

/// A state in a file. Unless it has become a snapshot, the file is removed with the last reference.
pub(super) struct FileBlob {
    pub(super) files: Arc<dyn Files>,
    pub(super) file: Arc<dyn DataFile>,
    pub(super) name: String,
    pub(super) temporary: AtomicBool,
    /// Set when the state is complete.
    bytes: AtomicU64,
}

impl FileStage {
    /// Creates a stage that belongs to no open log.
    pub(super) fn new(files: Arc<dyn Files>) -> Self {
        Stages::new(files).stage()
    }

    fn file(&mut self) -> io::Result<Arc<FileBlob>> {
        if let Some(file) = &self.file {
            return Ok(file.clone());
        }
        let blob = self.of.create()?;
        Ok(self.file.insert(Arc::new(blob)).clone())
    }

    fn write_out(&mut self) -> io::Result<()> {
        let blob = self.file()?;
        blob.file.write_at(STATE_AT + self.written, &self.buffer)?;
        let began = Instant::now();
        blob.file.sync()?;
        self.at_once = after_a_flush(self.at_once, began.elapsed());
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    /// Writes and fsyncs the rest, so that the log's writer thread does not have to.
    pub(super) fn finish_file(mut self) -> io::Result<State> {
        self.write_out()?;
        let blob = self.file()?;
        blob.bytes.store(self.written, Ordering::Release);
        Ok(State::new(blob, self.digest.finish()))
    }
}

/// Returns the size of the next chunk, given how long the fsync of the last one took.
pub(super) fn after_a_flush(at_once: usize, took: Duration) -> usize {
    if took > SLOW_FLUSH {
        (at_once * 2).min(FLUSHED_AT_ONCE_MAX)
    } else {
        (at_once / 2).max(FLUSHED_AT_ONCE)
    }
}

impl Write for FileStage {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Write the full buffer first, so that a call that fails consumes no bytes.
        if self.buffer.len() == self.at_once {
            self.write_out()?;
        }
        let taken = &bytes[..bytes.len().min(self.at_once - self.buffer.len())];
        self.digest.update(taken);
        self.buffer.extend_from_slice(taken);
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Stage for FileStage {
    fn finish(self: Box<Self>) -> io::Result<State> {
        self.finish_file()
    }
}

impl FileBlob {
    /// Returns the state of an existing snapshot file.
    pub(super) fn of_snapshot(
        files: Arc<dyn Files>,
        file: Arc<dyn DataFile>,
        name: String,
        bytes: u64,
    ) -> Self {
        Self { files, file, name, temporary: AtomicBool::new(false), bytes: AtomicU64::new(bytes) }
    }
}

impl Blob for FileBlob {
    fn len(&self) -> u64 {
        self.bytes.load(Ordering::Acquire)
    }

    fn read(&self, offset: u64, bytes_max: usize) -> Result<Bytes, BlobError> {
        let length = self.len().saturating_sub(offset).min(bytes_max as u64) as usize;
        let mut bytes = vec![0; length];
        let read = self.file.read_at(STATE_AT + offset.min(self.len()), &mut bytes);
        read.map_err(|error| {
            BlobError::new(format!("cannot read {}: {error}", self.files.path(&self.name)))
        })?;
        Ok(bytes.into())
    }
}

impl Drop for FileBlob {
    fn drop(&mut self) {
        if self.temporary.load(Ordering::Acquire) {
            // If that fails, the next start removes it.
            let _ = self.files.remove(&self.name);
        }
    }
}

impl fmt::Debug for FileBlob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FileBlob({}, {} bytes)", self.files.path(&self.name), self.len())
    }
}
