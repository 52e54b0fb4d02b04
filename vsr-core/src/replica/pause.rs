//! Lets the host take its state machine away for a while, during which the protocol keeps running.

use super::Replica;

#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Pause {
    pub(super) is_active: bool,
    pub(super) at_snapshots: bool,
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
}
