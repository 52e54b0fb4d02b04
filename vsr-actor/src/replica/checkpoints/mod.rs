//! Keeps the records of a state machine on disk: commits its durable checkpoints, compacts, and bounds the changes
//! in memory. All of that blocks, so it runs on other threads.

mod chore;
mod opening;
mod scrub;

pub(super) use opening::{is_checkpoint, open};

use super::{
    background::{Job, Prepare},
    task::ReplicaTask,
};
use crate::{Config, ErrorChain, Frozen, ReplicaError, StorageError};
use chore::Chore;
use scrub::Scrub;
use std::{
    any::Any,
    sync::{Arc, Mutex, PoisonError},
    task::Context,
    time::Duration,
};
use vsr_core::{BlobError, Now, OpNumber, Replica, Snapshot, Time};
use vsr_disk::{Checkpoint, EngineError, Home, Records, Shelf, Whole};

/// Each of the two caches gets one part in this many of the memory. As much again is set aside, because several
/// threads fill it, and the allocator keeps the evicted entries of each.
const CACHE_SHARE: u64 = 8;

/// Changes that take this share of the memory start a checkpoint. At twice as much, applying waits for that.
const CHANGES_SHARE: u64 = 8;

/// Applying also waits while this many checkpoints in a row have failed, because each slows down reads.
const LAYERS_MAX: usize = 4;

/// The pause after a failed commit. Each attempt may fill the disk, so compaction waits longer.
const FLUSH_RETRY: Duration = Duration::from_secs(1);
const COMPACTION_RETRY: Duration = Duration::from_secs(30);

/// Damage does not pass, and each failed compaction ends the scans in progress.
const DAMAGE_RETRY: Duration = Duration::from_secs(3600);

/// A primary whose disk holds up the group tries to hand over this often.
const HAND_OVER_INTERVAL: Duration = Duration::from_secs(10);

/// How long a graceful stop waits for a commit or a compaction. Neither needs to finish.
const STOP_WAIT: Duration = Duration::from_secs(5);

pub(super) fn home(shelf: Arc<dyn Shelf>, config: &Config) -> Home {
    Home { shelf, cache_bytes: config.actor_memory_bytes / CACHE_SHARE }
}

pub(super) fn checkpoint_of(snapshot: &Arc<Snapshot>) -> Option<&Arc<Checkpoint>> {
    let blob: &dyn Any = &**snapshot.whole().state().blob();
    blob.downcast_ref().map(Whole::checkpoint)
}

pub(super) struct Checkpoints {
    shelf: Arc<dyn Shelf>,
    /// Those of the state machine.
    records: Option<Arc<Records>>,
    /// The durable snapshot that was last seen.
    seen: OpNumber,
    /// The names of the engines that this snapshot or a later one may need.
    needed: Arc<Mutex<Vec<u64>>>,
    /// How many more checkpoints it takes until the storage removes a large whole snapshot.
    until_retired: u8,
    flush: Chore<Result<(), EngineError>>,
    compaction: Chore<Result<bool, EngineError>>,
    scrub: Scrub,
    has_reported_damage: bool,
    /// Why the last commit has failed.
    stalled: Option<StorageError>,
    next_hand_over: Time,
}

impl Checkpoints {
    pub(super) fn new(shelf: Arc<dyn Shelf>, opened: Option<&Checkpoint>) -> Self {
        Self {
            shelf,
            records: opened.map(|checkpoint| checkpoint.records().clone()),
            seen: OpNumber(0),
            needed: Arc::default(),
            until_retired: 0,
            flush: Chore::new(),
            compaction: Chore::new(),
            scrub: Scrub::new(opened.is_some()),
            has_reported_damage: false,
            stalled: None,
            next_hand_over: Time(0),
        }
    }

