//! Makes replicated time follow the voters' clocks together, so that one wrong clock cannot move it (rule B8).
//!
//! Each version message carries two readings: the sender's wall clock, and the time that it takes the group to have.
//! They differ while replicated time is catching up with a clock that was set. The *group's clock* is the median of the
//! voters' readings. A voter that has not reported counts as agreeing with replicated time, so only a majority can move
//! that. A replica uses its own clock while it is close to the median, because the readings are a message delay old.
//!
//! A running group steers by the wall clocks. A primary that has seen no operation since its start may jump over the
//! group's downtime, and only once. It takes the voters' own estimates for that, and waits briefly for them.
//!
//! Replicas report only with [`probes_links`](crate::Config::probes_links). Without it, each primary trusts its own clock.

use super::Replica;
use crate::{
    id::{OpNumber, ReplicaId, Time},
    mutation::RuleSwitch,
    nonces::VersionMessage,
    snapshot::Held,
    time::{EARLIEST, Reading, ReplicatedTime},
};
use alloc::{boxed::Box, vec::Vec};
use smallvec::SmallVec;

/// Two clocks agree if they differ by at most this many nanoseconds.
const AGREEMENT: u64 = 2_000_000_000;

/// Marks the op-number of a version message as a time. Older releases send the highest op-number.
const HAS_TIME: u64 = 1 << 63;

/// Once a quorum has reported, the other voters get this many heartbeat intervals.
const LATE_INTERVALS: u32 = 2;

/// What the other members have reported of the time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clocks {
    reports: Vec<Report>,
    /// Whether the median differed from this replica's clock at the last report.
    is_outvoted: bool,
    /// When this primary first and last asked for reports.
    asked: Option<(Time, Time)>,
}

/// Release 0.1.6 reports no wall clock, and no time if its clock is behind its log.
#[derive(Clone, Copy, Debug)]
struct Report {
    from: ReplicaId,
    time: Option<Reading>,
    wall: Option<Reading>,
}

impl Clocks {
    /// Lets a new primary wait for reports again.
    pub(crate) fn begin_term(&mut self) {
        self.asked = None;
    }
}

fn agree(one: u64, other: u64) -> bool {
    one.abs_diff(other) <= AGREEMENT
}

impl Replica {
    /// Reports that the machine has slept, and that the monotonic clock did not count that time. The whole
    /// group may have slept, so the next operation takes its time from the wall clocks, as after a restart.
    pub fn on_wake_up(&mut self) {
        self.time.lose_track();
        self.clocks = Clocks::default();
    }

    /// Returns this replica's readings as the fields `after` and `held` of a version message.
    pub(crate) fn own_readings(&self) -> (OpNumber, Option<Box<Held>>) {
        if !self.config.probes_links {
            return (OpNumber(u64::MAX), None);
        }

        let time = if self.time.is_followed() {
            self.agreed_time().at(self.now)
        } else {
            // The log proves that the time is at least that of its last entry.
            self.now.unix.max(self.time.steady(self.now.monotonic))
        };
        let wall = Held { op: OpNumber(0), digest: 0, offset: self.now.unix };
        (OpNumber(HAS_TIME.saturating_add(time)), Some(Box::new(wall)))
    }

    /// Records the [readings](Self::own_readings) of another member.
    pub(crate) fn hear_readings(&mut self, from: ReplicaId, after: OpNumber, held: Option<&Held>) {
        let reading = |time| Reading::new(time, self.now.monotonic);
        let time = (HAS_TIME..u64::MAX).contains(&after.0).then(|| reading(after.0 - HAS_TIME));
        let wall = held.map(|held| reading(held.offset));

        let members = &self.config.members;
        self.clocks.reports.retain(|report| report.from != from && members.contains(&report.from));
        self.clocks.reports.push(Report { from, time, wall });
        self.clocks.is_outvoted = !agree(self.group_clock().at(self.now.monotonic), self.now.unix);
    }

    /// Returns replicated time with the clock that it must follow.
    #[inline]
    pub(crate) fn agreed_time(&self) -> ReplicatedTime {
        let is_usual = self.time.is_followed()
            && !self.clocks.is_outvoted
            && agree(self.time.steady(self.now.monotonic), self.now.unix);
        if is_usual || !self.compares_clocks() {
            return self.time;
        }

        let clock = self.group_clock();
        let is_own_right = agree(clock.at(self.now.monotonic), self.now.unix);
        if is_own_right { self.time } else { self.time.following(clock) }
    }

