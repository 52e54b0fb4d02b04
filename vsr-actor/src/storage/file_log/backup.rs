//! Writes and reads backup files, and seeds a new group with a state. A backup has the format of a replica's
//! snapshot file.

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

/// Writes a frozen state to a backup file, durably. Stops and leaves no file once `is_wanted` has no strong
/// reference.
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

/// Reads and verifies a backup file. Returns its cluster, its snapshot and the description of its types.
pub(crate) fn read_whole(path: &Path) -> Result<(ClusterId, Snapshot, Description), StorageError> {
    read_alone(path, &std::env::temp_dir()).map(|(owner, snapshot, types)| (owner.cluster, snapshot, types))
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

impl FileLog {
    /// Creates a new group whose initial state is that of `machine`, so that a large data set need not pass
    /// through the log. The directory must be empty. `replica` is the only member: start it with the same
    /// `config`, and [let other replicas join](crate::ReplicaBuilder::join).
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
    /// Returns an error if the directory is in use or the state cannot be written. After a failed write or an
    /// interruption, no replica starts in the directory until the call is repeated: see
    /// [`is_interrupted`](Self::is_interrupted).
    pub async fn seed<M: StateMachine>(
        &self,
        replica: ReplicaId,
        config: &Config,
        machine: M,
    ) -> Result<Record, ReplicaError> {
        let mut core = config.core(replica, Vec::new(), 0);
        (core.version, core.can_log_results) = (M::VERSION, M::RESULT_HOOKS.is_some());
        self.create_group(|_| Ok((Source::empty(&core), config.cluster)), replica, machine).await
    }
}
