//! A state in a file of its own, and groups that begin with a state. The file is a snapshot like those of a replica: whatever reads these reads it.

use super::{
    FileLog,
    files::{Directory, Files, failed_at},
    format::Identity,
    snapshots::{complete, read_alone},
    stage::{FileBlob, FileStage},
};
use crate::{
    Config, Frozen, ReplicaError, Stage, StateMachine, StorageError,
    replica::{
        background::write_state,
        force_new_group::Source,
        types::{Description, TypeCheck},
    },
};
use std::{
    any::Any,
    io::{self, Write},
    path::Path,
    sync::{Arc, Weak},
    thread::sleep,
    time::{Duration, Instant},
};
use vsr_core::{ClusterId, ProtocolPart, Record, ReplicaId, Snapshot, State};

/// Writes a state that was frozen, with all that a snapshot has. Durable when it returns. Given up, without a file, when nobody holds `is_wanted` any
/// more.
pub(crate) fn write_alone(
    to: &Path,
    owner: &Record,
    part: ProtocolPart,
    frozen: Frozen,
    types: &TypeCheck,
    progress: impl FnMut(u64) + Send + 'static,
    is_wanted: Weak<()>,
) -> Result<Snapshot, ReplicaError> {
    let failed = |error| failed_at(&to.display(), "write", error);
    let name = to.file_name().and_then(|name| name.to_str());
    let name = name.ok_or_else(|| failed(io::ErrorKind::InvalidFilename.into()))?;
    let directory = to.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let files: Arc<dyn Files> = Arc::new(Directory(directory.into()));
    let stage =
        Counted { stage: FileStage::new(files), bytes: 0, progress, is_wanted, rested: Instant::now() };
    let stored_type = frozen.stored_type;
    let state = write_state(frozen, Box::new(stage)).map_err(|error| match error {
        ReplicaError::Storage(error) => {
            StorageError::caused_by(format!("cannot write {}", to.display()), error).into()
        }
        other => other,
    })?;
    let description = types.describe_backup(&state, stored_type)?;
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

/// Reads a file like that, and checks all of it. Whose it is, and what is in it.
pub(crate) fn read_whole(path: &Path) -> Result<(ClusterId, Snapshot, Description), StorageError> {
    read_alone(path, &std::env::temp_dir()).map(|(owner, snapshot, types)| (owner.cluster, snapshot, types))
}

/// Tells how much was written, and leaves time to others.
struct Counted<F> {
    stage: FileStage,
    bytes: u64,
    progress: F,
    is_wanted: Weak<()>,
    /// When it rested the last time.
    rested: Instant,
}

/// How long a backup works before it rests as long.
const SHIFT: Duration = Duration::from_millis(5);

/// Whoever waits for the backup hears of it in time, however slow the disk is.
const REST_MAX: Duration = Duration::from_millis(500);

impl<F> Counted<F> {
    /// A backup has time, and clients have none: half of the processor and of the disk is theirs.
    fn rest(&mut self) {
        let worked = self.rested.elapsed();
        if worked >= SHIFT {
            sleep(worked.min(REST_MAX));
            self.rested = Instant::now();
        }
    }

    fn check(&self) -> io::Result<()> {
        let is_wanted = self.is_wanted.strong_count() > 0;
        is_wanted.then_some(()).ok_or_else(|| io::Error::other("nobody waits for this backup any more"))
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

impl FileLog {
    /// Begins a group with the state that `machine` has, in this directory, which must be empty: millions of entries need not go through the log.
    /// `replica` is the whole group; start it with the same `config`, and [let others join](crate::ReplicaBuilder::join).
    ///
    /// ```
    /// use vsr_actor::{Config, FileLog, ReplicaBuilder, ReplicaId, prelude::*};
    ///
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let directory = std::env::temp_dir().join(format!("vsr-doc-seed-{}", std::process::id()));
    /// let id = ReplicaId(0);
    /// FileLog::new(&directory).seed(id, &Config::default(), Counter { total: 1_000_000 }).await?;
    /// let replica = ReplicaBuilder::new(id, [id], Counter::default()).data_dir(&directory).start().await?;
    /// assert_eq!(replica.client().request(1).await?, 1_000_001);
    /// # replica.shutdown().await?;
    /// # Ok(std::fs::remove_dir_all(&directory)?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// The directory is in use, or the state cannot be written. After a failed write or an interruption, no replica starts in the
    /// directory until the call is repeated: see [`is_interrupted`](Self::is_interrupted).
    pub async fn seed<M: StateMachine>(
        &self,
        replica: ReplicaId,
        config: &Config,
        machine: M,
    ) -> Result<Record, ReplicaError> {
        let mut core = config.core(replica, Vec::new(), 0);
        core.version = M::VERSION;
        self.create_group(|_| Ok((Source::empty(&core), config.cluster)), replica, machine).await
    }
}
