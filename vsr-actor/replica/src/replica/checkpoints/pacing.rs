//! Decides when checkpoints and compaction give way to requests.

use crate::encoding::on_disk::Unsaved;
use vsr_core::OpNumber;
use vsr_disk::Pace;

#[derive(Default)]
pub(super) struct Pacing {
    pub(super) pace: Pace,
    /// The last operation that was applied at the previous turn.
    applied: OpNumber,
    /// A backup waits for a checkpoint that includes this operation.
    awaited: OpNumber,
}

/// What waits for the jobs.
pub(super) struct Backlog {
    pub(super) unsaved: Unsaved,
    /// The size of the unsaved changes at which the next checkpoint begins.
    pub(super) bytes_max: u64,
    /// The last operation of the newest durable checkpoint.
    pub(super) durable: OpNumber,
    pub(super) is_snapshot_late: bool,
    pub(super) is_erasing: bool,
    pub(super) is_rewriting: bool,
    pub(super) is_disk_nearly_full: bool,
}

impl Backlog {
    /// Whether a delay would make memory, the log or the disk run short, or hold up an erasure.
    fn is_urgent(&self) -> bool {
        self.unsaved.layers > 1
            || self.unsaved.newest >= self.bytes_max / 2
            || self.is_snapshot_late
            || self.is_erasing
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
        if applied == self.applied {
            return false;
        }

        let backlog = backlog();
        backlog.durable >= self.awaited && !backlog.is_urgent()
    }

    /// Keeps the jobs at full speed until a checkpoint that includes `op` is durable.
    pub(super) fn hurry_through(&mut self, op: OpNumber) {
        self.awaited = self.awaited.max(op);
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
            durable: OpNumber(5),
            is_snapshot_late: false,
            is_erasing: false,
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
    fn jobs_do_not_give_way_while_a_backup_waits() {
        let mut pacing = Pacing::default();
        pacing.hurry_through(OpNumber(7));
        pacing.hurry_through(OpNumber(6));

        let gives_way_at = |durable| {
            pacing.should_give_way(OpNumber(9), || Backlog { durable: OpNumber(durable), ..calm() })
        };
        assert_eq!([5, 6, 7].map(gives_way_at), [false, false, true]);
    }

    #[test]
    fn urgent_jobs_do_not_give_way() {
        let backlogs = [
            ("memory", Backlog { unsaved: Unsaved { newest: 500, ..calm().unsaved }, ..calm() }),
            ("layers", Backlog { unsaved: Unsaved { layers: 2, ..calm().unsaved }, ..calm() }),
            ("the log", Backlog { is_snapshot_late: true, ..calm() }),
            ("an erasure", Backlog { is_erasing: true, ..calm() }),
            ("a rewrite", Backlog { is_rewriting: true, ..calm() }),
            ("the disk", Backlog { is_disk_nearly_full: true, ..calm() }),
        ];
        for (cause, backlog) in backlogs {
            assert!(!Pacing::default().should_give_way(OpNumber(1), || backlog), "{cause}");
        }
    }
}