    /// Returns replicated time for the status. Until the reports have come, this replica's own clock is the best
    /// estimate of the group's downtime.
    #[inline]
    pub(crate) fn estimated_time(&self) -> ReplicatedTime {
        if self.awaits_clocks() { self.time } else { self.agreed_time() }
    }

    fn compares_clocks(&self) -> bool {
        let switch = if self.time.is_followed() {
            RuleSwitch::SteerByOwnClock
        } else {
            RuleSwitch::TrustOwnClock
        };
        self.config.probes_links && self.replicas() > 1 && !self.switched_off(switch)
    }

    /// Returns the latest report of each other voter.
    fn voters_reports(&self) -> impl Iterator<Item = Option<&Report>> {
        self.other_voters()
            .map(|voter| self.clocks.reports.iter().find(|report| report.from == self.id_of(voter)))
    }

    #[cold]
    fn group_clock(&self) -> Reading {
        let now = self.now.monotonic;
        let steady = self.time.steady(now);
        let reading = |report: Option<&Report>| {
            let wall = report?.wall.filter(|_| self.time.is_followed());
            Some(wall.or(report?.time)?.at(now))
        };
        let own = self.has_vote().then_some(Some(self.now.unix));
        let readings = self.voters_reports().map(reading).chain(own);

        let mut times: SmallVec<[u64; 8]> = if steady < EARLIEST {
            // A new group has no time yet that silence could confirm.
            readings.flatten().filter(|time| *time >= EARLIEST).collect()
        } else if self.switched_off(RuleSwitch::SilenceConfirmsClock) {
            readings.map(|time| time.unwrap_or(self.now.unix)).collect()
        } else {
            let tie_breaker = self.replicas().is_multiple_of(2).then_some(steady);
            readings.map(|time| time.unwrap_or(steady)).chain(tie_breaker).collect()
        };

        times.sort_unstable();
        let median = times.get(times.len().saturating_sub(1) / 2);
        Reading::new(median.copied().unwrap_or(self.now.unix), now)
    }

    /// Whether this primary proposes nothing yet, because a report may still change how far the time jumps. That
    /// lasts one timeout at most.
    #[inline]
    pub(crate) fn awaits_clocks(&self) -> bool {
        !self.time.is_followed() && self.compares_clocks() && self.lacks_reports()
    }

    #[cold]
    fn lacks_reports(&self) -> bool {
        let now = self.now.monotonic;
        let reports = || self.voters_reports().flatten();
        let confirms =
            |report: &&Report| report.time.is_some_and(|time| agree(time.at(now), self.now.unix));
        let has_waited =
            |wait| self.clocks.asked.is_some_and(|(first, _)| now >= first.after(wait));

        let reported = 1 + reports().count();
        let is_settled = reported == self.replicas()
            || 1 + reports().filter(confirms).count() >= self.quorum()
            || reported >= self.quorum()
                && has_waited(self.config.heartbeat_interval * LATE_INTERVALS)
            || has_waited(self.config.heartbeat_timeout);
        !is_settled && !self.switched_off(RuleSwitch::JumpBeforeReports)
    }

    /// Returns the voters whose reports this primary lacks.
    pub(crate) fn unreported_voters(&self) -> Vec<ReplicaId> {
        let voters = self.other_voters().zip(self.voters_reports());
        voters.filter(|(_, report)| report.is_none()).map(|(voter, _)| self.id_of(voter)).collect()
    }

    /// Reports to the primary of a new group. This replica has ignored its question if that came during the bootstrap.
    pub(crate) fn report_clocks_unasked(&mut self) {
        if self.compares_clocks() {
            self.send(self.primary_of(self.view), self.version_message(VersionMessage::Answer));
        }
    }

    /// Asks for the reports that this primary waits for, once per heartbeat interval.
    #[inline]
    pub(crate) fn ask_for_clocks(&mut self) {
        if !self.awaits_clocks() || !self.is_primary() {
            return;
        }

        let now = self.now.monotonic;
        let interval = self.config.heartbeat_interval;
        if self.clocks.asked.is_none_or(|(_, last)| now >= last.after(interval)) {
            self.clocks.asked = Some((self.clocks.asked.map_or(now, |(first, _)| first), now));
            self.unreported_voters().into_iter().for_each(|id| self.ask_for_build(id));
        }
    }
}
