//! Decides when the records are [rewritten](vsr_disk::Engine::rewrite), and how fast.

use super::{background_job::BackgroundJob, retry_pause};
use crate::{ErrorChain, encoding::on_disk::DiskStatus};
use std::{sync::Arc, time::Duration};
use vsr_core::{Now, Replica, Time};
use vsr_disk::{EngineError, Records, RewriteStep, Rewritten};

/// A rewrite begins when the files exceed the records by half, plus what compaction may leave in its upper levels.
const SLACK_BYTES: u64 = 384 << 20;

/// On a volume that is nearly full, it is worth it for this much.
const SMALL_SLACK_BYTES: u64 = 16 << 20;

/// The replicas take turns of this length, by their wall clocks, because all reach the same size together.
const TURN: Duration = Duration::from_secs(3);

/// How often a rewrite checks whether scans still need the old files.
const SCAN_CHECK: Duration = Duration::from_secs(1);

/// How long it waits for them, if it would relieve a volume that is nearly full, and otherwise. They fail after that.
const SHORT_PATIENCE: Duration = Duration::from_secs(60);
const PATIENCE: Duration = Duration::from_secs(12 * 3600);

/// A rewrite copies up to two tables before it frees one, and the log needs two segments meanwhile.
const COPIED_BYTES_MAX: u64 = 128 << 20;
const LOG_BYTES: u64 = 32 << 20;

const NO_ROOM: &str = "the volume has no room for a rewrite: enlarge it, or delete actors";
const SCANNED: &str = "a backup, a transfer or a scan still reads the old files";

pub(super) struct Rewriting {
    pub(super) job: BackgroundJob<Result<Rewritten, EngineError>>,
    /// How many rewrites must still end.
    owed: u8,
    step_began: Time,
    /// Whether the files grow faster than a leisurely rewrite frees them.
    is_urgent: bool,
    /// Whether the rewrite is worth it for the space alone. An erasure can wait for a backup.
    frees_space: bool,
    /// By how much the files have exceeded the records at least, since the last rewrite. Another would not free that.
    overhead: u64,
    /// Since when a scan keeps the old files.
    pub(super) awaits_scans: Option<Time>,
}

