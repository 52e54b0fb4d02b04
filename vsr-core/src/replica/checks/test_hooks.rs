//! Hooks for simulations and the exhaustive search: recognizing a repeated state, controlling timers and
//! randomness, and inspecting promises.

use crate::{
    id::{Nonce, OpNumber, Time},
    message::Message,
    replica::{Mode, Replica},
    rng::Rng,
};
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

/// A timer that a test can fire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Timer {
    /// Resends unanswered messages.
    Repeat,
    /// Expires when the primary has been silent for a timeout.
    Failure,
}

impl Replica {
    /// Assumes that all members run the same binary, so that a search need not explore the exchange of
    /// versions.
    pub fn assume_one_version(&mut self) {
        self.others().for_each(|place| self.on_build(self.id_of(place), self.own_build()));
    }

    /// Feeds `hasher` with all state that determines this replica's behaviour, provided that time stands
    /// still and [`draw_from`](Self::draw_from) is called before every step.
    ///
    /// The fingerprint omits:
    ///
    /// - the configuration, which never changes;
    /// - clocks, the random generator, and the jitter and backoff of timers, which the caller controls;
    /// - the ids of writes and staged chunks, which are only names;
    /// - reachability and readiness, which are only informational unless idle heartbeats are enabled;
    /// - digests and versions, which follow from the applied operations.
    pub fn fingerprint(&self, hasher: &mut impl Hasher) {
        let Self {
            config: _,
            roles,
            incarnation,
            membership,
            mode,
            view,
            log_view,
            lost_log_view: _,
            start_op,
            log,
            commit,
            commits,
            digests: _,
            gossip,
            versions: _,
            ends_epoch,
            sessions,
            snapshot,
            lost_state,
            votes,
            peers: _,
            links: _,
            lanes,
            foreign_replicas: _,
            following: _,
            transfer,
            asked_last,
            fetched,
            fetched_view,
            incoming,
            staged: _,
            arrived,
            served,
            log_source,
            durability,
            credits,
            reads,
            timers,
            time: _,
            clocks: _,
            next_tick,
            leaving,
            observed: _,
            writes_at_once: _,
            pause,
            rng: _,
            identities: _,
            now: _,
            out: _,
            appended,
        } = self;

        (roles, gossip, ends_epoch, incarnation, membership, mode, view, log_view, start_op)
            .hash(hasher);
        (log, commit, commits, sessions, snapshot, lost_state).hash(hasher);
        (votes, transfer, asked_last, fetched, fetched_view, incoming, arrived, served)
            .hash(hasher);
        log_source.hash(hasher);
        lanes.fingerprint(hasher);
        (durability, credits, reads, pause).hash(hasher);
        (timers.failure_at.is_some(), next_tick, leaving, appended).hash(hasher);
    }

    /// Returns the messages that were cut into segments since the last call, so that checkers can read them.
    /// The first call starts the recording.
    pub fn take_streamed(&mut self) -> Vec<Message> {
        self.lanes.streamed.replace(Vec::new()).unwrap_or_default()
    }

    /// Returns the nonce of the current state transfer. Responses with any other nonce are ignored.
    #[must_use]
    pub fn question(&self) -> Option<Nonce> {
        self.transfer.as_ref().map(|transfer| transfer.nonce())
    }

    /// Returns the op-number that each replica has acknowledged to this primary. The result is empty on any
    /// other replica.
    #[must_use]
    pub fn acknowledged(&self) -> Vec<OpNumber> {
        match &self.mode {
            Mode::Primary(primary) => primary.acknowledged().collect(),
            _ => Vec::new(),
        }
    }

    /// Returns the end of this primary's lease, or `None` on any other replica.
    #[must_use]
    pub fn leased_until(&self) -> Option<Time> {
        match &self.mode {
            Mode::Primary(primary) => Some(primary.leased_until),
            _ => None,
        }
    }

    /// Returns whether the log that the view started with is committed. A lease cannot be used before that.
    #[must_use]
    pub fn has_committed_the_start(&self) -> bool {
        self.commit >= self.start_op
    }

    /// Reseeds the random generator. With a seed derived from the state, equal states draw equal numbers.
    pub fn draw_from(&mut self, seed: u64) {
        self.rng = Rng::new(seed);
    }

    /// Makes exactly one timer due, so that the next [`Input::Timer`](crate::Input::Timer) fires only that
    /// one. Returns `false` if the timer is not running.
    ///
    /// Time does not advance, except that a pending state request becomes old enough to be repeated.
    pub fn make_due(&mut self, timer: Timer) -> bool {
        let now = self.now.monotonic;
        let never = Time(u64::MAX);

        match timer {
            Timer::Repeat => {
                self.timers.repeat_at = now;
                self.timers.failure_at = self.timers.failure_at.map(|_| never);
                if let Some(transfer) = &mut self.transfer {
                    transfer.asked_long_ago();
                }
                !matches!(self.mode, Mode::Stopped)
            }
            Timer::Failure => {
                self.timers.repeat_at = never;
                self.timers.failure_at = self.timers.failure_at.map(|_| now);
                self.timers.failure_at.is_some()
            }
        }
    }
}
