//! Replicated time, which advances from the last operation according to the primary's clocks (rule B8).

use crate::id::{Now, Time};
use serde::Serialize;

/// Nanoseconds in a day.
const DAY: u64 = 24 * 3600 * 1_000_000_000;

/// Replicated time deviates from the monotonic clock by at most one part in this many.
const SLEW: u64 = 100;

/// The longest plausible downtime of a group. A larger jump of the wall clock is treated as an error, even if all
/// replicas have it, because they often share a time server.
const STANDSTILL_MAX: u64 = 5 * 366 * DAY;

/// Two clocks agree if they differ by at most this.
const AGREEMENT: u64 = 2_000_000_000;

/// 2025-01-01. An earlier time must have come from a wrong clock.
const EARLIEST: u64 = 20_089 * DAY;

/// One replica's knowledge of replicated time, the time that the primary assigns to operations.
///
/// Replicated time equals the wall clock while that advances steadily. They can diverge when a clock is set,
/// or when a replica with a different clock becomes primary. Replicated time then runs 1% faster or slower
/// until they match again, instead of jumping or standing still.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct ReplicatedTime {
    /// The last known value, in nanoseconds since 1970.
    last: u64,
    /// The local monotonic time at which it had that value.
    at: Time,
    /// Whether an operation was proposed or received since the replica started. Until then, the group's
    /// downtime is unknown.
    followed: bool,
    #[serde(skip)]
    witness: Witness,
}

/// The time that other replicas have reported, until this one sees a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Witness {
    None,
    /// The latest time that one has reported, and the local monotonic time at which that arrived.
    Said(u64, Time),
    /// The machine has slept, so a report may be from before that.
    Ignored,
}

impl ReplicatedTime {
    /// Creates the time of a replica that starts at `at`, with a log whose last timestamp is `last`.
    pub(crate) fn restored(last: u64, at: Time) -> Self {
        Self { last, at, followed: false, witness: Witness::None }
    }

    /// Records an operation that was just proposed with this timestamp.
    pub(crate) fn follow(&mut self, timestamp: u64, at: Time) {
        *self = Self { last: timestamp, at, followed: true, witness: Witness::None };
    }

    /// Records that this replica cannot know whether the group kept running.
    pub(crate) fn lose_track(&mut self) {
        self.followed = false;
        self.witness = Witness::Ignored;
    }

    /// Returns the time to report to the other replicas, or `None` if this one has restarted with a clock that is
    /// behind its log.
    pub(crate) fn testimony(&self, now: Now) -> Option<u64> {
        let steady = self.steady(now.monotonic);
        if self.followed { Some(self.at(now)) } else { (now.unix >= steady).then_some(now.unix) }
    }

    /// Records another replica's [testimony](Self::testimony).
    pub(crate) fn hear(&mut self, time: u64, at: Time) {
        if !self.followed
            && self.witness != Witness::Ignored
            && self.witnessed(at).is_none_or(|said| said < time)
        {
            self.witness = Witness::Said(time, at);
        }
    }

    fn witnessed(&self, now: Time) -> Option<u64> {
        let Witness::Said(time, at) = self.witness else { return None };
        Some(time.saturating_add(now.0.saturating_sub(at.0)))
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
        now.unix.clamp(steady - slack, steady.saturating_add(slack))
    }

    /// Returns how far the time would jump if an operation were proposed now. It jumps only once, after
    /// downtime, and no further than another replica confirms.
    pub(crate) fn skipped(&self, now: Now) -> Option<u64> {
        let steady = self.steady(now.monotonic);
        let ahead = now.unix.checked_sub(steady).filter(|_| !self.followed)?;

        // A wall clock that is ahead of all other replicas is probably wrong, and would make timers
        // fire early.
        let doubt =
            self.witnessed(now.monotonic).filter(|said| said.saturating_add(AGREEMENT) < now.unix);
        let ahead = doubt.map_or(ahead, |said| said.saturating_sub(steady));

        (ahead <= STANDSTILL_MAX || steady < EARLIEST).then_some(ahead)
    }

    /// Returns the monotonic nanoseconds until replicated time reaches `time`, unless a clock is set.
    pub(crate) fn until(&self, time: u64, now: Now) -> u64 {
        let left = time.saturating_sub(self.at(now));
        let steady = self.steady(now.monotonic);
        let slack = self.slack(now.monotonic);
        if left == 0 || self.skipped(now).is_some() {
            left
        } else if now.unix < steady - slack {
            left.saturating_add(left / (SLEW - 1)).saturating_add(1)
        } else if now.unix > steady.saturating_add(slack) {
            left - left / (SLEW + 1)
        } else {
            left
        }
    }

    fn elapsed(&self, at: Time) -> u64 {
        at.0.saturating_sub(self.at.0)
    }

    /// Returns what the time would be by the monotonic clock alone.
    fn steady(&self, at: Time) -> u64 {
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
    fn a_jump_goes_no_further_than_the_latest_other_clock() {
        let after = |own: u64, others: &[u64]| {
            let mut started = ReplicatedTime::restored(START, Time(0));
            others.iter().for_each(|ahead| started.hear(START + ahead, Time(0)));
            started.at(now(0, START + own)) - START
        };
        assert_eq!(after(400 * DAY, &[]), 400 * DAY);
        assert_eq!(after(9 * HOUR, &[SECOND, 0]), SECOND, "its own clock is wrong");
        assert_eq!(after(3650 * DAY, &[HOUR]), HOUR);
        assert_eq!(after(HOUR, &[9 * HOUR]), HOUR, "the other clock is wrong");
        assert_eq!(after(HOUR, &[0, HOUR - SECOND]), HOUR);
        assert_eq!(after(3650 * DAY, &[3650 * DAY]), 0, "the time server is wrong");
    }

    #[test]
    fn a_restarted_replica_whose_clock_is_behind_its_log_reports_no_time() {
        let started = ReplicatedTime::restored(START, Time(0));
        assert_eq!(
            [0, START + HOUR].map(|unix| started.testimony(now(0, unix))),
            [None, Some(START + HOUR)]
        );
    }

    #[test]
    fn a_report_from_before_a_sleep_does_not_count() {
        let mut time = running();
        time.lose_track();
        time.hear(START, Time(0));
        assert_eq!(time.at(now(0, START + DAY)), START + DAY);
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
