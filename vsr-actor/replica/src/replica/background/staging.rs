//! Writes the state of an incoming snapshot to its stage, one chunk at a time.

use super::job::Job;
use crate::{ReplicaError, Stage, util::panics::caught};
use std::{future::pending, io};
use vsr_core::{BlobError, Input, StageId, StagePart, Staged};

/// The incoming state. Its stage is either idle, or owned by the job that writes a chunk.
#[derive(Default)]
pub(crate) enum Staging {
    #[default]
    Nothing,
    Resting(Box<dyn Stage>),
    Working(StageId, Job<Outcome>),
}

/// The result of writing a chunk, with the stage if more chunks follow.
type Outcome = Result<(Staged, Option<Box<dyn Stage>>), BlobError>;

impl Staging {
    /// Writes a chunk. The first chunk goes to a `fresh` stage.
    pub(crate) fn add(
        &mut self,
        part: StagePart,
        fresh: impl FnOnce() -> Result<Box<dyn Stage>, ReplicaError>,
    ) -> Result<(), ReplicaError> {
        let fresh = if part.offset == 0 { Some(fresh()?) } else { None };
        let id = part.id;
        let before = std::mem::take(self);
        let job = Job::start(move || {
            let stage = match before {
                Self::Resting(stage) if fresh.is_none() => Some(stage),
                // An unfinished stage is dropped on this thread, because that may wait for the disk.
                Self::Nothing | Self::Resting(_) | Self::Working(..) => fresh,
            };
            caught(|| keep(part, stage)).unwrap_or_else(|panic| Err(BlobError::new(panic)))
        });
        *self = Self::Working(id, job);
        Ok(())
    }

    /// Discards the unfinished state on a background thread, because that may wait for the disk.
    pub(crate) fn give_up(&mut self) {
        let before = std::mem::take(self);
        drop(Job::start(move || drop(before)));
    }

    pub(super) fn is_busy(&self) -> bool {
        matches!(self, Self::Working(..))
    }

    pub(super) async fn done(&mut self) {
        match self {
            Self::Working(_, job) => job.done().await,
            Self::Nothing | Self::Resting(_) => pending().await,
        }
    }

    /// Returns the protocol's input for a chunk that has been written.
    pub(crate) fn take(&mut self) -> Option<Input> {
        let Self::Working(id, job) = self else { return None };
        let id = *id;
        let outcome = job.take()?;

        let outcome = outcome.unwrap_or_else(|| Err(BlobError::new("the runtime was shut down")));
        let (result, stage) = match outcome {
            Ok((staged, stage)) => (Ok(staged), stage),
            Err(error) => (Err(error), None),
        };
        *self = stage.map_or(Self::Nothing, Self::Resting);
        Some(Input::Staged { id, result })
    }
}

fn keep(part: StagePart, stage: Option<Box<dyn Stage>>) -> Outcome {
    let failed = |error: io::Error| BlobError::new(error.to_string());
    let mut stage =
        stage.ok_or_else(|| BlobError::new("the earlier chunks of the snapshot were discarded"))?;
    stage.write_all(&part.bytes.read()?).map_err(failed)?;
    if part.is_last() {
        stage.finish().map(|state| (Staged::Whole(state), None)).map_err(failed)
    } else {
        Ok((Staged::Part, Some(stage)))
    }
}
