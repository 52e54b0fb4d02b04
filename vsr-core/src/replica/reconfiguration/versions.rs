//! Chooses the active version of the state machine (rule R14).
//!
//! The version is part of the membership, so it changes at a reconfiguration entry, and every replica learns
//! it from the log or a snapshot. The primary asks the members which version their binaries support, and
//! proposes the highest that all voters and reachable learners have. A response is valid for one heartbeat
//! timeout, because a binary may be replaced.
//!
//! The first operation of a new group sets its initial version, and requests wait for that. So no binary has
//! to support a version older than its group. Unreachable founders do not count. A reachable one that does
//! not respond within two timeouts counts as version 0.
//!
//! A group begins to log results together with a version, if all reachable members can (rule L4). An upgrade
//! of this library alone can therefore be rolled back.

use crate::{
    change::ChangeError,
    id::{Hash, OpNumber, ReplicaId, Time},
    membership::Membership,
    mutation::{Mutation, RuleSwitch},
    nonces::VersionMessage,
    replica::{Mode, Replica},
};
use alloc::vec::Vec;
use core::hash::Hasher;

/// A new group waits this many heartbeat timeouts for a reachable replica's version, and then assumes that
/// its binary is too old to report one.
const SILENT_TIMEOUTS: u32 = 2;

/// The bit above a version that asks the group not to activate later versions automatically.
const HOLDS: u128 = 1 << 32;

/// The bit of a binary that can log results.
const CAN_LOG_RESULTS: u128 = 1 << 33;

/// The bit of a binary that can log results, but whose next start would still execute logged
/// requests.
const REPLAYS_REQUESTS: u128 = 1 << 34;

/// The bit of a binary that logs results, and whose release is later than `7e24123`. It reads more
/// kinds of results.
const READS_LATER_RESULTS: u128 = 1 << 35;

/// The bit of a binary that has flow control (rule W7).
pub(super) const HAS_WINDOWS: u128 = 1 << 36;

/// The bit of a binary that logs results, and whose release is later than `a2346846`.
const READS_THIRD_RESULTS: u128 = 1 << 37;

/// The bit of a binary that logs results, and whose release is later than `bce76742`.
const READS_FOURTH_RESULTS: u128 = 1 << 38;

/// The bit of a replica that does not want to be the primary (rule C20).
const DECLINES: u128 = 1 << 39;

/// The bit of a binary that sets [`DECLINES`] when it shuts down. Its release is later than `bce76742`.
const CAN_DECLINE: u128 = 1 << 40;

/// Each of these bits stands for one more generation of results.
const GENERATIONS: u128 = READS_LATER_RESULTS | READS_THIRD_RESULTS | READS_FOURTH_RESULTS;

/// What this release reports if it can log results.
const RESULT_FLAGS: u128 = CAN_LOG_RESULTS | GENERATIONS;

/// The version that executes the operations after `since`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Activation {
    since: OpNumber,
    version: u32,
    logs_results: bool,
}

impl Activation {
    pub(crate) fn of(since: OpNumber, membership: &Membership) -> Self {
        Self { since, version: membership.version, logs_results: membership.logs_results() }
    }
}

/// What a replica has reported about its binary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Build {
    pub(crate) id: ReplicaId,
    version: u32,
    flags: u128,
    heard: Time,
}

impl Build {
    fn has(&self, flag: u128) -> bool {
        self.flags & flag != 0
    }
}

/// Ignores the timestamp, which the exhaustive search does not compare.
impl core::hash::Hash for Build {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.id, self.version, self.flags).hash(hasher);
    }
}

impl Replica {
    /// Returns this replica's version report, which travels in a message's hash field.
    pub(crate) fn own_build(&self) -> Hash {
        Hash(u128::from(self.config.version) | self.own_flags() | self.own_row())
    }

    /// Changes [`Config::holds_version`](crate::Config::holds_version).
    pub fn set_holds_version(&mut self, holds: bool) {
        self.gossip.version +=
            u64::from(core::mem::replace(&mut self.config.holds_version, holds) != holds);
    }

    fn own_flags(&self) -> u128 {
        let flag = |flag, is_set| if is_set { flag } else { 0 };
        flag(HOLDS, self.config.holds_version)
            | flag(RESULT_FLAGS, self.config.can_log_results)
            | flag(HAS_WINDOWS | CAN_DECLINE, self.has_windows())
            | flag(DECLINES, self.declines_to_lead())
            | flag(REPLAYS_REQUESTS, self.replays_requests())
    }

