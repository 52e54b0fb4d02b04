//! Keeps the records of a state machine on disk: commits its durable checkpoints, compacts, and bounds the changes
//! in memory. All of that blocks, so it runs on other threads.

mod background_job;
mod erasing;
mod on_task;
mod opening;
mod pacing;
mod rewriting;
mod scrub;
mod shortages;
mod space;
mod stall;

pub(super) use opening::{Found, is_checkpoint, last_erasure, open};

use super::background::Job;
use crate::{Config, ErrorChain, LogStorage, encoding::on_disk::OnDisk};
use background_job::BackgroundJob;
use erasing::Erasing;
use pacing::Pacing;
use parking_lot::Mutex;
use rewriting::Rewriting;
use scrub::Scrub;
use shortages::Shortages;
use space::SpaceWatch;
use stall::Stall;
use std::{any::Any, sync::Arc, task::Context, time::Duration};
use vsr_core::{Now, OpNumber, Replica, Snapshot, Time};
use vsr_disk::{Checkpoint, EngineError, EngineSet, FullSnapshot, Records, RecordsConfig};

/// Each of the two caches gets the memory budget divided by this. As much again is set aside,
/// because several threads fill a cache, and the allocator keeps the evicted entries of each
/// thread.
const CACHE_SHARE: u64 = 8;

/// Changes that take this share of the memory start a checkpoint. At twice as much, applying waits for that.
const CHANGES_SHARE: u64 = 8;

/// The log takes the budget divided by this, or the minimum, which holds the largest pipeline.
const LOG_SHARE: u64 = 2;
const LOG_BYTES_MIN: u64 = 16 << 20;

/// The same for the replies that the sessions keep. A checkpoint copies them twice.
const REPLY_SHARE: u64 = 16;
const REPLY_BYTES_MIN: u64 = 4 << 20;

/// Applying also waits while this many checkpoints in a row have failed, because each slows down reads.
const LAYERS_MAX: usize = 4;

/// The pause after a failed commit. Each attempt may fill the disk, so compaction waits longer.
const FLUSH_RETRY: Duration = Duration::from_secs(1);
const COMPACTION_RETRY: Duration = Duration::from_secs(30);

/// The pause after damage was found. Damage is permanent, and each failed compaction ends the scans
/// in progress.
const DAMAGE_RETRY: Duration = Duration::from_secs(3600);

/// A primary whose disk holds up the group tries to hand over this often.
const HAND_OVER_INTERVAL: Duration = Duration::from_secs(10);

/// How long a graceful stop waits for a commit or a compaction. Neither needs to finish.
const STOP_WAIT: Duration = Duration::from_secs(5);

/// A step of a rewrite takes the memory budget divided by this, within these bounds. Commits wait
/// for the step.
const REWRITE_SHARE: u64 = 32;
const REWRITE_BYTES_MIN: u64 = 4 << 20;
const REWRITE_BYTES_MAX: u64 = 32 << 20;

/// How often a checkpoint is taken while a rewrite waits for scans, because the last checkpoint may
/// keep the old files for a reader that has gone.
const EAGER_CHECKPOINTS: Duration = Duration::from_secs(10);

fn retry_pause(error: &EngineError) -> Duration {
    if error.may_pass() { COMPACTION_RETRY } else { DAMAGE_RETRY }
}

pub(super) fn records_config(engine_set: Arc<dyn EngineSet>, config: &Config) -> RecordsConfig {
    RecordsConfig { engine_set, cache_bytes: config.actor_memory_bytes / CACHE_SHARE }
}

/// Makes the protocol's memory follow the budget. Limits of the log that are configured explicitly apply instead.
pub(super) fn bound_memory(core: &mut vsr_core::Config, budget: u64) {
    let usual = vsr_core::Limits::default();
    let is_usual = core.limits.log_ops_max == usual.log_ops_max
        && core.limits.log_bytes_max == usual.log_bytes_max;
    core.log_memory_bytes = is_usual.then_some((budget / LOG_SHARE).max(LOG_BYTES_MIN));
    core.reply_memory_bytes = Some((budget / REPLY_SHARE).max(REPLY_BYTES_MIN));
}

pub(super) fn checkpoint_of(snapshot: &Arc<Snapshot>) -> Option<&Arc<Checkpoint>> {
    let blob: &dyn Any = &**snapshot.whole().state().blob();
    blob.downcast_ref().map(FullSnapshot::checkpoint)
}

