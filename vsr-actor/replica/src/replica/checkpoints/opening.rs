//! Opens the records that a stored checkpoint belongs to, before the protocol starts.

use crate::{
    Persisted, StorageError,
    replica::{background::Job, machine::StateReader},
};
use std::{io, sync::Arc};
use vsr_core::{Restored, Snapshot, State};
use vsr_disk::{Checkpoint, EngineError, EngineSet, RecordsConfig};

/// Returns whether a state is a checkpoint, which holds only changes. May block.
pub(in crate::replica) fn is_checkpoint(state: &State) -> Result<bool, EngineError> {
    let start = state.read(0, Checkpoint::MAGIC.len());
    let start = start.map_err(|error| EngineError::Source(io::Error::other(error)))?;
    Ok(*start == Checkpoint::MAGIC)
}

/// What a start has found of the records.
pub(in crate::replica) enum Found {
    /// The snapshot needs none, or there is no snapshot.
    Nothing,
    Intact(Arc<Checkpoint>),
    /// The replica keeps its log, and fetches the state from the others (rule F14).
    Damaged,
}

/// Opens the records, if the snapshot is a checkpoint.
pub(in crate::replica) async fn open(
    records_config: &RecordsConfig,
    restored: &mut Restored,
    persisted: &Persisted,
) -> Result<Found, StorageError> {
    let Some(snapshot) = restored.snapshot.clone() else { return Ok(Found::Nothing) };
    let records_config = records_config.clone();
    let has_peers = restored.record.as_ref().is_some_and(|record| {
        record
            .membership
            .iter()
            .flat_map(|group| &group.members)
            .any(|voter| voter.id != record.replica)
    });

    let mut job = Job::start(move || {
        let open = || {
            let checkpoint = Checkpoint::open(
                &records_config,
                &mut StateReader::new(snapshot.state()),
                has_peers,
            )?;
            Ok((
                Snapshot::clone(&snapshot).with_whole_state(checkpoint.full_snapshot()),
                checkpoint,
            ))
        };
        if is_checkpoint(snapshot.state())? {
            return open().map(Some);
        }
        // A whole state is loaded into a new engine, which may need the space of those that earlier starts have left.
        records_config.engine_set.remove_others(&[]);
        Ok(None)
    });
    job.done().await;

    match job.take().flatten().ok_or_else(|| StorageError::new("the runtime was shut down"))? {
        Ok(None) => Ok(Found::Nothing),
        Ok(Some((snapshot, checkpoint))) => {
            restored.snapshot = Some(Arc::new(snapshot));
            Ok(Found::Intact(checkpoint))
        }
        Err(error @ EngineError::Damaged { .. }) if has_peers => {
            persisted.note(format!(
                "{error}. The replica keeps its log and its vote, and will fetch the actors from the other replicas"
            ));
            Ok(Found::Damaged)
        }
        Err(error @ EngineError::Damaged { .. }) => Err(StorageError::new(format!(
            "{error}. This group has no other voter: restore it from a backup"
        ))
        .for_a_person()),
        Err(error @ EngineError::Unreadable(_)) => {
            Err(StorageError::new(error.to_string()).for_a_person())
        }
        Err(error) => Err(StorageError::caused_by("cannot open the actors on disk", error)),
    }
}

/// Returns the last erasure that this replica has finished. A replica that has lost its log or its records
/// forgets it, because it may fetch data from before that erasure, and must then repeat it.
pub(in crate::replica) async fn last_erasure(
    engine_set: Arc<dyn EngineSet>,
    has_state: bool,
) -> Option<u64> {
    engine_set.directory()?;
    let mut job = Job::start(move || {
        if !has_state {
            engine_set.forget_erased();
        }
        engine_set.erased().filter(|_| has_state)
    });
    job.done().await;
    job.take().flatten().flatten()
}
