//! Tracks which writes are pending and which are durable, and trims the log. Every action that must wait for
//! the storage checks here (rule F1).
//!
//! The log is trimmed when a snapshot becomes durable. It keeps `log_keep_ops` operations (at most
//! `log_keep_bytes`) below the snapshot. Above `log_ops_max` or `log_bytes_max`, nothing is appended until
//! the next snapshot is durable.

use super::{Mode, Replica, repair::rollback::NO_LOG};
use crate::{
    effect::{Effect, Entries, Write},
    entry::Entry,
    event::Event,
    id::{OpNumber, Time, ViewNumber, WriteId},
    membership::Record,
    mutation::{Mutation, RuleSwitch},
    snapshot::Snapshot,
};
use alloc::{boxed::Box, collections::VecDeque, sync::Arc};
use core::hash::{Hash, Hasher};

/// The stage of forming the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Formation {
    /// Nothing is durable.
    Unknown,
    /// The incarnation is durable.
    Known,
    /// The membership is durable.
    Bound,
    /// All members are bound.
    Formed,
}

/// The state of the storage: what is durable, what is being written, and what is not written yet.
#[derive(Clone, Debug)]
pub(crate) struct Durability {
    /// A random id of this start, which is part of each write's id (rule P11).
    boot: u64,
    /// The number of the latest write.
    sequence: u64,
    durable: Durable,
    in_flight: VecDeque<InFlight>,
    /// The contents of the next write.
    dirty: Dirty,
    /// The stage that will be durable when all writes are done.
    formation: Formation,
}

/// A state of the storage.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Durable {
    formation: Formation,
    view: ViewNumber,
    /// `None` if the log was lost, so that no stored entry can be trusted.
    log_view: Option<ViewNumber>,
    /// The last durable operation of the current log.
    op: OpNumber,
}

/// A write that the host has not reported as durable yet.
#[derive(Clone, Debug)]
struct InFlight {
    sequence: u64,
    /// The state of the storage once this write is durable.
    state: Durable,
    snapshot: Option<Arc<Snapshot>>,
    bytes: usize,
    since: Time,
}

/// The changes since the last write.
#[derive(Clone, Debug, Default, Hash)]
struct Dirty {
    record: bool,
    reset: bool,
    snapshot: Option<Arc<Snapshot>>,
    truncate_above: Option<OpNumber>,
    entries: Entries,
    trim_through: Option<OpNumber>,
}

impl Durability {
    pub(crate) fn new(
        boot: u64,
        formation: Formation,
        view: ViewNumber,
        log_view: Option<ViewNumber>,
        op: OpNumber,
    ) -> Self {
        let durable = Durable {
            formation: if formation == Formation::Known { Formation::Unknown } else { formation },
            view,
            log_view,
            op,
        };
        Self {
            boot,
            sequence: 0,
            durable,
            in_flight: VecDeque::new(),
            dirty: Dirty::default(),
            formation,
        }
    }

    /// Returns the random id of this start of the replica.
    pub(crate) fn boot(&self) -> u64 {
        self.boot
    }

    /// Returns the durable stage.
    pub(crate) fn formation(&self) -> Formation {
        self.durable.formation
    }

    /// Returns the stage that will be durable when all writes are done.
    pub(crate) fn wanted_formation(&self) -> Formation {
        self.formation
    }

    pub(crate) fn set_formation(&mut self, formation: Formation) {
        self.formation = formation;
        self.dirty.record = true;
    }

    /// Returns the durable view, the highest that a message may carry.
    pub(crate) fn view(&self) -> ViewNumber {
        self.durable.view
    }

    /// Returns the view of the durable log, or `None` if there is no log.
    pub(crate) fn log_view(&self) -> Option<ViewNumber> {
        self.durable.log_view
    }

    /// Returns the op-number up to which the log is durable.
    pub(crate) fn op(&self) -> OpNumber {
        self.durable.op
    }

    /// Returns when the oldest pending write began.
    pub(crate) fn waiting_since(&self) -> Option<Time> {
        self.in_flight.front().map(|write| write.since)
    }

    pub(crate) fn bytes_in_flight(&self) -> usize {
        self.in_flight.iter().map(|write| write.bytes).sum()
    }

    /// Returns the op-number of the newest snapshot that is not durable yet, or 0 if there is none.
    pub(crate) fn snapshot_in_flight(&self) -> OpNumber {
        let in_flight = self.in_flight.iter().filter_map(|write| write.snapshot.as_ref());
        in_flight
            .chain(&self.dirty.snapshot)
            .map(|snapshot| snapshot.op())
            .max()
            .unwrap_or_default()
    }

    pub(crate) fn record_changed(&mut self) {
        self.dirty.record = true;
    }

    /// Makes the next write discard the remainder of the lost log.
    pub(crate) fn reset(&mut self) {
        self.dirty.reset = true;
    }

    /// Marks the stored log as belonging to no view.
    pub(crate) fn disown_log(&mut self) {
        self.durable.log_view = None;
        self.in_flight.iter_mut().for_each(|write| write.state.log_view = None);
    }

