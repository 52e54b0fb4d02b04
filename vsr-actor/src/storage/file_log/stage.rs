//! A state on its way into a snapshot: a temporary file, with room in front for the header of the snapshot that it may become.

use super::{
    files::{DataFile, Files},
    format::SECTOR,
    names,
};
use crate::{Stage, util::random::entropy};
use bytes::Bytes;
use std::{
    fmt,
    io::{self, Write},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};
use vsr_core::{Blob, BlobError, State, StateDigest};

/// Where the state begins in the file: behind the snapshot's header.
pub(super) const STATE_AT: u64 = SECTOR as u64;

/// So much is written and flushed at a time, however large the parts are that arrive. A flush of the log waits for the one in front, and
/// the group's clients with it. While a state of 1 GiB arrived, their p99 was about 3 times as long as before with pieces of 1 MiB, 1.7 to
/// 2.1 times with 256 KiB, 1.4 to 1.5 times with 128 KiB and 1.1 times with 64 KiB, at 250, 170, 140 and 120 MB/s.
pub(super) const FLUSHED_AT_ONCE: usize = 128 << 10;

/// More, up to this, where every flush takes long: in small pieces a large state would never be done.
const FLUSHED_AT_ONCE_MAX: usize = 1 << 20;
const SLOW_FLUSH: Duration = Duration::from_millis(4);

/// The stages that one start of a log hands out. Their threads run the user's code, so the log's end does not wait for them. Clones are the same.
#[derive(Clone, Debug)]
pub(super) struct Stages {
    files: Arc<dyn Files>,
    /// How their names begin. Drawn: a stage may be dropped when the next start runs, in this process or in another.
    prefix: String,
    /// How many files they have made; nothing once they may make no more. Locked while one is made.
    made: Arc<Mutex<Option<u64>>>,
}

impl Stages {
    pub(super) fn new(files: Arc<dyn Files>) -> Self {
        Self { files, prefix: names::stage_prefix(entropy()), made: Arc::new(Mutex::new(Some(0))) }
    }

    pub(super) fn stage(&self) -> FileStage {
        let (buffer, at_once) = (Vec::new(), FLUSHED_AT_ONCE);
        FileStage { of: self.clone(), file: None, buffer, at_once, written: 0, digest: StateDigest::new() }
    }

    /// Removes their files, and lets them make no more: who copies or removes the directory next meets none.
    pub(super) fn close(&self) {
        *self.made.lock().unwrap_or_else(PoisonError::into_inner) = None;
        // What fails here is left to the next start.
        for name in self.files.list().iter().flatten().filter(|name| name.starts_with(&self.prefix)) {
            let _ = self.files.remove(name);
        }
    }

    fn create(&self) -> io::Result<FileBlob> {
        let mut made = self.made.lock().unwrap_or_else(PoisonError::into_inner);
        let made = made.as_mut().ok_or_else(|| io::Error::other("the log is closed"))?;
        *made += 1;
        let name = format!("{}{made:x}", self.prefix);
        let (files, file) = (self.files.clone(), self.files.create(&name)?);
        Ok(FileBlob { files, file, name, temporary: AtomicBool::new(true), bytes: AtomicU64::new(0) })
    }
}

/// Takes a state in.
pub(super) struct FileStage {
    of: Stages,
    /// Made with the first byte: a stage is handed out where nothing may block.
    file: Option<Arc<FileBlob>>,
    buffer: Vec<u8>,
    /// So much of it is written and flushed next.
    at_once: usize,
    written: u64,
    digest: StateDigest,
}

/// The state in a file. As long as it belongs to no snapshot the file goes with the last reference.
pub(super) struct FileBlob {
    pub(super) files: Arc<dyn Files>,
    pub(super) file: Arc<dyn DataFile>,
    pub(super) name: String,
    pub(super) temporary: AtomicBool,
    /// Known when all is written.
    bytes: AtomicU64,
}

impl FileStage {
    /// For a caller who waits for it.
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

    /// All is written, and flushed: the log's writer, who needs it later, must not wait for that.
    pub(super) fn finish_file(mut self) -> io::Result<State> {
        self.write_out()?;
        let blob = self.file()?;
        blob.bytes.store(self.written, Ordering::Release);
        Ok(State::new(blob, self.digest.finish()))
    }
}

/// How much to flush next, when a flush of `at_once` bytes took so long. A disk that only stood still for once costs two larger ones.
pub(super) fn after_a_flush(at_once: usize, took: Duration) -> usize {
    if took > SLOW_FLUSH {
        (at_once * 2).min(FLUSHED_AT_ONCE_MAX)
    } else {
        (at_once / 2).max(FLUSHED_AT_ONCE)
    }
}

impl Write for FileStage {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Before more is taken in: what fails takes nothing.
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
    /// The state of a snapshot that is there.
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
