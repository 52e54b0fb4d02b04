//! Watches the size of the files, and the free space of their volume.

use super::chore::Chore;
use crate::{Config, encoding::on_disk::DiskStatus};
use std::{io, sync::Arc, time::Duration};
use vsr_core::{OpNumber, Time};
use vsr_disk::{Shelf, Space};

/// The pause between two measurements while operations arrive or the volume is nearly full, and otherwise.
const BUSY_INTERVAL: Duration = Duration::from_millis(500);
const IDLE_INTERVAL: Duration = Duration::from_secs(60);

/// The reserve for the log and the checkpoints. Merges need as much again as the engine has, up to a bound.
const RESERVE_MIN: u64 = 256 << 20;
const RESERVE_MAX: u64 = 1536 << 20;

pub(super) struct SpaceWatch {
    pub(super) chore: Chore<io::Result<Space>>,
    /// Whether the volume has become nearly full, and the replica has not yet handed over for that reason.
    pub(super) owes_hand_over: bool,
    measured: Option<(Time, OpNumber)>,
}

impl SpaceWatch {
    pub(super) fn new() -> Self {
        Self { chore: Chore::new(), owes_hand_over: false, measured: None }
    }

    pub(super) fn measure_soon(&mut self) {
        self.measured = None;
    }

    /// Returns the size of the engines, if a measurement has ended and is not outdated already.
    pub(super) fn take_outcome(&mut self, status: &mut DiskStatus, config: &Config) -> Option<u64> {
        // No work is refused on a guess.
        let space = self.chore.take()?.unwrap_or_default();
        let usual_reserve = (RESERVE_MIN + space.engines).min(RESERVE_MAX).min(space.volume / 2);

        let was_nearly_full = status.is_nearly_full();
        status.file_bytes = space.files;
        status.volume_bytes = space.volume;
        status.free_bytes = space.free;
        status.reserve_bytes = config.disk_reserve_bytes.unwrap_or(usual_reserve).min(space.volume);
        if status.is_nearly_full() != was_nearly_full {
            self.announce(status);
        }
        self.measured.map(|_| space.engines)
    }

    fn announce(&mut self, status: &DiskStatus) {
        self.owes_hand_over = status.is_nearly_full();
        let DiskStatus { free_bytes, reserve_bytes, .. } = *status;
        if !status.is_nearly_full() {
            tracing::info!(target: "vsr::actors", free_bytes, "the volume has room again");
        } else {
            tracing::error!(
                target: "vsr::actors", free_bytes, reserve_bytes,
                "the volume is nearly full, so new work is refused: enlarge it, or delete actors"
            );
        }
    }

    pub(super) fn start_job(
        &mut self,
        shelf: &Arc<dyn Shelf>,
        status: &DiskStatus,
        now: Time,
        applied: OpNumber,
    ) {
        self.chore.due = Some(self.measured.map_or(now, |(time, op)| {
            let is_busy = op != applied || status.is_nearly_full();
            time.after(if is_busy { BUSY_INTERVAL } else { IDLE_INTERVAL })
        }));

        if self.chore.is_due(now) {
            let shelf = shelf.clone();
            self.measured = Some((now, applied));
            self.chore.start(move || shelf.space());
        }
    }
}