    pub(crate) fn appended(&mut self, entry: Entry) {
        self.dirty.entries.push(entry);
    }

    pub(crate) fn truncated(&mut self, above: OpNumber) {
        self.dirty.entries.retain(|entry| entry.last() <= above);
        self.dirty.truncate_above =
            Some(self.dirty.truncate_above.map_or(above, |earlier| earlier.min(above)));

        // Other entries will take the op-numbers above the cut. Earlier writes must not make those
        // count as durable, or they would be acknowledged before they are stored.
        self.durable.op = self.durable.op.min(above);
        for write in &mut self.in_flight {
            write.state.op = write.state.op.min(above);
        }
    }

    pub(crate) fn snapshot_taken(&mut self, snapshot: Arc<Snapshot>) {
        self.dirty.snapshot = Some(snapshot);
    }

    pub(crate) fn trimmed(&mut self, through: OpNumber) {
        self.dirty.trim_through = Some(through);
    }

    pub(crate) fn is_clean(&self) -> bool {
        let Dirty { record, reset, snapshot, truncate_above, entries, trim_through } = &self.dirty;
        !record
            && !reset
            && snapshot.is_none()
            && truncate_above.is_none()
            && entries.is_empty()
            && trim_through.is_none()
    }
}

/// Ignores the numbers and times of writes, which do not affect behaviour.
impl Hash for Durability {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Self { boot: _, sequence: _, durable, in_flight, dirty, formation } = self;
        (durable, in_flight, dirty, formation).hash(hasher);
    }
}

impl Hash for InFlight {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Self { sequence: _, state, snapshot, bytes, since: _ } = self;
        (state, snapshot, bytes).hash(hasher);
    }
}

impl Replica {
    /// Emits one write with all changes since the previous one.
    pub(super) fn flush(&mut self) {
        if let Some(write) = self.begin_write() {
            self.durability.in_flight.push_back(write);
        }
    }

    /// Like `flush`, for a host whose writes are [durable at once](Self::set_writes_at_once). Returns the
    /// previous durable state if anything was written.
    pub(super) fn flush_at_once(&mut self) -> Option<Durable> {
        let write = self.begin_write()?;
        let before = self.durability.durable;
        self.note_durable_through(u64::MAX);
        self.note_durable(write);
        Some(before)
    }

    fn begin_write(&mut self) -> Option<InFlight> {
        if self.durability.is_clean() {
            return None;
        }

        let record = self.durability.dirty.record.then(|| Box::new(self.record()));
        if self.mutated(Mutation::LeaveOldTail) {
            self.durability.dirty.truncate_above = None;
        }
        // A recovering replica has no log of any view, whatever this write contains.
        let log_view = (!matches!(self.mode, Mode::Recovering(_))).then_some(self.log_view);

        let Durability { boot, sequence, dirty, formation, .. } = &mut self.durability;
        *sequence += 1;
        let Dirty { reset, snapshot, truncate_above, entries, trim_through, .. } =
            core::mem::take(dirty);
        let write = InFlight {
            sequence: *sequence,
            state: Durable { formation: *formation, view: self.view, log_view, op: self.log.op() },
            snapshot: snapshot.clone(),
            bytes: entries.iter().map(Entry::bytes).sum(),
            since: self.now.monotonic,
        };

        // Every write includes the commit-number. That bounds the uncommitted log, and so the size
        // of `DoViewChange`, even after a restart (rules F2 and P3).
        self.out.push(Effect::Append(Write {
            id: WriteId { boot: *boot, sequence: *sequence },
            record,
            reset,
            snapshot,
            truncate_above,
            entries,
            trim_through,
            commit: self.commit,
        }));
        Some(write)
    }

    /// Marks this write and all earlier ones as durable (rule P11), and runs the actions that waited for
    /// them.
    pub(super) fn on_persisted(&mut self, write: WriteId) {
        // Sequence numbers begin again at each start, so a completion from an earlier start could
        // match a write that is not durable yet.
        if write.boot != self.durability.boot && !self.mutated(Mutation::PersistedOfAnyBoot) {
            return;
        }

        let before = self.durability.durable;
        self.note_durable_through(write.sequence);
        self.on_durable(before);
    }

    fn note_durable_through(&mut self, sequence: u64) {
        while self.durability.in_flight.front().is_some_and(|first| first.sequence <= sequence) {
            let Some(done) = self.durability.in_flight.pop_front() else { break };
            self.note_durable(done);
        }
    }

    fn note_durable(&mut self, write: InFlight) {
        self.durability.durable = write.state;
        if let Some(snapshot) = write.snapshot {
            self.on_snapshot_durable(snapshot);
        }
    }

