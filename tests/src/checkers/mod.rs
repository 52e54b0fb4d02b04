//! The properties that are checked after every step, one per file. Their ids start with J.

mod agreement;
mod bounds;
mod comparable;
mod coverage;
mod durability;
mod exactly_once;
mod history;
mod leadership;
mod memory;
mod monotone;
mod promises;
mod sessions;
mod time;
mod traces;
mod uniqueness;

pub use coverage::{Coverage, Mark};

use crate::{
    disk::{Disk, Failure, Finding},
    host::Host,
    subject::Hosted,
};
use bytes::Bytes;
use std::{collections::BTreeSet, fmt};
use vsr_core::{
    Answer, Asked, Entry, Event, Limits, Message, Now, OpNumber, Replica, RequestNumber, SessionId,
    Snapshot, Status, StopReason, Write,
};

/// A violated property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The name of the property.
    pub property: &'static str,
    /// A description of the violation.
    pub what: String,
}

impl Violation {
    /// Creates a violation.
    #[must_use]
    pub fn new(property: &'static str, what: String) -> Self {
        Self { property, what }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.property, self.what)
    }
}

/// The checkers of one run. They identify replicas by index.
#[derive(Debug)]
pub struct Checkers {
    agreement: agreement::Agreement,
    history: history::Histories,
    durability: durability::Durability,
    uniqueness: uniqueness::Uniqueness,
    leadership: leadership::Leadership,
    monotone: monotone::Monotone,
    comparable: comparable::Comparable,
    exactly_once: exactly_once::ExactlyOnce,
    sessions: sessions::SessionTables,
    bounds: bounds::Bounds,
    time: time::SteadyTime,
    memory: memory::Memory,
    coverage: Coverage,
    /// Nothing is checked but what clients must know anyway.
    pub(crate) unchecked: bool,
    /// A replica may refuse to go on where a scenario wiped it.
    pub(crate) stops_allowed: bool,
    /// A replica may have been rolled back just before a version became active.
    pub(crate) old_builds_allowed: bool,
    /// Whether a message was forged, in which case a replica may find that it contradicts committed entries.
    pub lies_allowed: bool,
    /// A client may hear of a conflict where a scenario makes it use a number twice.
    pub(crate) conflicts_allowed: bool,
    /// Whose disk was wiped: the group must refuse it (P12).
    wiped: BTreeSet<usize>,
    /// The replicas whose disks were rolled back at some time.
    rolled_back: BTreeSet<usize>,
}

impl Checkers {
    /// Creates the checkers for a group. The replicas' state machines are compared with `model`.
    #[must_use]
    pub fn new(replicas: usize, limits: &Limits, model: Box<dyn Hosted>) -> Self {
        Self {
            agreement: agreement::Agreement::new(replicas),
            history: history::Histories::new(model),
            durability: durability::Durability::default(),
            uniqueness: uniqueness::Uniqueness::default(),
            leadership: leadership::Leadership::new(replicas),
            monotone: monotone::Monotone::new(replicas),
            comparable: comparable::Comparable::new(replicas),
            exactly_once: exactly_once::ExactlyOnce::default(),
            sessions: sessions::SessionTables::default(),
            bounds: bounds::Bounds::new(limits),
            time: time::SteadyTime::new(replicas),
            memory: memory::Memory::new(replicas),
            coverage: Coverage::default(),
            unchecked: false,
            stops_allowed: false,
            old_builds_allowed: false,
            lies_allowed: false,
            conflicts_allowed: false,
            wiped: BTreeSet::new(),
            rolled_back: BTreeSet::new(),
        }
    }

    /// Some of the replicas are no members when the group begins.
    pub(crate) fn begin_with(&mut self, founders: usize) {
        self.leadership.begin_with(founders);
    }

    /// Returns the highest op-number that any replica knows to be committed.
    #[must_use]
    pub fn committed(&self) -> OpNumber {
        self.agreement.committed()
    }

    /// Returns the number of distinct operations that any replica has executed.
    #[must_use]
    pub fn executed(&self) -> u64 {
        self.history.executed()
    }

