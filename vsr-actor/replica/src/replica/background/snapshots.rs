//! Serializes the replica's state and combines it with the protocol's part into a snapshot. The state is
//! streamed into a stage, so it need not fit into memory.

use super::{job::Job, same_thread::SameThread};
use crate::{
    ErrorChain, Frozen, ReplicaError, Stage, StorageError, codec::UnreadableState, error::called,
    replica::types::TypeCheck,
};
use std::{
    future::pending,
    io::{self, Write},
    sync::{Arc, Weak},
};
use vsr_core::{BlobError, OpNumber, ProtocolPart, Snapshot, State};

/// The snapshot that is being written, if one is.
#[derive(Default)]
pub(crate) struct Snapshots {
    writing: Option<Writing>,
    checkpoints: SameThread,
    /// Why the last snapshot failed, if it did.
    pub(crate) failed: Option<BlobError>,
}

struct Writing {
    op: OpNumber,
    job: Job<Written>,
    /// Dropping this cancels the job, so that a process need not wait for a snapshot after its replica has
    /// stopped.
    _wanted: Arc<()>,
}

/// The outer error comes from user code and is fatal. The inner one comes from the storage, and may be
/// temporary.
type Written<T = Arc<Snapshot>> = Result<Result<T, BlobError>, ReplicaError>;

/// Returns the state to write. For a checkpoint, it also returns the whole state, and it may block.
pub(crate) type Prepare = Box<dyn FnOnce() -> Result<(Frozen, Option<State>), BlobError> + Send>;

impl Snapshots {
    /// Starts writing a snapshot, and cancels the previous one if it is unfinished.
    pub(crate) fn write(
        &mut self,
        part: ProtocolPart,
        prepare: Prepare,
        stage: Box<dyn Stage>,
        types: TypeCheck,
        has_records_on_disk: bool,
    ) {
        let wanted = Arc::new(());
        let is_wanted = Arc::downgrade(&wanted);
        let op = part.op();

        let work = move || {
            let (frozen, whole) = match called("snapshot", prepare)? {
                Ok(prepared) => prepared,
                Err(error) => return Ok(Err(error)),
            };
            let stored_type = frozen.stored_type;
            let state = write_out(frozen, Watched { stage, failed: None, is_wanted })?;

            // The description must be durable before the snapshot replaces the log.
            let described = |state| types.check_written(&state, stored_type).map(|()| state);
            let state = state.and_then(|state| {
                described(state).map_err(|error| BlobError::new(ErrorChain(&error).to_string()))
            });

            Ok(state.map(|state| {
                Arc::new(whole.into_iter().fold(part.with(state), Snapshot::with_whole_state))
            }))
        };

        let job = if has_records_on_disk { self.checkpoints.start(work) } else { Job::start(work) };
        self.writing = Some(Writing { op, job, _wanted: wanted });
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    pub(crate) async fn done(&mut self) {
        match &mut self.writing {
            Some(writing) => writing.job.done().await,
            None => pending().await,
        }
    }

    /// Returns the snapshot and its op-number, once it is written.
    pub(crate) fn take(&mut self) -> Option<(OpNumber, Written)> {
        let Writing { op, job, .. } = self.writing.as_mut()?;
        let op = *op;
        let written = job.take()?;
        self.writing = None;

        let written = written.unwrap_or_else(|| Err(abandoned()));
        self.failed = written.as_ref().ok().and_then(|snapshot| snapshot.as_ref().err().cloned());
        Some((op, written))
    }
}

/// Writes a state on the calling thread.
pub(crate) fn write_state(frozen: Frozen, stage: Box<dyn Stage>) -> Result<State, ReplicaError> {
    let wanted = Arc::new(());
    let written =
        write_out(frozen, Watched { stage, failed: None, is_wanted: Arc::downgrade(&wanted) })?;
    written.map_err(|error| StorageError::caused_by("cannot store the state", error).into())
}

fn write_out(frozen: Frozen, mut stage: Watched) -> Written<State> {
    let written = called("snapshot", || frozen.write(&mut stage))?;
    // Check the stage first: user code may have failed because of it, or ignored its error.
    if let Some(reason) = stage.failed {
        return Ok(Err(reason));
    }
    if let Err(error) = written {
        let reason = error.to_string();
        // An unreadable state is not fatal, because the log still has every operation.
        let unreadable = error.get_ref().is_some_and(|error| error.is::<UnreadableState>());
        let failed = ReplicaError::Callback { callback: "snapshot", reason: reason.clone() };
        return if unreadable { Ok(Err(BlobError::new(reason))) } else { Err(failed) };
    }
    let finished = called("stage", || stage.stage.finish())?;
    Ok(finished.map_err(|error| BlobError::new(error.to_string())))
}

/// A stage that remembers its first error, and refuses writes once the snapshot is cancelled.
struct Watched {
    stage: Box<dyn Stage>,
    failed: Option<BlobError>,
    is_wanted: Weak<()>,
}

impl Watched {
    fn watch<T>(&mut self, act: impl FnOnce(&mut dyn Stage) -> io::Result<T>) -> io::Result<T> {
        let result = if self.is_wanted.strong_count() > 0 {
            act(&mut *self.stage)
        } else {
            Err(io::Error::other("the snapshot was cancelled"))
        };
        result.inspect_err(|error| {
            if error.kind() != io::ErrorKind::Interrupted {
                self.failed.get_or_insert_with(|| BlobError::new(error.to_string()));
            }
        })
    }
}

impl Write for Watched {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.watch(|stage| stage.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.watch(|stage| stage.flush())
    }
}

fn abandoned() -> ReplicaError {
    ReplicaError::Callback { callback: "snapshot", reason: "the runtime was shut down".into() }
}
