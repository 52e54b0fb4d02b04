//! Which version of the state machine is in force (rule R14).
//!
//! It is part of the membership. So it changes at one operation of the log, the boundary of an epoch, and whoever gets the log or a snapshot knows it.
//! The primary asks the others which version their programs know, and proposes the highest that all voters know.
//!
//! The first operation of a new group decides the version that it begins with: no program has to know a version that is older than its group.

use super::{Mode, Replica, changes::version_message};
use crate::{
    change::ChangeError,
    id::{Hash, OpNumber, ReplicaId, Time},
    mutation::{Mutation, RuleSwitch},
};
use alloc::vec::Vec;
use core::hash::Hasher;

/// So many heartbeat time-outs a new group waits for a replica that is heard, and does not say which version it knows: its program is too old to.
const SILENT_TIMEOUTS: u32 = 2;

/// The bit behind a version that says: "do not change over by yourselves".
const HOLDS: u128 = 1 << 32;

/// What a replica says of its program.
#[derive(Clone, Copy, Debug)]
pub(super) struct Build {
    pub(super) id: ReplicaId,
    version: u32,
    holds: bool,
    heard: Time,
}

/// When somebody was heard is a matter of clocks.
impl core::hash::Hash for Build {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.id, self.version, self.holds).hash(hasher);
    }
}

impl Replica {
    /// What this replica says of its program: it travels where other messages have a hash.
    pub(super) fn own_build(&self) -> Hash {
        let holds = if self.config.holds_version { HOLDS } else { 0 };
        Hash(u128::from(self.config.version) | holds | self.own_row())
    }

    /// Another replica has said which version it knows.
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

    /// Which version of the state machine the members' programs know, as far as they have said so here. The primary asks them.
    #[must_use]
    pub fn builds(&self) -> Vec<(ReplicaId, u32)> {
        let own = (self.config.replica, self.config.version);
        let others = self.gossip.builds.iter().map(|it| (it.id, it.version));
        let mut all: Vec<_> =
            others.chain([own]).filter(|(id, _)| self.config.members.contains(id)).collect();
        all.sort_unstable();
        all
    }

    /// The version that executes the operation at `op`, which is handed out now or was handed out lately.
    #[must_use]
    pub fn version_at(&self, op: OpNumber) -> u32 {
        let began = self.versions.iter().rev().find(|(since, _)| *since < op);
        began.map_or(0, |(_, version)| *version)
    }

    /// What is handed out behind `since` is executed by this version.
    pub(super) fn activate_version(&mut self, since: OpNumber, version: u32) {
        if self.versions.last().is_none_or(|last| last.1 != version) {
            self.versions.push((since, version));
        }
    }

    /// The version in force.
    pub(super) fn version(&self) -> u32 {
        self.membership.as_ref().map_or(0, |it| it.version)
    }

    /// Whether a program may have been replaced since it said what it knows.
    fn is_outdated(&self, build: &Build) -> bool {
        self.now.monotonic >= build.heard.after(self.config.heartbeat_timeout)
    }

    /// At a heartbeat of the primary, and while a new group waits for its version: proposes the version that everybody knows, or asks who has not said what
    /// it knows.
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

    /// False: there is no later version that everybody knows, as far as this primary has heard, or something keeps it from proposing one. That passes.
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

    /// The highest version that the programs of all voters know, and of all learners that are heard. `None`: not all have said so lately, or somebody
    /// holds it back.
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

    /// Whether a new group has still to decide which version it begins with. Until then nothing is executed.
    pub(super) fn awaits_version(&self) -> bool {
        self.config.version > 0
            && self.log.op() == OpNumber(0)
            && self.common_version() != Some(0)
            && !self.mutated(Mutation::BeginWithoutVersion)
    }

    /// The version that a member has reported within the last `timeouts`. Its binary may have been replaced since an earlier report.
    pub(super) fn version_of(&self, id: ReplicaId, timeouts: u32) -> Option<u32> {
        let build = self.gossip.builds.iter().find(|it| it.id == id)?;
        let is_recent = self.now.monotonic < build.heard.after(self.config.heartbeat_timeout * timeouts);
        (is_recent || self.switched_off(RuleSwitch::TrustOldVersions)).then_some(build.version)
    }

    /// An operator asks for a version. Whoever is heard must know it; who is down may be upgraded later.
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
