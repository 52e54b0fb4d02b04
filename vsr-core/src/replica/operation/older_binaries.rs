//! Keeps the oldest reachable binary in the lead while a group that logs results is upgraded (rule L5).
//!
//! Only the primary's binary writes the state. A newer one may write values that an older one cannot read,
//! and the older one may lead next. So a primary whose version is not active yet hands over to a voter with a
//! lower version, and executes nothing at the start of its view until it knows whether there is one.
//!
//! A voter that [declines](crate::replica::failover::declining) the role does not count. Release 0.1.6 does not say
//! that it is shutting down, so the primary that has just left its view counts only once it has had time to exit.

use crate::{
    mutation::RuleSwitch,
    replica::{Mode, Replica, failover::links::ROW_ROUNDS},
};
use core::time::Duration;

/// A handover to an older binary is not repeated for this many timeouts, because that one may be unable to
/// lead. The pause ends when another replica has led for a while.
const PAUSE_TIMEOUTS: u32 = 10;

/// A voter that has not answered within this many heartbeat intervals of a new view is not waited for.
const SILENT_INTERVALS: u32 = 2;

/// Release 0.1.6 answers for at most this long after its handover, while it stores its last snapshot.
const SILENT_STOP: Duration = Duration::from_secs(3);

impl Replica {
    /// Whether this replica would rather let an older binary lead.
    fn gives_way(&self) -> bool {
        self.config.version > self.version()
            && self.logs_results()
            && self.now.monotonic >= self.timers.gives_way_at
            && !self.switched_off(RuleSwitch::LeadBesideOlderBinary)
    }

    fn reported_version(&self, place: usize) -> Option<u32> {
        self.version_of(self.id_of(place), 1)
    }

    /// Whether a voter could keep the role.
    fn would_lead(&self, place: usize) -> bool {
        let wait = SILENT_STOP + self.config.heartbeat_timeout;
        let has_just_led = self.timers.former_primary.is_some_and(|(id, until)| {
            id == self.id_of(place) && self.now.monotonic < until.after(wait)
        });
        let may_be_stopping = has_just_led
            && self.stops_in_silence(place)
            && !self.switched_off(RuleSwitch::GiveWayToFormerPrimary);
        !may_be_stopping && !self.has_declined(place)
    }

    /// Whether requests wait, because a voter may turn out to be older. That lasts one timeout at most.
    pub(crate) fn awaits_older_binary(&self) -> bool {
        let has_passed = |time| self.now.monotonic >= self.timers.normal_since.after(time);
        self.gives_way()
            && !has_passed(self.config.heartbeat_timeout)
            && self.other_voters().any(|place| {
                self.reported_version(place).is_none_or(|version| version < self.config.version)
                    && self.would_lead(place)
                    && (self.is_heard(place)
                        || !has_passed(self.config.heartbeat_interval * SILENT_INTERVALS))
            })
    }

    /// Starts a handover to an older voter that has the committed log. Called at the end of each turn.
    pub(crate) fn give_way_to_older_binary(&mut self) {
        if !self.gives_way() {
            return;
        }
        if self.awaits_older_binary() {
            self.advance_version();
        }

        let Mode::Primary(primary) = &self.mode else { return };
        let is_older = |place: &usize| {
            self.reported_version(*place).is_some_and(|version| version < self.config.version)
                && self.is_heard(*place)
                && self.would_lead(*place)
                && primary.progress[*place].acked >= self.commit.min(primary.op_at_heartbeat)
        };
        if let Some(place) = self.other_voters().find(is_older).filter(|_| primary.may_propose())
            && self.choose_successor(Some(self.id_of(place))).is_ok()
        {
            self.timers.gives_way_at =
                self.now.monotonic.after(self.config.heartbeat_timeout * PAUSE_TIMEOUTS);
        }
    }

    /// Returns the version by which a voter ranks as a successor. Lower is better.
    pub(crate) fn rank_of_binary(&self, place: usize) -> u32 {
        // A backup reports only once in a round of pings, but at once after its start.
        let timeouts = ROW_ROUNDS << self.config.pace_max();
        let version = self.version_of(self.id_of(place), timeouts).filter(|_| self.logs_results());
        version.unwrap_or(self.config.version)
    }

    /// Returns a voter to which `successor` would give way, which may be this primary.
    pub(crate) fn older_binary_than(&self, successor: usize) -> Option<usize> {
        let others =
            self.other_voters().filter(|place| self.is_heard(*place) && self.would_lead(*place));
        let own = (!self.declines_to_lead()).then_some((self.config.version, self.roles.me));
        let ranks = others.map(|place| (self.rank_of_binary(place), place)).chain(own);

        let (version, oldest) = ranks.min()?;
        (version < self.rank_of_binary(successor)).then_some(oldest)
    }
}