    pub(super) fn is_on_disk(&self) -> bool {
        self.shelf.directory().is_some()
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        [self.flush.deadline(), self.compaction.deadline(), self.scrub.chore.deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Returns whether a job has ended.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> bool {
        self.flush.poll(context) | self.compaction.poll(context) | self.scrub.chore.poll(context)
    }

    /// Waits until nothing writes to the directory any more.
    pub(super) async fn finish(&mut self) {
        let all = async {
            self.flush.finish().await;
            self.compaction.finish().await;
            self.scrub.chore.finish().await;
        };
        drop(tokio::time::timeout(STOP_WAIT, all).await);
    }

    /// Notices a new durable snapshot, and new records.
    fn follow(&mut self, core: &Replica, records: Option<&Arc<Records>>, now: Time, large_bytes: u64) {
        let snapshot = core.durable_snapshot();
        let is_replaced = records.map(Arc::as_ptr) != self.records.as_ref().map(Arc::as_ptr);
        let newer = snapshot.filter(|snapshot| snapshot.op() != self.seen);
        if is_replaced {
            (self.records, self.has_reported_damage) = (records.cloned(), false);
            self.scrub.reset(now);
        }
        if let Some(snapshot) = newer {
            let is_large = checkpoint_of(snapshot).is_none() && snapshot.state().len() >= large_bytes;
            self.until_retired = if is_large { 2 } else { self.until_retired.saturating_sub(1) };
            (self.seen, self.flush.due) = (snapshot.op(), Some(now));
        }
        if is_replaced || newer.is_some() {
            let names = records.into_iter().chain(snapshot.and_then(checkpoint_of).map(|it| it.records()));
            *self.needed.lock().unwrap_or_else(PoisonError::into_inner) = names.map(|it| it.name()).collect();
        }
    }

    fn take_outcomes(&mut self, now: Time) {
        match self.flush.take() {
            Some(Ok(())) => {
                self.stalled
                    .take()
                    .inspect(|_| tracing::info!(target: "vsr::actors", "checkpoints are written again"));
                self.compaction.due.get_or_insert(now);
            }
            Some(Err(error)) => {
                let error = StorageError::caused_by("cannot commit a checkpoint of the actors", error);
                if self.stalled.is_none() {
                    tracing::error!(target: "vsr::actors", error = %ErrorChain(&error), "writes will wait for the disk");
                }
                (self.stalled, self.flush.due) = (Some(error), Some(now.after(FLUSH_RETRY)));
            }
            None => {}
        }
        match self.compaction.take() {
            Some(Ok(true)) => self.compaction.due = Some(now),
            Some(Err(error)) => {
                tracing::warn!(target: "vsr::actors", error = %ErrorChain(&error), "cannot compact the actors on disk");
                let is_damaged = matches!(error, EngineError::Damaged { .. });
                self.compaction.due =
                    Some(now.after(if is_damaged { DAMAGE_RETRY } else { COMPACTION_RETRY }));
            }
            Some(Ok(false)) | None => {}
        }
    }

    fn start_jobs(&mut self, core: &Replica, now: Time) {
        if self.flush.is_due(now) {
            let (shelf, needed) = (self.shelf.clone(), self.needed.clone());
            let checkpoint = core.durable_snapshot().and_then(checkpoint_of).cloned();
            self.flush.start(move || {
                checkpoint.iter().for_each(Checkpoint::publish);
                let needed = needed.lock().unwrap_or_else(PoisonError::into_inner).clone();
                shelf.remove_others(&needed);
                checkpoint.map_or(Ok(()), |checkpoint| checkpoint.records().flush())
            });
        }
        if self.compaction.is_due(now) {
            let records = self.records.clone();
            self.compaction.start(move || records.map_or(Ok(false), |records| records.compact()));
        }
    }
}

/// Snapshots and reads may outlive the replica, and its next start needs the engine.
impl Drop for Checkpoints {
    fn drop(&mut self) {
        self.records.iter().for_each(|records| records.close());
    }
}

impl ReplicaTask {
    /// Freezes the changes for a checkpoint, unless the state needs a whole snapshot.
    pub(super) fn begin_checkpoint(&mut self, now: Time) -> Option<Prepare> {
        let (checkpoints, machine) = (self.checkpoints.as_mut()?, self.user.machine.on_disk()?);
        let plan = machine.checkpoint()?;
        checkpoints.follow(
            &self.core,
            machine.records(),
            now,
            self.config.actor_memory_bytes / CHANGES_SHARE,
        );
        let previous = self.core.durable_snapshot().and_then(checkpoint_of).cloned();
        Some(Box::new(move || {
            previous.iter().for_each(Checkpoint::publish);
            let checkpoint = plan().map_err(|error| BlobError::new(ErrorChain(&*error).to_string()))?;
            let whole = checkpoint.whole();
            Ok((Frozen::new(move |to| checkpoint.write(to)), Some(whole)))
        }))
    }

    pub(super) fn checkpoint_stalled(&self) -> Option<&StorageError> {
        self.checkpoints.as_ref()?.stalled.as_ref()
    }

    /// Does what the records need at the end of a turn.
    pub(super) fn tend_records(&mut self, now: Now) -> Result<(), ReplicaError> {
        let is_stopping = self.is_shutting_down();
        let Self { checkpoints: Some(checkpoints), core, config, .. } = self else { return Ok(()) };
        let Some(machine) = self.user.machine.on_disk() else { return Ok(()) };
        let (time, bytes_max) = (now.monotonic, (config.actor_memory_bytes / CHANGES_SHARE).max(1));
        checkpoints.follow(core, machine.records(), time, bytes_max);
        checkpoints.take_outcomes(time);
        machine.release().into_iter().for_each(|layers| drop(Job::start(move || drop(layers))));
        if let Some(records) = machine.records() {
            if let Some(error) = records.fault() {
                return Err(stopped_by(error).into());
            }
            checkpoints.scrub.advance(records, time);
            if let Some(error) = records.damage().filter(|_| !checkpoints.has_reported_damage) {
                checkpoints.has_reported_damage = true;
                tracing::error!(target: "vsr::actors", %error, "found damage that no call has needed yet: replace this replica's storage");
            }
        }
        if is_stopping {
            (checkpoints.flush.due, checkpoints.compaction.due) = (None, None);
        }
        checkpoints.start_jobs(core, time);

        let unsaved = machine.unsaved();
        if unsaved.newest >= bytes_max || checkpoints.until_retired > 0 && machine.records().is_some() {
            core.request_snapshot();
        }
        let is_held = unsaved.layers >= LAYERS_MAX
            || unsaved.layers > 0 && unsaved.newest + unsaved.behind_first >= 2 * bytes_max;
        core.set_applying_held(is_held);
        let is_stuck =
            is_held && self.background.snapshots.failed.is_some() || self.executing.waits_for_disk();
        if is_stuck && core.is_primary() && time >= checkpoints.next_hand_over {
            checkpoints.next_hand_over = time.after(HAND_OVER_INTERVAL);
            tracing::warn!(target: "vsr::actors", "calls wait for this primary's disk, so it hands over if it can");
            drop(core.hand_over(now, None, &mut self.effects));
        }
        Ok(())
    }
}

fn stopped_by(error: &Arc<EngineError>) -> StorageError {
    let what = match **error {
        EngineError::Damaged { .. } => {
            "cannot go on with damaged actors. After a restart, this replica fetches them from the other replicas; a group of one needs its backup"
        }
        _ => "cannot read the actors on disk: check the disk, and restart the replica",
    };
    StorageError::caused_by(what, error.clone())
}