    /// Whether the log after the durable snapshot has requests, or will get some, although this
    /// binary could log results.
    fn replays_requests(&self) -> bool {
        // In a new group, the first operation sets the version.
        let covered = self.snapshot.as_ref().map_or(OpNumber(1), |snapshot| snapshot.op());
        self.config.can_log_results && self.has_state() && !self.logs_results_at(covered.next())
    }

    /// Records another replica's version report.
    pub(crate) fn on_build(&mut self, id: ReplicaId, report: Hash) {
        let version = report.0 as u32;
        let flags = report.0 & (HOLDS | REPLAYS_REQUESTS | RESULT_FLAGS | DECLINES | CAN_DECLINE);
        let build = Build { id, version, flags, heard: self.now.monotonic };

        let known = self.gossip.builds.iter_mut().find(|build| build.id == id);
        let is_news =
            known.as_ref().is_none_or(|known| (known.version, known.flags) != (version, flags));
        match known {
            Some(known) => *known = build,
            None => self.gossip.builds.push(build),
        }

        self.gossip.version += u64::from(is_news);
        self.propose_common_version();
    }

    fn build_of(&self, place: usize) -> Option<&Build> {
        self.gossip.builds.iter().find(|build| build.id == self.id_of(place))
    }

    /// Whether a member has lately reported that it does not want to be the primary (rule C20).
    pub(crate) fn has_declined(&self, place: usize) -> bool {
        self.build_of(place).is_some_and(|build| build.has(DECLINES) && !self.is_outdated(build))
    }

    /// Whether a member has declined in its latest report, however old that is.
    pub(crate) fn declined_last(&self, place: usize) -> bool {
        self.build_of(place).is_some_and(|build| build.has(DECLINES))
    }

    /// Whether a member runs a release that does not report its shutdown.
    pub(crate) fn stops_in_silence(&self, place: usize) -> bool {
        self.build_of(place).is_some_and(|build| !build.has(CAN_DECLINE))
    }

    /// Returns the highest state machine version that each member's binary supports, for the members that
    /// have reported it to this replica. Only the primary asks all of them.
    #[must_use]
    pub fn builds(&self) -> Vec<(ReplicaId, u32)> {
        let own = (self.config.replica, self.config.version);
        let others = self.gossip.builds.iter().map(|build| (build.id, build.version));
        let mut all: Vec<_> =
            others.chain([own]).filter(|(id, _)| self.config.members.contains(id)).collect();
        all.sort_unstable();
        all
    }

    /// Returns the members that [hold](crate::Config::holds_version) the version, as far as they have
    /// reported it to this replica.
    #[must_use]
    pub fn members_holding(&self) -> Vec<ReplicaId> {
        self.members_with(HOLDS)
    }

    /// Returns the members that can log results, but would execute logged requests again at their next start,
    /// as far as they have reported it to this replica. That ends with their first snapshot after the group
    /// has begun to log results.
    #[must_use]
    pub fn members_replaying(&self) -> Vec<ReplicaId> {
        self.members_with(REPLAYS_REQUESTS)
    }

    /// See [`Work::result_generation`](crate::Work::result_generation).
    pub(crate) fn result_generation(&self) -> u8 {
        // A lower version cannot return, so its report is out of date.
        let builds = self.gossip.builds.iter().filter(|build| {
            build.version >= self.version() && self.config.members.contains(&build.id)
        });
        let common = builds.fold(RESULT_FLAGS, |common, build| common & build.flags);
        1 + (common & GENERATIONS).count_ones() as u8
    }

    fn members_with(&self, flag: u128) -> Vec<ReplicaId> {
        let others =
            self.gossip.builds.iter().filter(|build| build.has(flag)).map(|build| build.id);
        let own = (self.own_flags() & flag != 0).then_some(self.config.replica);
        let mut all: Vec<_> =
            others.chain(own).filter(|id| self.config.members.contains(id)).collect();
        all.sort_unstable();
        all
    }