    /// Runs the actions that waited for the storage to advance beyond `before`.
    pub(super) fn on_durable(&mut self, before: Durable) {
        let Durable { op: op_before, formation, view, .. } = before;
        let durable_op = self.durability.durable.op;
        if self.gossip.due {
            self.send_due_gossip();
        }

        let view_became_durable = view < self.view && self.durability.view() >= self.view;
        if view_became_durable
            && self.votes.has(self.roles.me)
            && matches!(self.mode, Mode::Backup(_))
        {
            // The replica voted before its view was durable, so the vote is still unsent (rule R13).
            self.send_vote_again();
        }

        match &mut self.mode {
            Mode::Bootstrapping(_) => self.continue_bootstrap(formation),
            Mode::Primary(primary) if primary.announced => {}
            Mode::Primary(_) => self.announce_if_durable(),
            Mode::Backup(backup) => backup.ack_due |= durable_op > op_before,
            Mode::ViewChange(_) => self.send_do_view_change(),
            Mode::Recovering(_) | Mode::Stopped => {}
        }
    }

    /// The log may be trimmed once the snapshot that covers it is durable, never before (rule E1).
    fn on_snapshot_durable(&mut self, snapshot: Arc<Snapshot>) {
        let op = snapshot.op();
        self.snapshot = Some(snapshot);
        self.gossip.version += u64::from(self.config.can_log_results);
        self.trim_behind(op);

        // Snapshots that became due in the meantime were skipped. A full log takes one now, or it would grow
        // until the next is due.
        if self.log_is_oversized() && !self.snapshot_will_come() || self.wants_snapshot_after(op) {
            self.timers.snapshot_at = Some(self.now.monotonic);
        }
    }

    /// Trims the log below a snapshot. It keeps a tail, so that a slightly lagging replica does not
    /// need the whole snapshot (rule E2).
    pub(super) fn trim_behind(&mut self, snapshot: OpNumber) {
        let (ops, bytes) = self.tail_to_keep();
        let kept = self.log.trim_point(snapshot, ops, bytes);
        let through = if self.mutated(Mutation::KeepNoTail) { snapshot } else { kept };
        if through > self.log.base() {
            self.trim_and_keep(through);
            self.durability.trimmed(through);
            self.observe(Event::Trimmed { through });
        }
    }

    pub(super) fn log_is_oversized(&self) -> bool {
        let limits = &self.config.limits;
        let too_large =
            self.log.bytes() > limits.log_bytes_max && !self.mutated(Mutation::BoundByOpsAlone);
        self.log.op().0 - self.log.base().0 > limits.log_ops_max
            || too_large
            || self.log_exceeds_memory()
    }

    #[inline]
    fn log_exceeds_memory(&self) -> bool {
        self.config.log_memory_bytes.is_some_and(|bytes_max| self.log.memory() > bytes_max)
    }

    /// Whether appending must wait, because the storage is slow or the full log waits for a snapshot.
    pub(super) fn has_no_room(&mut self) -> bool {
        if self.storage_is_behind() {
            return true;
        }
        if !self.log_is_oversized() || self.mutated(Mutation::GrowWithoutBound) {
            return false;
        }

        if let Some(snapshot) = &self.snapshot {
            self.trim_behind(snapshot.op());
        }

        // Only a snapshot frees the log, so appending continues until one is certain to come.
        self.log_is_oversized() && self.snapshot_will_come()
    }

    fn snapshot_will_come(&self) -> bool {
        // A log beyond its memory has more than half of that above the snapshot, so applying it makes one due.
        self.snapshot_in_progress()
            || self.snapshot_is_owed()
            || self.snapshot_is_due_in_the_log()
            || self.log_exceeds_memory()
            || !self.has_state()
    }

    /// Whether the whole log, and the view it belongs to, are durable (rule F1).
    pub(super) fn log_is_durable(&self) -> bool {
        self.durability.op() == self.log.op()
            && self.durability.log_view() == Some(self.log_view)
            && self.durability.view() == self.view
    }

    /// Whether the storage is so far behind that nothing may be added (the back-pressure of a slow disk).
    fn storage_is_behind(&self) -> bool {
        let limits = &self.config.limits;
        self.log.op().0.saturating_sub(self.durability.op().0.max(self.log.base().0))
            >= limits.pipeline_ops_max
            || self.durability.bytes_in_flight() >= limits.pipeline_bytes_max
    }

    /// Returns how much of its own log the primary counts towards a quorum.
    pub(super) fn own_acknowledgement(&self) -> OpNumber {
        if self.mutated(Mutation::OwnVoteBeforePersisted) {
            self.log.op()
        } else {
            self.durability.op()
        }
    }

    /// Returns the record to store, with which the replica resumes after a restart.
    fn record(&self) -> Record {
        Record {
            cluster: self.config.cluster,
            group: self.config.group,
            replica: self.config.replica,
            incarnation: self.incarnation,
            membership: self.membership.clone(),
            formed: self.durability.formation == Formation::Formed,
            view: self.view,
            log_view: if self.switched_off(RuleSwitch::ForgetLostLogView) {
                self.log_view
            } else {
                self.log_view.max(self.lost_log_view)
            },
            start_op: if matches!(self.mode, Mode::Recovering(_)) { NO_LOG } else { self.start_op },
        }
    }
}
