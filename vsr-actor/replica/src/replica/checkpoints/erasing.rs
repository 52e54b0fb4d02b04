//! Does this replica's part of an erasure: replaces every file that may still hold deleted data.
//!
//! A checkpoint first brings the deletions into the records. Those are then rewritten, while further checkpoints let the
//! storage remove the earlier log and snapshots. A replica that restarts meanwhile begins again.

use super::{COMPACTION_RETRY, Checkpoints, background_job::BackgroundJob};
use crate::{LogStorage, encoding::on_disk::OnDisk};
use std::io;
use vsr_core::{OpNumber, Replica, Time};

pub(super) struct Erasing {
    /// Notes the end of the erasure in the directory.
    pub(super) job: BackgroundJob<io::Result<()>>,
    /// The [erasure](OnDisk::erasure) in progress. A newer one waits for it, so that each ends.
    current: Option<(u64, Stage)>,
}

#[derive(Clone, Copy)]
enum Stage {
    /// Waits until the records have this operation.
    Saving(OpNumber),
    Replacing,
    Noting,
}

impl Erasing {
    pub(super) fn new() -> Self {
        Self { job: BackgroundJob::new(), current: None }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.current.is_none()
    }
}

impl Checkpoints {
    pub(super) fn erase(
        &mut self,
        machine: &mut dyn OnDisk,
        storage: &mut dyn LogStorage,
        core: &mut Replica,
        now: Time,
    ) {
        if self.erasing.current.is_none() {
            let wanted = machine
                .erasure()
                .filter(|erasure| Some(*erasure) != machine.disk_status().erased_through);
            let Some(erasure) = wanted else { return };
            core.forget_replies(machine.erased_replies());
            self.erasing.current = Some((erasure, Stage::Saving(core.last_applied())));
        }
        let Some((erasure, stage)) = &mut self.erasing.current else { return };
        let Some(records) = &self.records else { return core.request_snapshot() };

        match *stage {
            Stage::Saving(op) if self.flushed < op => {
                if !self.flush.is_running() && self.flush.due.is_none() {
                    core.request_snapshot();
                }
            }
            Stage::Saving(_) => {
                self.rewriting.request(records);
                storage.begin_erasure();
                *stage = Stage::Replacing;
            }
            Stage::Replacing if storage.is_erasing() => core.request_snapshot(),
            Stage::Replacing if self.rewriting.is_idle() => {
                self.erasing.job.due = Some(now);
                *stage = Stage::Noting;
            }
            Stage::Replacing => {}
            Stage::Noting => {
                let erasure = *erasure;
                self.note_erased(machine, records.name(), erasure, now);
            }
        }
    }

    /// Records the end of the erasure in the directory, and retries if that fails.
    fn note_erased(&mut self, machine: &mut dyn OnDisk, engine: u64, erasure: u64, now: Time) {
        match self.erasing.job.take() {
            Some(Ok(())) => {
                tracing::info!(target: "vsr::actors", "erased the deleted actors from the data directory");
                machine.disk_status().erased_through = Some(erasure);
                machine.disk_status().obstacle = None;
                self.erasing.current = None;
            }

            // The obstacle must not hold up the rest of a newer erasure.
            Some(Err(_)) if machine.erasure() != Some(erasure) => self.erasing.current = None,
            Some(Err(error)) => {
                if machine.disk_status().obstacle.replace(error.to_string()).is_none() {
                    tracing::warn!(target: "vsr::actors", %error, "cannot finish the erasure");
                }
                // A flush also removes the engines that are not needed.
                self.flush.due.get_or_insert(now);
                self.erasing.job.due = Some(now.after(COMPACTION_RETRY));
            }

            None if self.erasing.job.is_due(now) => {
                let engine_set = self.engine_set.clone();
                self.erasing.job.start(move || engine_set.note_erased(engine, erasure));
            }
            None => {}
        }
    }
}
