//! The own state is written out, and with what the protocol adds it becomes a snapshot. It goes into its stage as it is written: it is
//! nowhere whole, unless the stage keeps it so.

use super::job::Job;
use crate::{
    ErrorChain, Frozen, ReplicaError, Stage, StorageError, codec::UnreadableState, replica::types::TypeCheck,
    util::panics::called,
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
    /// Why the last one came to nothing, if it did.
    pub(crate) failed: Option<BlobError>,
}

struct Writing {
    op: OpNumber,
    job: Job<Written>,
    /// As long as it is there somebody wants the snapshot: the process of a replica that has ended must not wait for a state that nobody
    /// will read.
    _wanted: Arc<()>,
}

/// The outer error is that of the user's code, which must not fail; the inner one is the storage's, which may have no room today.
type Written<T = Arc<Snapshot>> = Result<Result<T, BlobError>, ReplicaError>;

impl Snapshots {
    /// Writes `frozen` out. If the one before is not done, the protocol does not want it any more.
    pub(crate) fn write(
        &mut self,
        part: ProtocolPart,
        frozen: Frozen,
        stage: Box<dyn Stage>,
        types: TypeCheck,
    ) {
        let wanted = Arc::new(());
        let is_wanted = Arc::downgrade(&wanted);
        let (op, stored_type) = (part.op(), frozen.stored_type);
        let job = Job::start(move || {
            let state = write_out(frozen, Watched { stage, failed: None, is_wanted })?;
            // The description must be durable before the snapshot replaces the log.
            let described = |state| types.check_written(&state, stored_type).map(|()| state);
            let state = state.and_then(|state| {
                described(state).map_err(|error| BlobError::new(ErrorChain(&error).to_string()))
            });
            Ok(state.map(|state| Arc::new(part.with(state))))
        });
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

    /// The snapshot of an op, once it is written.
    pub(crate) fn take(&mut self) -> Option<(OpNumber, Written)> {
        let Writing { op, job, .. } = self.writing.as_mut()?;
        let (op, written) = (*op, job.take()?);
        self.writing = None;
        let written = written.unwrap_or_else(|| Err(abandoned()));
        self.failed = written.as_ref().ok().and_then(|snapshot| snapshot.as_ref().err().cloned());
        Some((op, written))
    }
}

/// Writes out a state that somebody waits for.
pub(crate) fn write_state(frozen: Frozen, stage: Box<dyn Stage>) -> Result<State, ReplicaError> {
    let wanted = Arc::new(());
    let written = write_out(frozen, Watched { stage, failed: None, is_wanted: Arc::downgrade(&wanted) })?;
    written.map_err(|error| StorageError::caused_by("the state cannot be kept", error).into())
}

fn write_out(frozen: Frozen, mut stage: Watched) -> Written<State> {
    let written = called("snapshot", || frozen.write(&mut stage))?;
    // It may be that the user's code fails because the stage did; or that it looks away.
    if let Some(reason) = stage.failed {
        return Ok(Err(reason));
    }
    if let Err(error) = written {
        let reason = error.to_string();
        // The log still has it all, and the replica goes on.
        let unreadable = error.get_ref().is_some_and(|error| error.is::<UnreadableState>());
        let failed = ReplicaError::Callback { callback: "snapshot", reason: reason.clone() };
        return if unreadable { Ok(Err(BlobError::new(reason))) } else { Err(failed) };
    }
    let finished = called("stage", || stage.stage.finish())?;
    Ok(finished.map_err(|error| BlobError::new(error.to_string())))
}

/// Remembers whether it was the stage that failed, and takes nothing more when nobody wants the snapshot.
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
            Err(io::Error::other("nobody wants this snapshot any more"))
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