pub(super) struct Checkpoints {
    engine_set: Arc<dyn EngineSet>,
    /// The state machine's records.
    records: Option<Arc<Records>>,
    /// The durable snapshot that was last seen.
    seen: OpNumber,
    /// The last checkpoint that the engine is known to have.
    flushed: OpNumber,
    /// The names of the engines that this snapshot or a later one may need.
    needed: Arc<Mutex<Vec<u64>>>,
    /// How many more checkpoints it takes until the storage removes a large whole snapshot.
    until_retired: u8,
    flush: BackgroundJob<Result<OpNumber, EngineError>>,
    compaction: BackgroundJob<Result<bool, EngineError>>,
    scrub: Scrub,
    pacing: Pacing,
    has_reported_damage: bool,
    stall: Stall,
    space: SpaceWatch,
    shortages: Shortages,
    rewriting: Rewriting,
    erasing: Erasing,
    next_eager_checkpoint: Time,
    next_hand_over: Time,
}

impl Checkpoints {
    pub(super) fn new(engine_set: Arc<dyn EngineSet>, opened: Option<&Checkpoint>) -> Self {
        Self {
            engine_set,
            records: opened.map(|checkpoint| checkpoint.records().clone()),
            seen: OpNumber(0),
            flushed: OpNumber(0),
            needed: Arc::new(Mutex::new(Vec::from_iter(
                opened.map(|checkpoint| checkpoint.records().name()),
            ))),
            until_retired: 0,
            flush: BackgroundJob::new(),
            compaction: BackgroundJob::new(),
            scrub: Scrub::new(opened.is_some()),
            pacing: Pacing::default(),
            has_reported_damage: false,
            stall: Stall::new(),
            space: SpaceWatch::new(),
            shortages: Shortages::default(),
            rewriting: Rewriting::new(),
            erasing: Erasing::new(),
            next_eager_checkpoint: Time(0),
            next_hand_over: Time(0),
        }
    }

    pub(super) fn is_on_disk(&self) -> bool {
        self.engine_set.directory().is_some()
    }

