//! Applies the log from which a new group starts. An archive's log may be larger than the memory (A7).

use super::check_version;
use crate::{
    Commit, ErrorChain, ReplicaError, StorageError,
    encoding::{
        on_disk::{Failed, OnDisk},
        results::{Horizon, Sequel},
    },
    replica::machine::Machine,
    util::bugs::Bug,
};
use vsr_core::{Entry, OpNumber, Remains};

/// Changes that take the memory budget divided by this move to the disk.
const CHANGES_SHARE: u64 = 8;

/// The log that follows a base.
pub(crate) trait Continuation: Send {
    /// Returns the next entry with the last of its operations to apply, which is `None` behind the cut. It may block.
    fn next(&mut self) -> Result<Option<(Entry, Option<OpNumber>)>, StorageError>;

    /// Describes the entries, once all were taken. `None` if the new group shall not learn what has followed the cut.
    fn horizon(&self) -> Option<Horizon>;
}

pub(super) struct Replay {
    continuation: Option<Box<dyn Continuation>>,
    unsaved_bytes_max: u64,
    /// The simulator plants its bugs on the thread that creates the replay.
    follows_members: bool,
}

impl Replay {
    pub(super) fn new(continuation: Option<Box<dyn Continuation>>, memory_bytes: u64) -> Self {
        Self {
            continuation,
            unsaved_bytes_max: memory_bytes / CHANGES_SHARE,
            follows_members: !Bug::IgnoreReconfiguration.is_planted(),
        }
    }

    /// Applies the log of `remains`, and then the continuation. It blocks.
    pub(super) fn run(
        mut self,
        remains: &mut Remains,
        machine: &mut Machine,
    ) -> Result<(), ReplicaError> {
        machine.version = remains.version();
        apply_runs(remains, machine)?;

        let Some(mut log) = self.continuation.take() else { return Ok(()) };
        let lost = self.apply_up_to_cut(&mut *log, remains, machine)?;

        let Some(mut sequel) = machine.get().sequel() else {
            if lost.is_some() && machine.of_type.can_log_results {
                tracing::warn!(target: "vsr::archive", "the restored actors are from before their first change or before \
                    format 7, so they cannot record what has followed: see `archive effects`");
            }
            return Ok(());
        };
        let cut = remains.op();
        if let Some((mut lost_group, first)) = lost {
            let mut next = Some(first);
            while let Some(entry) = next {
                follow(&mut *sequel, &mut lost_group, entry, cut)?;
                next = log.next()?.map(|(entry, _)| entry);
            }
        }

        let Some(horizon) = log.horizon() else { return Ok(()) };
        sequel.finish(cut.0, horizon);
        self.record(&mut *sequel, machine)
    }

    /// Returns the first entry that has an operation behind the cut, with the group as it was before that entry.
    fn apply_up_to_cut(
        &self,
        log: &mut dyn Continuation,
        remains: &mut Remains,
        machine: &mut Machine,
    ) -> Result<Option<(Remains, Entry)>, ReplicaError> {
        while let Some((entry, through)) = log.next()? {
            let lost = (through != Some(entry.last())).then(|| (remains.clone(), entry.clone()));
            if let Some(through) = through {
                self.apply(entry, through, remains, machine)?;
            }
            if lost.is_some() {
                return Ok(lost);
            }
        }
        Ok(None)
    }

    fn apply(
        &self,
        entry: Entry,
        through: OpNumber,
        remains: &mut Remains,
        machine: &mut Machine,
    ) -> Result<(), ReplicaError> {
        // Without this, data that a later version has migrated would start in the version of the base.
        if let Some(membership) = entry.decides().filter(|_| self.follows_members) {
            check_version(&machine.of_type, Some(&membership))?;
            remains.reconfigure(membership);
        }
        remains.extend(entry, through)?;
        apply_runs(remains, machine)?;
        self.limit_memory(machine)
    }

    /// Stores what the sequel has found in the restored state.
    fn record(&self, sequel: &mut dyn Sequel, machine: &mut Machine) -> Result<(), ReplicaError> {
        while let Some((commit, result)) =
            sequel.next_result(machine.get().share()).map_err(unfollowed)?
        {
            machine.get_mut().apply_unlogged(&commit, result).map_err(unfollowed)?;
            self.limit_memory(machine)?;
        }
        Ok(())
    }

    fn limit_memory(&self, machine: &mut Machine) -> Result<(), ReplicaError> {
        if let Some(state) = machine.on_disk()
            && state.unsaved().newest > self.unsaved_bytes_max
        {
            save_changes(state).map_err(|error| {
                StorageError::new(format!("cannot store the actors: {}", ErrorChain(&*error)))
            })?;
        }
        Ok(())
    }
}

/// Shows the sequel those operations of an entry that the lost group has applied behind the cut.
fn follow(
    sequel: &mut dyn Sequel,
    lost_group: &mut Remains,
    entry: Entry,
    cut: OpNumber,
) -> Result<(), ReplicaError> {
    let last = entry.last();
    lost_group.extend(entry, last)?;

    while let Some((entry, run)) = lost_group.next_run() {
        for index in run.filter(|index| entry.op(*index) > cut) {
            let commit = Commit::of(&entry, index).in_version(lost_group.version());
            sequel.follow(&commit, &entry.operation(index)).map_err(unfollowed)?;
        }
    }
    Ok(())
}

fn unfollowed(reason: String) -> ReplicaError {
    let what = format!(
        "cannot find out what has happened after the restored moment: {reason}. If a later release has written the \
         archive, restore with a binary of that release"
    );
    StorageError::new(what).for_a_person().into()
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