    /// Returns the state machine version that must execute the operation at `op`. The operation must have
    /// been committed since this replica's start or its last installed snapshot.
    #[must_use]
    pub fn version_at(&self, op: OpNumber) -> u32 {
        self.activation_at(op).version
    }

    /// Returns whether the operation at `op` is a result rather than a request, under the same condition as
    /// [`version_at`](Self::version_at).
    #[must_use]
    pub fn logs_results_at(&self, op: OpNumber) -> bool {
        self.activation_at(op).logs_results
    }

    /// Whether the snapshot is from after the switch to results, and requests may follow `after`. Those are not served,
    /// because the receiver's handlers may have changed since (rule L4).
    pub(crate) fn snapshot_replaces_requests(&self, after: OpNumber) -> bool {
        let Some(end) = self.snapshot.as_ref().map(|snapshot| snapshot.op()) else { return false };

        // The first operation of a group sets its version.
        let after = after.max(OpNumber(1));
        if after >= end || !self.logs_results_at(end.next()) {
            return false;
        }
        if self.versions.first().is_some_and(|first| first.since <= after) {
            return !self.logs_results_at(after.next());
        }

        // After a restart only the log can tell. Its first membership that logs results may be the
        // one that made the switch.
        let entries =
            self.log.entries_after(self.log.base()).take_while(|entry| entry.last() <= end);
        let first = entries.filter_map(crate::Entry::decides).find(Membership::logs_results);
        first.is_some_and(|membership| after < membership.since)
    }

    fn activation_at(&self, op: OpNumber) -> Activation {
        self.versions
            .iter()
            .rev()
            .find(|activation| activation.since < op)
            .copied()
            .unwrap_or_default()
    }

    /// Makes the version of `membership` execute the operations after `since`.
    pub(crate) fn activate_version(&mut self, since: OpNumber, membership: &Membership) {
        let next = Activation::of(since, membership);
        let last = self.versions.last().copied().unwrap_or_default();
        if (last.version, last.logs_results) != (next.version, next.logs_results) {
            self.versions.push(next);
            self.gossip.version += u64::from(last.logs_results != next.logs_results);
        }
    }

    /// Whether the group has a version to choose when it is new.
    pub(crate) fn has_versions(&self) -> bool {
        self.config.version > 0 || self.config.can_log_results
    }

    /// Whether `next` is the first membership to log results (rule L4). A member that is down and cannot do
    /// that stops when it returns.
    pub(crate) fn begins_to_log_results(&self, next: &Membership) -> bool {
        let is_able =
            |place: usize| match self.build_of(place).filter(|build| !self.is_outdated(build)) {
                Some(build) => build.has(CAN_LOG_RESULTS),
                None => !self.is_awaited(place),
            };

        self.config.can_log_results
            && !self.logs_results()
            && (next.version > self.version() || self.log.op() == OpNumber(0))
            && (self.others().all(is_able) || self.switched_off(RuleSwitch::AssumeResults))
    }

    /// Returns the active version.
    pub(crate) fn version(&self) -> u32 {
        self.membership.as_ref().map_or(0, |membership| membership.version)
    }

    /// Whether the binary may have been replaced since this report.
    fn is_outdated(&self, build: &Build) -> bool {
        self.now.monotonic >= build.heard.after(self.config.heartbeat_timeout)
    }

    /// Proposes the version that all members support, or asks those that have not reported one. Runs at the
    /// primary's heartbeat, and while a new group waits for its version.
    pub(crate) fn advance_version(&mut self) {
        let now = self.now.monotonic;
        let interval = self.config.heartbeat_interval;
        let was_asked = self.gossip.asked_at.is_some_and(|at| now < at.after(interval));
        if !self.has_versions() || !self.is_primary() || was_asked {
            return;
        }

        self.gossip.asked_at = Some(now);
        if self.propose_common_version() {
            return;
        }

        // A binary may have been replaced since its report, so old reports are renewed while a
        // later version could be activated.
        let needs_recent = self.config.version > self.version() || self.log.op() == OpNumber(0);
        let knows = |id| {
            let known = self.gossip.builds.iter().find(|build| build.id == id);
            known.is_some_and(|build| !needs_recent || !self.is_outdated(build))
        };
        let unknown: Vec<_> =
            self.others().map(|place| self.id_of(place)).filter(|id| !knows(*id)).collect();
        unknown.into_iter().for_each(|id| self.ask_for_build(id));
    }

