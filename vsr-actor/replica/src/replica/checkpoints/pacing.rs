//! Decides when checkpoints and compaction give way to requests.

use crate::encoding::on_disk::Unsaved;
use vsr_core::OpNumber;
use vsr_disk::Pace;

#[derive(Default)]
pub(super) struct Pacing {
    pub(super) pace: Pace,
    /// The last operation that was applied at the previous turn.
    applied: OpNumber,
}

/// What waits for the jobs.
pub(super) struct Backlog {
    pub(super) unsaved: Unsaved,
    /// The size of the unsaved changes at which the next checkpoint begins.
    pub(super) bytes_max: u64,
    pub(super) is_snapshot_late: bool,
    pub(super) is_rewriting: bool,
    pub(super) is_disk_nearly_full: bool,
}

impl Backlog {
    /// Whether a delay would make memory, the log or the disk run short, or hold up an erasure.
    fn is_urgent(&self) -> bool {
        self.unsaved.layers > 1
            || self.unsaved.newest >= self.bytes_max / 2
            || self.is_snapshot_late
            || self.is_rewriting
            || self.is_disk_nearly_full
    }
}

impl Pacing {
    /// Makes the jobs give way while operations are applied, unless they are urgent.
    pub(super) fn adjust(&mut self, applied: OpNumber, backlog: impl FnOnce() -> Backlog) {
        if self.should_give_way(applied, backlog) {
            self.pace.slow_down();
        }
        self.applied = applied;
    }

    fn should_give_way(&self, applied: OpNumber, backlog: impl FnOnce() -> Backlog) -> bool {
        applied != self.applied && !backlog().is_urgent()
    }

    /// Returns a job that gives way to requests when it is asked to.
    pub(super) fn paced<T, F: FnOnce() -> T>(&self, job: F) -> impl FnOnce() -> T + use<T, F> {
        let pace = self.pace.clone();
        move || pace.run(job)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One checkpoint is being written, and the next is far away.
    fn calm() -> Backlog {
        Backlog {
            unsaved: Unsaved { newest: 499, layers: 1, behind_first: 0 },
            bytes_max: 1000,
            is_snapshot_late: false,
            is_rewriting: false,
            is_disk_nearly_full: false,
        }
    }

    #[test]
    fn jobs_give_way_only_while_operations_are_applied() {
        let mut pacing = Pacing::default();
        assert!(pacing.should_give_way(OpNumber(7), calm));

        // A replica that is idle, or that waits for a checkpoint, applies nothing.
        pacing.adjust(OpNumber(7), calm);
        assert!(!pacing.should_give_way(OpNumber(7), calm));
        assert!(pacing.should_give_way(OpNumber(8), calm));
    }

    #[test]
    fn urgent_jobs_do_not_give_way() {
        let backlogs = [
            ("memory", Backlog { unsaved: Unsaved { newest: 500, ..calm().unsaved }, ..calm() }),
            ("layers", Backlog { unsaved: Unsaved { layers: 2, ..calm().unsaved }, ..calm() }),
            ("the log", Backlog { is_snapshot_late: true, ..calm() }),
            ("an erasure", Backlog { is_rewriting: true, ..calm() }),
            ("the disk", Backlog { is_disk_nearly_full: true, ..calm() }),
        ];
        for (cause, backlog) in backlogs {
            assert!(!Pacing::default().should_give_way(OpNumber(1), || backlog), "{cause}");
        }
    }
}
