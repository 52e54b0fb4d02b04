//! Watches the size of the files, and the free space of their volume.

use super::background_job::BackgroundJob;
use crate::{Config, encoding::on_disk::DiskStatus};
use std::{io, sync::Arc, time::Duration};
use vsr_core::{OpNumber, Time};
use vsr_disk::{EngineSet, Space};

/// The pause between two measurements while operations arrive or the volume is nearly full, and otherwise.
const BUSY_INTERVAL: Duration = Duration::from_millis(500);
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// The reserve for the log and the checkpoints. Merges need as much again as the engine has, up to a bound.
const RESERVE_MIN: u64 = 256 << 20;
const RESERVE_MAX: u64 = 1536 << 20;

/// While the volume is nearly full, a checkpoint follows within these bounds: the more actors are deleted, the sooner.
const CHECKPOINT_DELAY_MIN: Duration = Duration::from_secs(10);
const CHECKPOINT_DELAY_MAX: Duration = Duration::from_secs(3600);

pub(super) struct SpaceWatch {
    pub(super) job: BackgroundJob<io::Result<Space>>,
    /// When the last early checkpoint began, and the most actors that there have been since.
    early_checkpoint: Option<(Time, u64)>,
    measured: Option<(Time, OpNumber)>,
}

impl SpaceWatch {
    pub(super) fn new() -> Self {
        Self { job: BackgroundJob::new(), early_checkpoint: None, measured: None }
    }

    pub(super) fn measure_soon(&mut self) {
        self.measured = None;
    }

    /// Returns the size of the engines, if a measurement has ended and is not outdated already.
    pub(super) fn take_outcome(&mut self, status: &mut DiskStatus, config: &Config) -> Option<u64> {
        let space = self.job.take()?.ok()?;
        let usual_reserve = (RESERVE_MIN + space.engines).min(RESERVE_MAX).min(space.volume / 2);

        let was_nearly_full = status.is_nearly_full();
        status.file_bytes = space.files;
        status.volume_bytes = space.volume;
        status.free_bytes = space.free;
        status.reserve_bytes = config.disk_reserve_bytes.unwrap_or(usual_reserve).min(space.volume);
        if status.is_nearly_full() != was_nearly_full {
            Self::announce(status);
        }
        self.measured.map(|_| space.engines)
    }

    /// Returns whether a volume that is nearly full should get a checkpoint now. Each takes space too.
    pub(super) fn take_early_checkpoint(&mut self, actors: u64, now: Time) -> bool {
        if let Some((last, most)) = &mut self.early_checkpoint {
            *most = actors.max(*most);
            let delay = CHECKPOINT_DELAY_MAX.div_f64((*most - actors + 1) as f64);
            if now < last.after(delay.max(CHECKPOINT_DELAY_MIN)) {
                return false;
            }
        }
        self.early_checkpoint = Some((now, actors));
        true
    }

    fn announce(status: &DiskStatus) {
        let DiskStatus { free_bytes, reserve_bytes, .. } = *status;
        if !status.is_nearly_full() {
            tracing::info!(target: "vsr::actors", free_bytes, "the volume has room again");
        } else {
            tracing::error!(
                target: "vsr::actors", free_bytes, reserve_bytes,
                "the volume is nearly full, so new work may be refused: enlarge it, or delete actors"
            );
        }
    }

    pub(super) fn start_job(
        &mut self,
        engine_set: &Arc<dyn EngineSet>,
        status: &DiskStatus,
        now: Time,
        applied: OpNumber,
    ) {
        self.job.due = Some(self.measured.map_or(now, |(time, op)| {
            let is_busy = op != applied || status.is_nearly_full();
            time.after(if is_busy { BUSY_INTERVAL } else { IDLE_INTERVAL })
        }));

        if self.job.is_due(now) {
            let engine_set = engine_set.clone();
            self.measured = Some((now, applied));
            self.job.start(move || engine_set.space());
        }
    }
}
