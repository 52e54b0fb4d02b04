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

use super::{Mode, Replica, changes::version_message};
use crate::{
    change::ChangeError,
    id::{Hash, OpNumber, ReplicaId, Time},
    mutation::{Mutation, RuleSwitch},
};
use alloc::vec::Vec;
use core::hash::Hasher;

/// A new group waits this many heartbeat timeouts for a reachable replica's version, and then assumes that
/// its binary is too old to report one.
const SILENT_TIMEOUTS: u32 = 2;

/// The bit above a version that asks the group not to activate later versions automatically.
const HOLDS: u128 = 1 << 32;

/// What a replica has reported about its binary.
#[derive(Clone, Copy, Debug)]
pub(super) struct Build {
    pub(super) id: ReplicaId,
    version: u32,
    holds: bool,
    heard: Time,
}

/// Ignores the timestamp, which the exhaustive search does not compare.
impl core::hash::Hash for Build {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.id, self.version, self.holds).hash(hasher);
    }
}

impl Replica {
    /// Returns this replica's version report, which travels in a message's hash field.
    pub(super) fn own_build(&self) -> Hash {
        let holds = if self.config.holds_version { HOLDS } else { 0 };
        Hash(u128::from(self.config.version) | holds | self.own_row())
    }

    /// Records another replica's version report.
    pub(super) fn on_build(&mut self, id: ReplicaId, said: Hash) {
        let (version, holds) = (said.0 as u32, said.0 & HOLDS != 0);
        let build = Build { id, version, holds, heard: self.now.monotonic };
        let known = self.gossip.builds.iter_mut().find(|it| it.id == id);
        let is_news = known.as_ref().is_none_or(|known| known.version != version);
        match known {
            Some(known) => *known = build,
            None => self.gossip.builds.push(build),
        }
        self.gossip.version += u64::from(is_news);
        self.propose_common_version();
    }

    /// Returns the highest state machine version that each member's binary supports, for the members that
    /// have reported it to this replica. Only the primary asks all of them.
    #[must_use]
    pub fn builds(&self) -> Vec<(ReplicaId, u32)> {
        let own = (self.config.replica, self.config.version);
        let others = self.gossip.builds.iter().map(|it| (it.id, it.version));
        let mut all: Vec<_> =
            others.chain([own]).filter(|(id, _)| self.config.members.contains(id)).collect();
        all.sort_unstable();
        all
    }

    /// Returns the state machine version that must execute the operation at `op`. The operation must have
    /// been committed since this replica's start or its last installed snapshot.
    #[must_use]
    pub fn version_at(&self, op: OpNumber) -> u32 {
        let began = self.versions.iter().rev().find(|(since, _)| *since < op);
        began.map_or(0, |(_, version)| *version)
    }

    /// Makes `version` execute the operations after `since`.
    pub(super) fn activate_version(&mut self, since: OpNumber, version: u32) {
        if self.versions.last().is_none_or(|last| last.1 != version) {
            self.versions.push((since, version));
        }
    }

    /// Returns the active version.
    pub(super) fn version(&self) -> u32 {
        self.membership.as_ref().map_or(0, |it| it.version)
    }

    /// Whether the binary may have been replaced since this report.
    fn is_outdated(&self, build: &Build) -> bool {
        self.now.monotonic >= build.heard.after(self.config.heartbeat_timeout)
    }

    /// Proposes the version that all members support, or asks those that have not reported one. Runs at the
    /// primary's heartbeat, and while a new group waits for its version.
    pub(super) fn advance_version(&mut self) {
        let (now, interval) = (self.now.monotonic, self.config.heartbeat_interval);
        let was_asked = self.gossip.asked_at.is_some_and(|at| now < at.after(interval));
        if self.config.version == 0 || !self.is_primary() || was_asked {
            return;
        }
        self.gossip.asked_at = Some(now);
        if self.propose_common_version() {
            return;
        }
        let wants_news = self.config.version > self.version();
        let knows = |id| {
            let known = self.gossip.builds.iter().find(|it| it.id == id);
            known.is_some_and(|it| !wants_news || !self.is_outdated(it))
        };
        let unknown: Vec<_> = self.others().map(|it| self.id_of(it)).filter(|id| !knows(*id)).collect();
        unknown.into_iter().for_each(|id| self.ask_for_build(id));
    }

    /// Returns `false` if no later common version is known, or if the primary cannot propose it right now.
    fn propose_common_version(&mut self) -> bool {
        let is_busy = matches!(&self.mode, Mode::Primary(primary) if primary.successor.is_some());
        let version = self.version();
        if self.config.version <= version || !self.is_primary() || is_busy || self.epoch_is_closing() {
            return false;
        }
        let next = self.common_version().filter(|next| *next > version);
        let change = self.membership.as_ref().zip(next).map(|(now, next)| now.change().version(next));
        change.is_some_and(|change| self.propose_change(&change).is_ok())
    }

    pub(super) fn ask_for_build(&mut self, id: ReplicaId) {
        let question = version_message(self.view, self.own_build(), super::nonces::QUESTION);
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
        let heeds = !is_new && !self.mutated(Mutation::IgnoreHold);
        let held = self.config.holds_version && heeds;
        let mut common = Some(self.config.version).filter(|_| !held)?;
        for place in self.others() {
            let id = self.id_of(place);
            let said = self.gossip.builds.iter().find(|it| it.id == id && !self.is_outdated(it));
            let may_be_missing = (is_new || place >= self.roles.voters) && !self.is_awaited(place);
            common = match said {
                Some(build) if build.holds && heeds => return None,
                Some(build) => common.min(build.version),
                None if may_be_missing => common,
                None if is_new && is_silent => 0,
                None => return None,
            };
        }
        Some(common)
    }

    /// Whether a new group still has to choose its initial version. Nothing is executed until then.
    pub(super) fn awaits_version(&self) -> bool {
        self.config.version > 0
            && self.log.op() == OpNumber(0)
            && self.common_version() != Some(0)
            && !self.mutated(Mutation::BeginWithoutVersion)
    }

    /// The version that a member has reported within the last `timeouts`. Its binary may have been replaced
    /// since an earlier report.
    pub(super) fn version_of(&self, id: ReplicaId, timeouts: u32) -> Option<u32> {
        let build = self.gossip.builds.iter().find(|it| it.id == id)?;
        let is_recent = self.now.monotonic < build.heard.after(self.config.heartbeat_timeout * timeouts);
        (is_recent || self.switched_off(RuleSwitch::TrustOldVersions)).then_some(build.version)
    }

    /// Checks a version that an operator has requested. All reachable members must support it, and the others
    /// may be upgraded later.
    pub(super) fn check_builds(&mut self, version: u32) -> Result<(), ChangeError> {
        let knows = |id: ReplicaId| self.version_of(id, 1).is_some_and(|known| known >= version);
        let heard = self.others().filter(|it| self.is_awaited(*it)).map(|it| self.id_of(it));
        let mut ids: Vec<_> = heard.filter(|id| !knows(*id)).collect();
        ids.iter().for_each(|id| self.ask_for_build(*id));
        if self.config.version < version {
            ids.push(self.config.replica);
        }
        let ids = if self.mutated(Mutation::AssumeVersion) { Vec::new() } else { ids };
        if ids.is_empty() { Ok(()) } else { Err(ChangeError::OldBuild { ids, version }) }
    }
}
