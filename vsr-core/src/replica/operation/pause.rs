//! Lets the host take its state machine away for a while, during which the protocol keeps running.

use crate::{id::OpNumber, replica::Replica};

#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Pause {
    pub(crate) is_active: bool,
    pub(crate) at_snapshots: bool,
    /// The last operation to apply for now.
    pub(crate) stop_at: Option<OpNumber>,
    /// Whether applying has stopped for the last snapshot before a shutdown.
    pub(crate) is_final: bool,
    /// Whether the host has no memory for more changes.
    is_held: bool,
}

impl Replica {
    /// Sets whether applying is paused. The default is `false`.
    ///
    /// While it is paused, the replica still sends heartbeats, votes, stores entries and commits them, until
    /// its log is full. But it produces no [`Commit`](crate::Effect::Commit), [`Read`](crate::Effect::Read)
    /// or [`TakeSnapshot`](crate::Effect::TakeSnapshot), so the host can encode a large state on another
    /// thread. An [`InstallSnapshot`](crate::Effect::InstallSnapshot) can still occur. End a turn after
    /// resuming.
    pub fn set_applying_paused(&mut self, is_paused: bool) {
        self.pause.is_active = is_paused;
    }

    /// Sets whether each [`TakeSnapshot`](crate::Effect::TakeSnapshot) [pauses](Self::set_applying_paused)
    /// applying, already for the rest of its turn. The host must then resume it. The default is `false`.
    pub fn set_pauses_at_snapshots(&mut self, pauses: bool) {
        self.pause.at_snapshots = pauses;
    }

    /// Sets whether applying waits because the host has no memory for more changes. Unlike a
    /// [pause](Self::set_applying_paused), that lets reads and snapshots go on. The default is `false`.
    pub fn set_applying_held(&mut self, is_held: bool) {
        self.pause.is_held = is_held;
    }

    /// Whether applying waits for the host's memory. Only a snapshot ends a hold, and none can be
    /// taken until the entry that began the epoch is applied, so a hold does not count before that.
    pub(crate) fn is_applying_held(&self) -> bool {
        self.pause.is_held && self.commits.emitted() >= self.since()
    }

    /// Whether a committed operation may be passed to the state machine now.
    #[inline]
    pub(crate) fn can_apply(&self) -> bool {
        let emitted = self.commits.emitted();
        emitted < self.commit
            && self.pause.stop_at.is_none_or(|last| emitted < last)
            && !self.pause.is_active
            && !self.is_applying_held()
            && self.has_state()
    }

    /// Makes applying stop after `op`, which must be the end of an entry, until this is called with `None`.
    /// No snapshot is taken meanwhile, so the host can check the replay of a log before it becomes permanent.
    pub fn stop_applying_at(&mut self, op: Option<OpNumber>) {
        self.pause.stop_at = op;
    }
}
