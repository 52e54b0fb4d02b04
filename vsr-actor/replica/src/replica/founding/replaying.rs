//! Applies the log from which a new group starts. An archive's log may be larger than the memory (A7).

use super::check_version;
use crate::{
    ErrorChain, ReplicaError, StorageError,
    encoding::on_disk::{Failed, OnDisk},
    replica::machine::Machine,
    util::bugs::Bug,
};
use vsr_core::{Entry, OpNumber, Remains};

/// Changes that take the memory budget divided by this move to the disk.
const CHANGES_SHARE: u64 = 8;

/// Returns the next entry with the last of its operations to apply, or `None` at the end. It may block.
pub(crate) type Continuation =
    Box<dyn FnMut() -> Result<Option<(Entry, OpNumber)>, StorageError> + Send>;

pub(super) struct Replay {
    continuation: Option<Continuation>,
    unsaved_bytes_max: u64,
    /// The simulator plants its bugs on the thread that creates the replay.
    follows_members: bool,
}

impl Replay {
    pub(super) fn new(continuation: Option<Continuation>, memory_bytes: u64) -> Self {
        Self {
            continuation,
            unsaved_bytes_max: memory_bytes / CHANGES_SHARE,
            follows_members: !Bug::IgnoreReconfiguration.is_planted(),
        }
    }

    /// Applies the log of `remains`, and then the continuation. It blocks.
    pub(super) fn run(
        self,
        remains: &mut Remains,
        machine: &mut Machine,
    ) -> Result<(), ReplicaError> {
        machine.version = remains.version();
        apply_runs(remains, machine)?;

        let Some(mut next) = self.continuation else { return Ok(()) };
        while let Some((entry, through)) = next()? {
            // Without this, data that a later version has migrated would start in the version of the base.
            if let Some(membership) = entry.decides().filter(|_| self.follows_members) {
                check_version(&machine.of_type, Some(&membership))?;
                remains.reconfigure(membership);
            }
            remains.extend(entry, through)?;
            apply_runs(remains, machine)?;

            if let Some(state) = machine.on_disk()
                && state.unsaved().newest > self.unsaved_bytes_max
            {
                save_changes(state).map_err(|error| {
                    StorageError::new(format!("cannot store the actors: {}", ErrorChain(&*error)))
                })?;
            }
        }
        Ok(())
    }
}

fn apply_runs(remains: &mut Remains, machine: &mut Machine) -> Result<(), ReplicaError> {
    while let Some((entry, mut range)) = remains.next_run() {
        machine.version = remains.version();
        machine.has_results = remains.logs_results();
        while !range.is_empty() {
            machine.apply(&entry, range.clone())?;
            range.start += machine.applied.ends.len();
        }
    }
    Ok(())
}

fn save_changes(state: &mut dyn OnDisk) -> Result<(), Failed> {
    let Some(plan) = state.checkpoint() else { return Ok(()) };
    let checkpoint = plan()?;
    checkpoint.publish();
    checkpoint.records().flush()?;
    while checkpoint.records().compact()? {}

    drop(state.release());
    Ok(())
}