    /// Returns the number of times each mark was hit.
    #[must_use]
    pub fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    /// Returns the highest op-number for which a client has received a reply.
    #[must_use]
    pub fn answered(&self) -> OpNumber {
        self.exactly_once.answered()
    }

    pub(crate) fn on_start(&mut self, replica: usize, disk: &Disk) {
        self.agreement.on_start(replica);
        self.monotone.on_start(replica, disk);
        self.comparable.on_start(replica);
    }

    pub(crate) fn on_wipe(&mut self, replica: usize) {
        self.monotone.on_wipe(replica);
        self.coverage.on_wipe();
        self.wiped.insert(replica);
    }

    /// A new storage takes the place of one that was wiped: it may join.
    pub(crate) fn on_new_life(&mut self, replica: usize) {
        self.wiped.remove(&replica);
    }

    /// A disk is as it was some time ago. What the replica promised since is forgotten, but not by those who
    /// heard it.
    pub(crate) fn on_rollback(&mut self, replica: usize, disk: &Disk) {
        self.monotone.on_rollback(replica, disk);
        self.rolled_back.insert(replica);
    }

    pub(crate) fn on_finding(&mut self, finding: Finding) {
        self.coverage.on_finding(finding);
    }

    pub(crate) fn on_failure(&mut self, failure: Failure) {
        self.coverage.on_failure(failure);
    }

    /// The log of a replica is lost.
    pub(crate) fn on_loss(&mut self, replica: usize, disk: &Disk) {
        self.monotone.on_loss(replica, disk);
        self.memory.on_loss(replica, disk);
    }

    pub(crate) fn on_send(
        &mut self,
        replica: usize,
        message: &Message,
        disk: &Disk,
    ) -> Result<(), Violation> {
        if self.unchecked {
            return Ok(());
        }
        promises::check(replica, message, disk)?;
        memory::Memory::on_send(replica, message, disk)?;
        self.uniqueness.on_send(message)
    }

    /// A primary that logs results has executed requests.
    pub(crate) fn on_work(
        &mut self,
        replica: usize,
        boot: u64,
        now: Now,
        status: &vsr_core::Status,
        results: usize,
    ) {
        self.time.on_work(replica, boot, now, status, results);
    }

    /// A replica has ended a turn that began at `now`.
    pub(crate) fn after_turn(
        &mut self,
        replica: usize,
        boot: u64,
        now: Now,
    ) -> Result<(), Violation> {
        if self.unchecked {
            return Ok(());
        }
        self.time.after_turn(replica, boot, now)
    }

    pub(crate) fn on_write(&mut self, replica: usize, write: &Write) -> Result<(), Violation> {
        if self.unchecked {
            return Ok(());
        }
        self.time.on_write(write);
        self.uniqueness.on_write(write)?;
        match &write.snapshot {
            Some(snapshot) => self.sessions.on_snapshot(replica, snapshot),
            None => Ok(()),
        }
    }

    pub(crate) fn on_event(
        &mut self,
        replica: usize,
        boot: u64,
        event: &Event,
    ) -> Result<(), Violation> {
        self.coverage.on_event(event);
        if self.unchecked {
            return Ok(());
        }
        self.time.on_event(event);
        self.sessions.on_event(event);
        self.memory.on_event(replica, event)?;
        self.leadership.on_event(replica, boot, event)
    }

    pub(crate) fn on_stop(&mut self, replica: usize, reason: &StopReason) -> Result<(), Violation> {
        self.coverage.on_stop(reason);
        if self.unchecked {
            return Ok(());
        }
        self.memory.on_stop(reason)?;
        let expected = match reason {
            StopReason::MemoryLost { .. } => true,
            StopReason::StrangeIncarnation { .. } if self.wiped.contains(&replica) => true,
            StopReason::Removed { .. } => true,
            StopReason::OldBuild { .. } if self.old_builds_allowed => true,
            StopReason::Forked { .. } => self.rolled_back.contains(&replica),
            StopReason::Divergence { .. } => self.lies_allowed,
            _ => self.stops_allowed,
        };
        if expected {
            Ok(())
        } else {
            Err(Violation::new("stop", format!("replica {replica}: {reason}")))
        }
    }

