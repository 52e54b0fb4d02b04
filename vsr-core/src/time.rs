//! Replicated time, which advances from the last operation according to the primary's monotonic clock, and towards the
//! [group's wall clock](crate::replica::clocks) (rule B8).

use crate::id::{Now, Time};
use serde::Serialize;

/// Nanoseconds in a day.
const DAY: u64 = 24 * 3600 * 1_000_000_000;

/// Replicated time deviates from the monotonic clock by at most one part in this many.
const SLEW: u64 = 100;

/// The longest plausible downtime of a group. A larger jump of the wall clock is treated as an error, even if all
/// replicas have it, because they often share a time server.
const STANDSTILL_MAX: u64 = 5 * 366 * DAY;

/// 2025-01-01. An earlier time must have come from a wrong clock.
pub(crate) const EARLIEST: u64 = 20_089 * DAY;

/// One replica's knowledge of replicated time, the time that the primary assigns to operations.
///
/// Replicated time equals the wall clock of most voters while that advances steadily. They diverge when those clocks
/// are set. Replicated time then runs 1% faster or slower until they match again, instead of jumping or standing still.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct ReplicatedTime {
    /// The last known value, in nanoseconds since 1970.
    last: u64,
    /// The local monotonic time at which it had that value.
    at: Time,
    /// Whether an operation was proposed or received since the replica started. Until then, the group's
    /// downtime is unknown.
    followed: bool,
    /// The group's wall clock, if this replica's differs from it.
    #[serde(skip)]
    clock: Option<Reading>,
}

/// A clock that was read once, and advances with the local monotonic clock from there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reading {
    offset: u64,
}

impl Reading {
    pub(crate) fn new(time: u64, at: Time) -> Self {
        Self { offset: time.wrapping_sub(at.0) }
    }

    pub(crate) fn at(self, now: Time) -> u64 {
        self.offset.wrapping_add(now.0)
    }
}

impl ReplicatedTime {
    /// Creates the time of a replica that starts at `at`, with a log whose last timestamp is `last`.
    pub(crate) fn restored(last: u64, at: Time) -> Self {
        Self { last, at, followed: false, clock: None }
    }

    /// Records an operation that was just proposed with this timestamp.
    pub(crate) fn follow(&mut self, timestamp: u64, at: Time) {
        *self = Self { last: timestamp, at, followed: true, clock: None };
    }

    /// Records that this replica cannot know whether the group kept running.
    pub(crate) fn lose_track(&mut self) {
        self.followed = false;
    }

    /// Returns a copy that follows `clock` instead of this replica's wall clock.
    pub(crate) fn following(self, clock: Reading) -> Self {
        Self { clock: Some(clock), ..self }
    }

    fn wall_clock(&self, now: Now) -> u64 {
        self.clock.map_or(now.unix, |clock| clock.at(now.monotonic))
    }

    /// Records an operation that was proposed with this timestamp at an unknown moment.
    pub(crate) fn learn(&mut self, timestamp: u64, at: Time) {
        if timestamp > self.steady(at) {
            self.last = timestamp;
            self.at = at;
        }
    }

    /// Returns whether this replica has seen a proposal since it started. If not, [`at`](Self::at) is only an
    /// estimate.
    #[must_use]
    pub fn is_followed(&self) -> bool {
        self.followed
    }

    /// For `vsr-actor`: returns the time of the last operation that this replica knows of.
    #[doc(hidden)]
    #[must_use]
    pub fn last(&self) -> u64 {
        self.last
    }

    /// Returns a copy that assumes that the group had no downtime.
    pub(crate) fn running(self) -> Self {
        Self { followed: true, ..self }
    }

    /// Returns the timestamp that an operation proposed now would get, in nanoseconds since 1970.
    #[must_use]
    pub fn at(&self, now: Now) -> u64 {
        let steady = self.steady(now.monotonic);
        let slack = self.slack(now.monotonic);
        if let Some(skipped) = self.skipped(now) {
            return steady + skipped;
        }

        // Staying within the slack keeps a wall clock that is wrong or was set from making the time
        // jump.
        self.wall_clock(now).clamp(steady - slack, steady.saturating_add(slack))
    }

    /// Returns how far the time would jump if an operation were proposed now. It jumps only once, after
    /// downtime.
    pub(crate) fn skipped(&self, now: Now) -> Option<u64> {
        let steady = self.steady(now.monotonic);
        let ahead = self.wall_clock(now).checked_sub(steady).filter(|_| !self.followed)?;
        (ahead <= STANDSTILL_MAX || steady < EARLIEST).then_some(ahead)
    }

