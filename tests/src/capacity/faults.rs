//! The faults of a run, and what they do to the replicas and their links.

/// What goes wrong for a while. Replica 0 is the first primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// The links carry nothing, and lose nothing.
    Stall,
    /// The links have a tenth of their rate.
    Slowdown,
    /// All messages from and to this replica are lost.
    Cut(usize),
    /// This replica is down.
    Crash(usize),
    /// This replica is down, and returns without its log.
    LostLog(usize),
    /// This replica's process does not run, and its messages wait.
    Pause(usize),
    /// The links from and to this replica have a tenth of their rate.
    SlowLinks(usize),
}

/// The faults that are present at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Present(pub(super) [Option<Fault>; 2]);

impl Present {
    pub(super) fn has(self, fault: Fault) -> bool {
        self.0.contains(&Some(fault))
    }

    pub(super) fn is_down(self, replica: usize) -> bool {
        self.has(Fault::Crash(replica)) || self.has(Fault::LostLog(replica))
    }

    pub(super) fn loses_messages_of(self, replica: usize) -> bool {
        self.is_down(replica) || self.has(Fault::Cut(replica))
    }

    /// Whether a replica runs and can exchange messages, however slowly.
    pub(super) fn is_connected(self, replica: usize) -> bool {
        !self.loses_messages_of(replica)
            && !self.has(Fault::Pause(replica))
            && !self.has(Fault::Stall)
    }

    /// Whether a replica has links of the full rate.
    pub(super) fn is_healthy(self, replica: usize) -> bool {
        self.is_connected(replica)
            && !self.has(Fault::SlowLinks(replica))
            && !self.has(Fault::Slowdown)
    }

    /// Returns what is left of the rate of a replica's links.
    pub(super) fn rate_of(self, replica: usize, rate: u64) -> u64 {
        if self.has(Fault::Stall) {
            0
        } else if self.has(Fault::Slowdown) || self.has(Fault::SlowLinks(replica)) {
            rate / 10
        } else {
            rate
        }
    }
}