    pub(crate) fn on_install(
        &mut self,
        replica: usize,
        snapshot: &Snapshot,
        machine: &dyn Hosted,
    ) -> Result<(), Violation> {
        if self.unchecked {
            return Ok(());
        }
        self.sessions.on_snapshot(replica, snapshot)?;
        self.history.on_install(replica, snapshot.op(), machine)
    }

    /// A replica has executed an operation, in this version of its machine.
    pub(crate) fn on_apply(
        &mut self,
        replica: usize,
        (entry, index, version): (&Entry, usize, u32),
        reply: &Bytes,
        machine: &dyn Hosted,
    ) -> Result<(), Violation> {
        if self.unchecked {
            self.history.count(OpNumber(entry.first().0 + index as u64));
            return self.exactly_once.on_apply(entry, index);
        }
        traces::check(replica, entry, index)?;
        self.history.on_apply(replica, (entry, index, version), reply, machine)?;
        self.exactly_once.on_apply(entry, index)
    }

    pub(crate) fn on_answer(&mut self, of: &Asked, answer: &Answer) -> Result<(), Violation> {
        self.coverage.on_answer(answer);
        if self.unchecked {
            return Ok(());
        }
        if *answer == Answer::Conflict && self.conflicts_allowed {
            return Ok(());
        }
        self.sessions.on_answer(of, answer)
    }

    /// A replica runs a read on its state at `at`.
    pub(crate) fn on_read(
        &self,
        replica: usize,
        at: OpNumber,
        machine: &dyn Hosted,
    ) -> Result<(), Violation> {
        if self.unchecked {
            return Ok(());
        }
        self.history.on_read(replica, at, machine)
    }

    /// A client takes the answer to a read that had to reflect `floor`. Nothing that is asked from here on
    /// may know less.
    pub(crate) fn on_read_answered(
        &mut self,
        floor: OpNumber,
        at: OpNumber,
    ) -> Result<(), Violation> {
        if at < floor {
            let what = format!("a read that had to reflect {floor} was served at {at}");
            return Err(Violation::new("J10 linearizable", what));
        }
        self.exactly_once.saw(at);
        Ok(())
    }

    /// A client takes an answer to a request that it invoked when ops up to `floor` had been answered. The op
    /// it was executed at.
    pub(crate) fn on_reply(
        &mut self,
        session: SessionId,
        request: RequestNumber,
        floor: OpNumber,
        reply: Option<&Bytes>,
    ) -> Result<OpNumber, Violation> {
        // Clients need the op; the replies are only compared.
        let reply = reply.filter(|_| !self.unchecked);
        self.exactly_once.on_reply(session, request, floor, reply, &self.history)
    }

    pub(crate) fn after_step(&mut self, replica: usize, core: &Replica) -> Result<(), Violation> {
        if self.unchecked {
            return Ok(());
        }
        core.check_invariants();
        let status: Status = core.status();
        self.agreement.after_step(replica, core, &status)?;
        self.monotone.after_step(replica, &status)?;
        self.bounds.after_step(replica, &status, core)
    }

    /// What spans replicas; asked when a disk or the highest commit-number changed.
    pub(crate) fn across(&mut self, hosts: &[Host], disk_changed: bool) -> Result<(), Violation> {
        if self.unchecked {
            return Ok(());
        }
        self.comparable.check(hosts)?;
        if disk_changed {
            self.monotone.on_durable(hosts)?;
            self.memory.on_durable(hosts);
        }
        self.durability.check(hosts, &self.agreement, disk_changed)
    }

    /// What holds when everything is quiet: all members are equal.
    pub(crate) fn at_rest<'a>(
        &self,
        members: impl Iterator<Item = &'a Host>,
    ) -> Result<(), Violation> {
        if self.unchecked {
            return Ok(());
        }
        self.sessions.at_rest(members)
    }
}