    /// Returns the monotonic nanoseconds until replicated time reaches `time`, unless a clock is set.
    pub(crate) fn until(&self, time: u64, now: Now) -> u64 {
        let left = time.saturating_sub(self.at(now));
        let steady = self.steady(now.monotonic);
        let slack = self.slack(now.monotonic);
        if left == 0 || self.skipped(now).is_some() {
            left
        } else if self.wall_clock(now) < steady - slack {
            left.saturating_add(left / (SLEW - 1)).saturating_add(1)
        } else if self.wall_clock(now) > steady.saturating_add(slack) {
            left - left / (SLEW + 1)
        } else {
            left
        }
    }

    fn elapsed(&self, at: Time) -> u64 {
        at.0.saturating_sub(self.at.0)
    }

    /// Returns what the time would be by the monotonic clock alone.
    pub(crate) fn steady(&self, at: Time) -> u64 {
        self.last.saturating_add(self.elapsed(at))
    }

    /// Returns how far the time may deviate from [`steady`](Self::steady) towards the wall clock.
    fn slack(&self, at: Time) -> u64 {
        self.elapsed(at) / SLEW
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;
    const HOUR: u64 = 3600 * SECOND;
    /// Some time in 2026.
    const START: u64 = 20_500 * DAY;

    fn now(monotonic: u64, unix: u64) -> Now {
        Now { monotonic: Time(monotonic), unix }
    }

    fn running() -> ReplicatedTime {
        let mut time = ReplicatedTime::restored(0, Time(0));
        time.follow(START, Time(0));
        time
    }

    #[test]
    fn replicated_time_follows_a_steady_wall_clock() {
        let time = running();
        for elapsed in [0, 1, SECOND, HOUR, 40 * DAY] {
            assert_eq!(time.at(now(elapsed, START + elapsed)), START + elapsed);
            assert_eq!(
                time.at(now(elapsed, START + elapsed - elapsed / 200)),
                START + elapsed - elapsed / 200
            );
        }
        assert_eq!(time.until(START + HOUR, now(0, START)), HOUR);
    }

    #[test]
    fn replicated_time_neither_jumps_nor_stops_when_the_wall_clock_is_set() {
        let time = running();
        for (unix, gained) in
            [(START - DAY, 99), (0, 99), (START + DAY, 101), (START + 3650 * DAY, 101)]
        {
            assert_eq!(time.at(now(100 * SECOND, unix)), START + gained * SECOND, "{unix}");
        }
    }

    #[test]
    fn a_tick_is_due_when_its_time_has_come_and_little_later() {
        let time = running();
        for unix in [START - DAY, START + SECOND, START + DAY] {
            let begun = now(SECOND, unix);
            let due = START + 1000 * SECOND;
            let wait = time.until(due, begun);
            let then = |wait| time.at(now(SECOND + wait, unix + wait));
            assert!(then(wait) >= due && then(wait - SECOND / 10) < due, "{unix}: {wait}");
        }
    }

    #[test]
    fn replicated_time_converges_to_the_wall_clock() {
        for (mut unix, hours) in [(START - HOUR, 101), (START + HOUR, 101)] {
            let mut time = running();
            let mut monotonic = 0;
            for _ in 0..hours {
                unix += HOUR;
                monotonic += HOUR;
                time.follow(time.at(now(monotonic, unix)), Time(monotonic));
            }
            assert_eq!(time.last, unix);
        }
    }

    #[test]
    fn after_an_outage_replicated_time_jumps_to_the_wall_clock_if_plausible() {
        let started = ReplicatedTime::restored(START, Time(7));
        assert_eq!(started.at(now(7, START + 30 * DAY)), START + 30 * DAY);
        assert_eq!(
            started.at(now(7, START + 3650 * DAY)),
            START,
            "no group stands still for ten years"
        );
        assert_eq!(started.at(now(7 + SECOND, START - DAY)), START + SECOND - SECOND / 100);
        let unset = ReplicatedTime::restored(60 * SECOND, Time(7));
        assert_eq!(unset.at(now(7, START)), START, "the clock of the last start was not set");
    }

    #[test]
    fn the_groups_clock_replaces_the_own() {
        let group = Reading::new(START + HOUR, Time(0));
        let started = ReplicatedTime::restored(START, Time(0)).following(group);
        assert_eq!(started.at(now(SECOND, START + 400 * DAY)), START + HOUR + SECOND);

        let running = running().following(Reading::new(START, Time(0)));
        assert_eq!(running.at(now(HOUR, START + 400 * DAY)), START + HOUR);
    }

    #[test]
    fn timestamps_of_old_entries_are_a_lower_bound_for_replicated_time() {
        let mut time = running();
        time.learn(START + SECOND, Time(2 * SECOND));
        assert_eq!(time, running());
        time.learn(START + HOUR, Time(SECOND));
        assert_eq!(time.at(now(2 * SECOND, START + HOUR + SECOND)), START + HOUR + SECOND);
    }
}