    /// Notes that a backup waits for a checkpoint that includes `op`.
    pub(super) fn hurry_through(&mut self, op: OpNumber) {
        self.pacing.hurry_through(op);
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        [
            self.flush.deadline(),
            self.compaction.deadline(),
            self.scrub.job.deadline(),
            self.stall.probe.deadline(),
            self.space.job.deadline(),
            self.rewriting.job.deadline(),
            self.erasing.job.deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Returns whether a job has ended.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> bool {
        self.flush.poll(context)
            | self.compaction.poll(context)
            | self.scrub.job.poll(context)
            | self.stall.probe.poll(context)
            | self.space.job.poll(context)
            | self.rewriting.job.poll(context)
            | self.erasing.job.poll(context)
    }

    /// Waits until nothing writes to the directory any more.
    pub(super) async fn finish(&mut self) {
        let all = async {
            self.flush.finish().await;
            self.compaction.finish().await;
            self.scrub.job.finish().await;
            self.rewriting.job.finish().await;
            self.erasing.job.finish().await;
        };
        drop(tokio::time::timeout(STOP_WAIT, all).await);
    }

    /// Gives up the earlier records, because the log now starts with a whole state.
    pub(super) fn need_no_records(&self) {
        self.needed.lock().clear();
    }

    /// Removes what a failed restore has written.
    pub(super) fn remove_unneeded(&self) -> Job<()> {
        let engine_set = self.engine_set.clone();
        let needed = self.needed.lock().clone();
        Job::start(move || engine_set.remove_others(&needed))
    }

    /// Notices a new durable snapshot, and new records.
    fn follow(
        &mut self,
        core: &Replica,
        records: Option<&Arc<Records>>,
        now: Time,
        large_bytes: u64,
    ) {
        let snapshot = core.durable_snapshot();
        let is_replaced = records.map(Arc::as_ptr) != self.records.as_ref().map(Arc::as_ptr);
        let newer = snapshot.filter(|snapshot| snapshot.op() != self.seen);

        if is_replaced {
            self.records = records.cloned();
            self.has_reported_damage = false;
            self.scrub.reset(now);
            self.rewriting = Rewriting::new();
            self.erasing = Erasing::new();
            self.flushed = OpNumber(0);
        }

        if let Some(snapshot) = newer {
            let is_large =
                checkpoint_of(snapshot).is_none() && snapshot.state().len() >= large_bytes;
            self.until_retired = if is_large { 2 } else { self.until_retired.saturating_sub(1) };
            self.seen = snapshot.op();
            self.flush.due = Some(now);
        }

        if is_replaced || newer.is_some() {
            let in_use = records
                .into_iter()
                .chain(snapshot.and_then(checkpoint_of).map(|checkpoint| checkpoint.records()));
            *self.needed.lock() = in_use.map(|records| records.name()).collect();
        }
    }

    fn take_outcomes(&mut self, now: Time) {
        match self.flush.take() {
            Some(Ok(op)) => {
                self.flushed = op;
                self.stall.note_commit(None);
                self.compaction.due.get_or_insert(now);
                self.space.measure_soon();
            }
            Some(Err(error)) => {
                self.stall.note_commit(Some(error));
                self.flush.due = Some(now.after(FLUSH_RETRY));
            }
            None => {}
        }

        match self.compaction.take() {
            Some(Ok(true)) => self.compaction.due = Some(now),
            Some(Err(error)) => {
                tracing::warn!(target: "vsr::actors", error = %ErrorChain(&error), "cannot compact the actors on disk");
                self.compaction.due = Some(now.after(retry_pause(&error)));
            }
            Some(Ok(false)) | None => {}
        }
    }

    /// Keeps the files near the size of the records, and free of what was deleted.
    fn tidy(
        &mut self,
        machine: &mut dyn OnDisk,
        storage: &mut dyn LogStorage,
        core: &mut Replica,
        config: &Config,
        now: Now,
    ) {
        let time = now.monotonic;
        let status = machine.disk_status();
        if self.rewriting.take_outcome(status, time) {
            self.compaction.due.get_or_insert(time);
            self.space.measure_soon();
        }
        status.rewritten_bytes.take_if(|_| self.rewriting.is_idle());
        let engine_bytes = self.space.take_outcome(status, config);
        self.space.start_job(&self.engine_set, status, time, core.last_applied());

        if status.is_nearly_full() && self.space.take_early_checkpoint(machine.actor_count(), time)
        {
            core.request_snapshot();
        }
        if self.rewriting.awaits_scans.is_some() && time >= self.next_eager_checkpoint {
            self.next_eager_checkpoint = time.after(EAGER_CHECKPOINTS);
            core.request_snapshot();
        }
        self.erase(machine, storage, core, time);

        // The files of a state that was just received still lie beside those that it replaces.
        let is_settled = self.flushed > OpNumber(0);
        let Some(records) = self.records.as_ref().filter(|_| machine.may_rewrite()) else { return };
        if let Some(bytes) = engine_bytes.filter(|_| is_settled) {
            self.rewriting.consider(records, bytes, machine.disk_status());
        }

        let is_new = !self.rewriting.is_idle()
            && !self.rewriting.job.is_running()
            && !records.is_rewriting();
        if is_new
            && (self.space.job.is_running()
                || !self.rewriting.check_room(records, machine.disk_status()))
        {
            // The next measurement wakes the task.
            self.rewriting.job.due.take_if(|due| *due <= time);
            return;
        }

        let bytes =
            (config.actor_memory_bytes / REWRITE_SHARE).clamp(REWRITE_BYTES_MIN, REWRITE_BYTES_MAX);
        self.rewriting.start_job(records, bytes, machine.disk_status(), core, now);
    }

    /// Starts no more jobs that write, because the replica stops.
    fn wind_down(&mut self) {
        self.flush.due = None;
        self.compaction.due = None;
        self.space.job.pause();
        self.rewriting.job.pause();
        self.erasing.job.pause();
    }

    fn start_jobs(&mut self, core: &Replica, now: Time) {
        if self.flush.is_due(now) {
            let engine_set = self.engine_set.clone();
            let needed = self.needed.clone();
            let checkpoint = core.durable_snapshot().and_then(checkpoint_of).cloned();
            let op = self.seen;
            self.flush.start(self.pacing.paced(move || {
                checkpoint.iter().for_each(Checkpoint::publish);
                let needed = needed.lock().clone();
                engine_set.remove_others(&needed);
                checkpoint
                    .map_or(Ok(OpNumber(0)), |checkpoint| checkpoint.records().flush().map(|()| op))
            }));
        }
        if self.compaction.is_due(now) {
            let records = self.records.clone();
            let compact = move || records.map_or(Ok(false), |records| records.compact());
            self.compaction.start(self.pacing.paced(compact));
        }
    }
}

/// Closes the engine, because snapshots and reads may outlive the replica, and its next start needs
/// the engine.
impl Drop for Checkpoints {
    fn drop(&mut self) {
        self.records.iter().for_each(|records| records.close());
    }
}