    /// Returns `false` if no later common version is known, or if the primary cannot propose it right now.
    fn propose_common_version(&mut self) -> bool {
        let is_busy =
            matches!(&self.mode, Mode::Primary(primary) if primary.hand_over.is_pending());
        let is_new = self.config.can_log_results && self.log.op() == OpNumber(0);
        let may_advance = self.config.version > self.version() || is_new;
        if !may_advance || !self.is_primary() || is_busy || self.epoch_is_closing() {
            return false;
        }

        let next = self.common_version().filter(|next| self.is_worth_activating(*next));
        let change =
            self.membership.as_ref().zip(next).map(|(now, next)| now.change().version(next));
        change.is_some_and(|change| self.propose_change(&change).is_ok())
    }

    fn is_worth_activating(&self, version: u32) -> bool {
        version > self.version()
            || self.membership.as_ref().is_some_and(|now| self.begins_to_log_results(now))
    }

    pub(crate) fn ask_for_build(&mut self, id: ReplicaId) {
        let question = self.version_message(VersionMessage::Question);
        self.send_to(id, question);
    }

    /// Returns the highest version that all voters and reachable learners support. Returns `None` if a recent
    /// report is missing, or if a member holds the version back.
    fn common_version(&self) -> Option<u32> {
        if self.mutated(Mutation::AssumeVersion) {
            return Some(self.config.version);
        }

        let Mode::Primary(primary) = &self.mode else { return None };
        let is_new = self.log.op() == OpNumber(0);
        let timeout = self.config.heartbeat_timeout * SILENT_TIMEOUTS;
        let is_silent = self.now.monotonic >= primary.listening_since.after(timeout);
        let heeds_holds = !is_new && !self.mutated(Mutation::IgnoreHold);
        let held = self.config.holds_version && heeds_holds;
        let mut common = (!held).then_some(self.config.version)?;

        for place in self.others() {
            let id = self.id_of(place);
            let report =
                self.gossip.builds.iter().find(|build| build.id == id && !self.is_outdated(build));
            // A voter that is down must be able to execute the log when it returns, so it blocks a
            // later version. An unreachable learner or founder does not.
            let may_be_missing = (is_new || place >= self.roles.voters) && !self.is_awaited(place);
            common = match report {
                Some(build) if build.has(HOLDS) && heeds_holds => return None,
                Some(build) => common.min(build.version),
                None if may_be_missing => common,
                None if is_new && is_silent => 0,
                None => return None,
            };
        }

        Some(common)
    }

    /// Whether a new group still has to choose its initial version. Nothing is executed until then.
    pub(crate) fn awaits_version(&self) -> bool {
        self.has_versions()
            && self.log.op() == OpNumber(0)
            && self.common_version().is_none_or(|version| self.is_worth_activating(version))
            && !self.mutated(Mutation::BeginWithoutVersion)
    }

    /// Returns the version that a member has reported within the last `timeouts`. Its binary may
    /// have been replaced since an earlier report.
    pub(crate) fn version_of(&self, id: ReplicaId, timeouts: u32) -> Option<u32> {
        let build = self.gossip.builds.iter().find(|build| build.id == id)?;
        let is_recent =
            self.now.monotonic < build.heard.after(self.config.heartbeat_timeout * timeouts);
        (is_recent || self.switched_off(RuleSwitch::TrustOldVersions)).then_some(build.version)
    }

    /// Checks a version that an operator has requested. All reachable members must support it, and the others
    /// may be upgraded later.
    pub(crate) fn check_builds(&mut self, version: u32) -> Result<(), ChangeError> {
        let knows = |id: ReplicaId| self.version_of(id, 1).is_some_and(|known| known >= version);
        let heard =
            self.others().filter(|place| self.is_awaited(*place)).map(|place| self.id_of(place));
        let mut ids: Vec<_> = heard.filter(|id| !knows(*id)).collect();
        ids.iter().for_each(|id| self.ask_for_build(*id));

        if self.config.version < version {
            ids.push(self.config.replica);
        }
        let ids = if self.mutated(Mutation::AssumeVersion) { Vec::new() } else { ids };
        if ids.is_empty() { Ok(()) } else { Err(ChangeError::OldBuild { ids, version }) }
    }
}