impl Rewriting {
    pub(super) fn new() -> Self {
        Self {
            job: BackgroundJob::new(),
            owed: 0,
            step_began: Time(0),
            is_urgent: false,
            frees_space: false,
            overhead: 0,
            awaits_scans: None,
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.owed == 0
    }

    /// Asks for a rewrite that begins after this call.
    pub(super) fn request(&mut self, records: &Records) {
        self.owed = 1 + u8::from(self.job.is_running() || records.is_rewriting());
    }

    /// Asks for a rewrite if the files are too large, or if an earlier process has left one unfinished.
    pub(super) fn consider(&mut self, records: &Records, file_bytes: u64, status: &DiskStatus) {
        let Some((_, totals)) = records.totals() else { return };
        let live = totals.total().bytes;
        let excess = file_bytes.saturating_sub(live);
        self.overhead = self.overhead.min(excess).min(live);

        let tolerated = if status.is_nearly_full() { 0 } else { live / 2 + SLACK_BYTES };
        let gain_min = SMALL_SLACK_BYTES + if status.is_nearly_full() { 0 } else { live / 8 };
        let is_worthwhile = excess > tolerated.max(self.overhead + gain_min);
        self.is_urgent = excess > 2 * tolerated;
        // The copies that a rewrite has made are no reason for it.
        let copied = status.rewritten_bytes.unwrap_or(0);
        self.frees_space = excess > self.overhead + gain_min + copied;
        if is_worthwhile || records.is_rewriting() {
            self.owed = self.owed.max(1);
        }
    }

    /// Returns whether a step has changed the files.
    pub(super) fn take_outcome(&mut self, status: &mut DiskStatus, now: Time) -> bool {
        let Some(outcome) = self.job.take() else { return false };
        self.awaits_scans =
            matches!(outcome, Ok(Rewritten::AwaitsScans)).then(|| self.awaits_scans.unwrap_or(now));
        status.obstacle = match &outcome {
            Ok(_) => self.awaits_scans.map(|_| SCANNED.into()),
            Err(error) => Some(ErrorChain(error).to_string()),
        };

        let pause = match &outcome {
            Ok(Rewritten::Part(bytes)) => {
                status.rewritten_bytes = Some(*bytes);
                Duration::from_nanos(if self.is_urgent { 0 } else { now.0 - self.step_began.0 })
            }
            Ok(Rewritten::AwaitsScans) => SCAN_CHECK,
            Ok(Rewritten::All) => {
                tracing::info!(target: "vsr::actors", "rewrote the actors on disk");
                status.rewritten_bytes = None;
                self.owed = self.owed.saturating_sub(1);
                self.overhead = u64::MAX;
                Duration::ZERO
            }
            Err(error) => {
                tracing::warn!(target: "vsr::actors", error = %ErrorChain(error), "cannot rewrite the actors on disk");
                retry_pause(error)
            }
        };
        self.job.due = (self.owed > 0).then(|| now.after(pause));
        outcome.is_ok() && self.awaits_scans.is_none()
    }

    /// Returns whether a rewrite may begin. One that frees nothing, as for an erasure, must not fill the volume.
    pub(super) fn check_room(&self, records: &Records, status: &mut DiskStatus) -> bool {
        let live = records.totals().map_or(0, |(_, totals)| totals.total().bytes);
        let fits =
            !status.is_nearly_full() || status.free_bytes >= live.min(COPIED_BYTES_MAX) + LOG_BYTES;
        let may_begin = fits || self.frees_space;
        if !may_begin {
            status.obstacle = Some(NO_ROOM.into());
        }
        may_begin
    }

    pub(super) fn start_job(
        &mut self,
        records: &Arc<Records>,
        bytes: u64,
        status: &DiskStatus,
        core: &Replica,
        now: Now,
    ) {
        if self.is_idle()
            || self.job.is_running()
            || self.job.due.is_some_and(|due| due > now.monotonic)
        {
            return;
        }

        let own = core.status().replica;
        let members = || core.membership().into_iter().flat_map(|members| members.everybody());
        let rank = members().filter(|member| member.id < own).count();
        if let Some(wait) = until_turn(rank as u64, members().count() as u64, now.unix) {
            self.job.due = Some(now.monotonic.after(wait));
            return;
        }

        let patience =
            if status.is_nearly_full() && self.frees_space { SHORT_PATIENCE } else { PATIENCE };
        let step = RewriteStep {
            bytes,
            // The rewrite itself must not take the volume below its reserve.
            is_short_of_space: status.free_bytes / 2 < status.reserve_bytes,
            ends_scans: self
                .awaits_scans
                .is_some_and(|since| since.after(patience) <= now.monotonic),
        };

        let records = records.clone();
        self.step_began = now.monotonic;
        self.job.start(move || records.rewrite(step));
    }
}

/// Returns `None` during the turn of this replica.
fn until_turn(rank: u64, replicas: u64, unix: u64) -> Option<Duration> {
    let turn = TURN.as_nanos() as u64;
    let round = turn * replicas.max(rank + 1);
    let since_turn_began = (unix % round + round - rank * turn) % round;
    (since_turn_began >= turn).then(|| Duration::from_nanos(round - since_turn_began))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_always_the_turn_of_exactly_one_replica() {
        for replicas in 1..=5 {
            for unix in (0..100).map(|step| step * 333_333_333) {
                let waits: Vec<_> =
                    (0..replicas).map(|rank| until_turn(rank, replicas, unix)).collect();
                assert_eq!(waits.iter().filter(|wait| wait.is_none()).count(), 1);

                for (rank, wait) in (0..).zip(waits) {
                    assert_eq!(
                        until_turn(
                            rank,
                            replicas,
                            unix + wait.unwrap_or_default().as_nanos() as u64
                        ),
                        None
                    );
                }
            }
        }
    }
}
