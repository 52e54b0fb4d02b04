//! Writes and reads backup files. A backup has the format of a replica's snapshot file.

use super::{
    files::{Directory, Files, failed_at},
    format::Identity,
    snapshots::{complete, header_of, read_alone},
    stage::{FileBlob, FileStage},
};
use crate::{ReplicaError, Stage, StorageError, codec::Description};
use bytes::Bytes;
use std::{
    any::Any,
    io::{self, Write},
    path::Path,
    sync::{Arc, Weak},
    thread::sleep,
    time::{Duration, Instant},
};
use vsr_core::{ClusterId, ProtocolPart, Record, Snapshot, State};

/// Writes a frozen state to a backup file, durably. Stops and leaves no file once `is_wanted` has no strong
/// reference.
/// `write` stages the state, and returns it with its encoded description.
pub(crate) fn write_alone(
    to: &Path,
    owner: &Record,
    part: ProtocolPart,
    write: impl FnOnce(Box<dyn Stage>) -> Result<(State, Vec<u8>), ReplicaError>,
    progress: impl FnMut(u64) + Send + 'static,
    is_wanted: Weak<()>,
) -> Result<Snapshot, ReplicaError> {
    let failed = |error| failed_at(&to.display(), "write", error);
    let name = to.file_name().and_then(|name| name.to_str());
    let name = name.ok_or_else(|| failed(io::ErrorKind::InvalidFilename.into()))?;
    let directory = to.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let files: Arc<dyn Files> = Arc::new(Directory(directory.into()));
    let stage = Counted {
        stage: FileStage::new(files),
        bytes: 0,
        progress,
        is_wanted,
        rested: Instant::now(),
    };
    let (state, description) = write(Box::new(stage))?;
    let snapshot = part.with(state);
    let blob: &dyn Any = &**snapshot.state().blob();
    let blob = blob.downcast_ref::<FileBlob>().expect("it was staged here");
    // The caller has checked this too, but writing the state may have taken minutes.
    if to.symlink_metadata().is_ok() {
        return Err(failed(io::ErrorKind::AlreadyExists.into()).into());
    }
    complete(blob, &snapshot, &Identity::of(owner), &description, name).map_err(failed)?;
    Ok(snapshot)
}

/// The bytes of a backup file, made from a durable snapshot as they are read.
#[doc(hidden)]
#[derive(Debug)]
pub struct BackupReader {
    /// The header, the state, the protocol's part and the types. The next comes last.
    parts: Vec<State>,
    #[cfg(feature = "archive")]
    pub(crate) header: vsr_core::SnapshotHeader,
    offset: u64,
}

impl BackupReader {
    pub(crate) fn new(owner: &Record, snapshot: &Snapshot, types: &Description) -> Self {
        let types = if types.is_empty() { Vec::new() } else { types.encode() };
        let header = header_of(snapshot, Identity::of(owner), &types);
        let state = snapshot.state().clone();
        state.blob().will_be_read();

        // The digests of the small parts are not used.
        let part = |bytes: Bytes| State::new(Arc::new(bytes), 0);
        let protocol = part(snapshot.protocol().clone());
        Self {
            parts: vec![part(types.into()), protocol, state, part(header.into())],
            #[cfg(feature = "archive")]
            header: *snapshot.header(),
            offset: 0,
        }
    }

    /// Returns how many bytes are left.
    #[must_use]
    pub fn left(&self) -> u64 {
        self.parts.iter().map(State::len).sum::<u64>() - self.offset
    }

    /// Returns the next bytes, or none at the end. It blocks, and then pauses for as long as it has worked.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn next_chunk(&mut self, bytes_max: usize) -> io::Result<Bytes> {
        while self.parts.pop_if(|part| part.len() == self.offset).is_some() {
            self.offset = 0;
        }
        let (Some(part), began) = (self.parts.last(), Instant::now()) else {
            return Ok(Bytes::new());
        };
        let chunk = part.read(self.offset, bytes_max).map_err(io::Error::other)?;
        self.offset += chunk.len() as u64;
        sleep(began.elapsed().min(REST_MAX));
        Ok(chunk)
    }
}

/// Reads and verifies a backup file. Returns its cluster, its snapshot and the description of its types.
pub(crate) fn read_whole(
    path: &Path,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<(ClusterId, Snapshot, Description), StorageError> {
    read_alone(path, &std::env::temp_dir(), progress)
        .map(|(owner, snapshot, types)| (owner.cluster, snapshot, types))
}

/// A stage that reports its progress and throttles itself.
struct Counted<F> {
    stage: FileStage,
    bytes: u64,
    progress: F,
    is_wanted: Weak<()>,
    /// The end of the last pause.
    rested: Instant,
}

/// A backup works for this long, and then pauses for as long as it has worked.
const SHIFT: Duration = Duration::from_millis(5);

/// The longest pause, so that the caller keeps seeing progress on a slow disk.
const REST_MAX: Duration = Duration::from_millis(500);

impl<F> Counted<F> {
    /// Leaves half of the CPU and disk time to the clients, because a backup is not urgent.
    fn rest(&mut self) {
        let worked = self.rested.elapsed();
        if worked >= SHIFT {
            sleep(worked.min(REST_MAX));
            self.rested = Instant::now();
        }
    }

    fn check(&self) -> io::Result<()> {
        let is_wanted = self.is_wanted.strong_count() > 0;
        is_wanted.then_some(()).ok_or_else(|| io::Error::other("the backup was cancelled"))
    }
}

impl<F: FnMut(u64)> Write for Counted<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.check()?;
        let written = self.stage.write(bytes)?;
        self.bytes += written as u64;
        (self.progress)(self.bytes);
        self.rest();
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stage.flush()
    }
}

impl<F: FnMut(u64) + Send + 'static> Stage for Counted<F> {
    fn finish(self: Box<Self>) -> io::Result<State> {
        self.check()?;
        self.stage.finish_file()
    }
}
