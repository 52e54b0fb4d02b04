//! A simulated host, which runs one replica with its state machine, storage and waiting clients, and carries
//! out the core's effects in order.

mod commits;
mod failures;
mod founding;
mod work;

pub(crate) use founding::Founding;
pub(crate) use work::{Pace, Works};

use crate::{
    checkers::{Checkers, Violation},
    disk::{Disk, Failure, Fate},
    orders::Order,
    states::States,
    subject::{Hosted, Subject},
    trace::{Trace, describe, describe_write, fingerprint},
};
use bytes::Bytes;
use std::{collections::BTreeMap, mem, rc::Rc};
use vsr_core::{
    Answer, Asked, Config, Effect, Entry, Event, Input, Message, Now, OpNumber, ReadId, Refusal,
    Replica, ReplicaId, Restored, StartError, Status, StatusName, StopReason, Time, ViewNumber,
    WriteId,
};

/// Turns of one instant that are still no endless loop.
const ROUNDS_MAX: usize = 1_000;

/// A response that a client receives from a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Heard {
    /// The reply of an operation that the state machine has just executed.
    Executed(OpNumber, Bytes),
    /// An answer from the protocol core.
    Told(Answer),
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    /// The op-number of the state that was read.
    pub at: OpNumber,
    /// The value, if it exists.
    pub value: Option<String>,
}

/// A client that waits for a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reader {
    /// The index of the client.
    pub client: usize,
    /// The client's number for this read.
    pub number: u64,
    /// The name of the value to read.
    pub name: String,
}

/// The outputs of a turn.
#[derive(Debug, Default)]
pub struct Outbox {
    /// The messages sent, in order.
    pub sent: Vec<(ReplicaId, Message)>,
    /// The writes that are waiting for the storage.
    pub writes: Vec<WriteId>,
    /// The snapshots that are being written.
    pub snapshots: Vec<OpNumber>,
    /// The number of snapshot chunks that are being staged.
    pub parts: usize,
    /// Answers to waiting clients.
    pub answers: Vec<(usize, Asked, Heard)>,
    /// Reads that were served or refused.
    pub reads: Vec<(Reader, Result<Seen, Refusal>)>,
    /// The events, for transcripts.
    pub events: Vec<Event>,
    /// The committed operations, for transcripts.
    pub commits: Vec<(Entry, usize, Bytes)>,
}

/// The observers of a turn.
#[derive(Debug)]
pub struct Watch<'a> {
    /// The property checkers.
    pub checkers: &'a mut Checkers,
    /// The trace.
    pub trace: &'a mut Trace,
    /// The counter of inputs.
    pub steps: &'a mut u64,
}

/// The way in which a host's storage completes writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// Writes complete during the call that submits them.
    Immediate,
    /// Like `Immediate`, but declared in advance, so that the replica needs no completion for each write.
    AtOnce,
    /// Writes complete when the test completes them.
    Delayed,
}

/// A simulated machine that runs one replica.
#[derive(Debug)]
pub struct Host {
    pub(crate) index: usize,
    pub(crate) config: Config,
    /// The members that the group begins with.
    pub(crate) founders: Vec<ReplicaId>,
    pub(crate) core: Option<Replica>,
    subject: Rc<dyn Subject>,
    pub(crate) machine: Box<dyn Hosted>,
    pub(crate) disk: Disk,
    pub(crate) storage: Storage,
    /// How its snapshots are written out.
    pub(crate) snapshots: Storage,
    /// Whether it applies nothing while it writes a snapshot, like a host that lends its state machine.
    pub(crate) pauses: bool,
    /// How states that arrive are staged.
    pub(crate) stages: Storage,
    pub(crate) states: States,
    pub(crate) works: Works,
    /// Whether it starts the previous release although that has the same version.
    pub(crate) is_rolled_back: bool,
    pub(crate) stopped: Option<StopReason>,
    /// Why its storage engine gave up.
    pub(crate) failed: Option<Failure>,
    /// Its disk was wiped: the group must not have it back.
    pub(crate) wiped: bool,
    /// An older state of the disk, if somebody has copied it.
    pub(crate) copy: Option<Disk>,
    /// The disk was replaced by the copy, and does not hold yet what it held before.
    pub(crate) rolled_back: bool,
    /// The most that its disk has ever held: the view of its log, and its end.
    pub(crate) held: (ViewNumber, OpNumber),
    /// The disk was damaged or rolled back at some time: its replica may find that it lacks something.
    pub(crate) tampered: bool,
    pub(crate) boots: u64,
    /// Set when the disk changed and the properties of disks were not checked yet.
    pub(crate) disk_changed: bool,
    /// Crash when this many more effects were carried out: the effects of a turn are not atomic.
    pub(crate) crash_after: Option<u64>,
    /// Its state machine gives other replies than it should: what P14 is for. The checkers do not look at
    /// them.
    pub(crate) bewitched: bool,
    /// Whether events and commits are collected for people.
    pub(crate) observed: bool,
    /// What this replica executed since it started, for the `expect executed` of scenarios.
    pub(crate) history: Vec<(OpNumber, Bytes)>,
    waiters: BTreeMap<Asked, (usize, u64)>,
    readers: BTreeMap<ReadId, Reader>,
    /// Counts reads, across boots.
    reads: u64,
    applied: OpNumber,
    next_tick: Option<u64>,
    effects: Vec<Effect>,
    follow_ups: Vec<Input>,
}

impl Host {
    pub(crate) fn new(
        index: usize,
        config: Config,
        storage: Storage,
        subject: Rc<dyn Subject>,
    ) -> Self {
        Self {
            index,
            founders: config.members.clone(),
            config,
            core: None,
            machine: subject.machine(),
            subject,
            disk: Disk::default(),
            storage,
            snapshots: storage,
            pauses: false,
            stages: storage,
            states: States::default(),
            works: Works::default(),
            is_rolled_back: false,
            stopped: None,
            failed: None,
            wiped: false,
            copy: None,
            rolled_back: false,
            held: Default::default(),
            tampered: false,
            boots: 0,
            disk_changed: false,
            crash_after: None,
            bewitched: false,
            observed: false,
            history: Vec::new(),
            waiters: BTreeMap::new(),
            readers: BTreeMap::new(),
            reads: 0,
            applied: OpNumber(0),
            next_tick: None,
            effects: Vec::new(),
            follow_ups: Vec::new(),
        }
    }

    /// Returns the replica's id.
    #[must_use]
    pub fn id(&self) -> ReplicaId {
        self.config.replica
    }

    /// Returns the replica's status, or `None` if it is down.
    #[must_use]
    pub fn status(&self) -> Option<Status> {
        self.core.as_ref().map(Replica::status)
    }

    /// Returns the state machine.
    #[must_use]
    pub fn machine(&self) -> &dyn Hosted {
        &*self.machine
    }

    /// Returns the storage.
    #[must_use]
    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    /// Returns whether the replica is running.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.core.is_some()
    }

    /// Returns the storage error that stopped the replica, if any.
    #[must_use]
    pub fn failed(&self) -> Option<Failure> {
        self.failed
    }

    /// Returns whether the record shows that the replica was removed from the group (rule R7).
    #[must_use]
    pub fn has_left(&self) -> bool {
        self.disk.record().is_some_and(vsr_core::Record::is_removed)
    }

    /// Returns whether the replica is permanently out of the group, with all that it had promised.
    #[must_use]
    pub fn is_out(&self) -> bool {
        self.wiped || self.disk.is_unreadable()
    }

    /// Returns whether the replica has lost data that it promised, or will have after its next start.
    #[must_use]
    pub fn is_forgetful(&self) -> bool {
        let about_to_crash = self.crash_after.is_some() || self.disk.full;
        self.is_out()
            || self.rolled_back
            || self.disk.is_doomed()
            || self.disk.forgets() && about_to_crash
    }

    /// Returns the replica's next timer deadline, by its own clock.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        self.core.as_ref().map(Replica::deadline)
    }

    /// Registers a client that waits for the answer to a request.
    pub fn wait(&mut self, of: Asked, client: usize, checksum: u64) {
        self.waiters.insert(of, (client, checksum));
    }

    /// Registers a client that waits for a read, and returns the id of the read.
    pub fn ask(&mut self, reader: Reader) -> ReadId {
        self.reads += 1;
        self.readers.insert(ReadId(self.reads), reader);
        ReadId(self.reads)
    }

    /// Reads the state as it is, if the replica runs.
    ///
    /// # Errors
    /// When the state is not that of the op.
    pub(crate) fn read_stale(
        &self,
        name: &str,
        checkers: &Checkers,
    ) -> Result<Option<Seen>, Violation> {
        // A replica without a log has no state to show.
        if self.core.as_ref().is_some_and(|core| !core.has_state()) {
            return Ok(None);
        }
        let Some(status) = self.status().filter(|status| status.status != StatusName::Recovering)
        else {
            return Ok(None);
        };
        checkers.on_read(self.index, status.applied, &*self.machine)?;
        Ok(Some(Seen { at: status.applied, value: self.machine.value(name) }))
    }

    /// The configuration of the installed binary, which may be too old to log results.
    fn binary_config(&self) -> Config {
        let mut config = self.config.clone();
        config.can_log_results &= self.subject.can_log_results(config.version);
        config
    }

    /// Starts the replica on what its storage holds.
    pub(crate) fn start(
        &mut self,
        now: Now,
        seed: u64,
        out: &mut Outbox,
        watch: &mut Watch<'_>,
    ) -> Result<(), Violation> {
        self.boots += 1;
        let previous = self.is_rolled_back.then(|| self.subject.rolled_back_machine()).flatten();
        self.machine = previous.unwrap_or_else(|| self.subject.machine_of(self.config.version));
        self.works.clear();
        self.applied = OpNumber(0);
        self.next_tick = None;
        self.history.clear();
        self.states = States::default();
        self.stopped = None;
        self.failed = None;
        self.config.seed = seed;
        let Some(restored) = self.open(watch)? else { return Ok(()) };
        let mut effects = mem::take(&mut self.effects);
        let start =
            if self.disk.lacks_state() { Replica::start_without_state } else { Replica::start };
        let started = start(now, self.binary_config(), restored, &mut effects);
        self.effects = effects;
        match started {
            Ok(core) => drop(self.core.insert(core).take_streamed()),
            Err(StartError::Removed { replica, epoch }) => {
                self.stopped = Some(StopReason::Removed { replica, epoch });
                return Ok(());
            }
            Err(StartError::Forked { replica, epoch }) => {
                self.stopped = Some(StopReason::Forked { replica, epoch });
                return Ok(());
            }
            Err(error) => return Err(Violation::new("start", format!("{}: {error}", self.id()))),
        }
        watch.checkers.on_start(self.index, &self.disk);
        self.turn(now, &mut Vec::new(), out, watch)
    }

    /// What the storage holds, unless it cannot be read.
    fn open(&mut self, watch: &mut Watch<'_>) -> Result<Option<Restored>, Violation> {
        let broken = |what| Violation::new("storage", format!("{}: {what}", self.config.replica));
        if self.disk.is_open() {
            // The process ended, not the machine; but nobody waits for what was under way.
            self.disk.end(Fate::Lost);
        }
        self.disk.check_word().map_err(broken)?;
        self.disk_changed = true;
        match self.disk.open() {
            Ok((restored, findings)) => {
                let id = self.id();
                watch.trace.note(|| format!("  {id} opens its storage: {findings:?}"));
                findings.into_iter().for_each(|finding| watch.checkers.on_finding(finding));
                Ok(Some(restored))
            }
            Err(failure) => {
                self.fail(failure, watch);
                Ok(None)
            }
        }
    }

    /// An operator tells it something about the members. What it says.
    pub(crate) fn order(&mut self, now: Now, order: Order) -> Result<String, String> {
        let Some(core) = &mut self.core else { return Err("it is down".into()) };
        order.give(core, now, &mut self.effects)
    }

    /// One turn: all inputs, then effects and follow-ups until nothing is left to do.
    pub(crate) fn turn(
        &mut self,
        now: Now,
        inputs: &mut Vec<Input>,
        out: &mut Outbox,
        watch: &mut Watch<'_>,
    ) -> Result<(), Violation> {
        let mut effects = mem::take(&mut self.effects);
        if let Some(core) = &mut self.core {
            core.set_writes_at_once(self.storage == Storage::AtOnce);
            core.set_pauses_at_snapshots(self.pauses);
        }
        self.return_work(watch);
        let (mut inputs, mut requests) = (inputs.drain(..).peekable(), Vec::new());
        while let (Some(input), Some(core)) = (inputs.next(), &mut self.core) {
            *watch.steps += 1;
            match input {
                Input::Request(request) => requests.push(request),
                input => core.step(now, input, &mut effects),
            }
            // Together, as the runtime hands them in.
            if !requests.is_empty() && !matches!(inputs.peek(), Some(Input::Request(_))) {
                core.step_requests(now, &mem::take(&mut requests), &mut effects);
            }
        }
        let mut is_done = false;
        for round in 0.. {
            let Some(core) = &mut self.core else { break };
            if self.pauses
                && !effects.iter().any(|effect| matches!(effect, Effect::TakeSnapshot { .. }))
            {
                core.set_applying_paused(self.states.is_writing());
            }
            core.end_turn(now, &mut effects);
            let executes = effects.is_empty();
            if executes {
                if !self.execute(now, &mut effects, watch)? {
                    break;
                }
                is_done = false;
            }
            if is_done
                && let Some(late) =
                    effects.iter().find(|effect| matches!(effect, Effect::Send { .. }))
            {
                let what = format!(
                    "{}: received no input since its turn ended, but produced {late:?}",
                    self.id()
                );
                return Err(Violation::new("J14 progress", what));
            }
            if round == ROUNDS_MAX {
                return Err(Violation::new(
                    "J14 progress",
                    format!("{}: a turn never ends", self.id()),
                ));
            }
            for effect in effects.drain(..) {
                if let Some(left) = &mut self.crash_after {
                    if *left == 0 {
                        self.core = None;
                    }
                    *left = left.saturating_sub(1);
                }
                if self.core.is_none() {
                    // The rest of the turn never happens; the world notices that the core is gone.
                    break;
                }
                self.carry_out(effect, out, watch)?;
            }
            self.report_alarm()?;
            let mut follow_ups = mem::take(&mut self.follow_ups);
            // Then a host need not end another turn: whoever writes at once hears of no write that would make
            // it.
            is_done = self.storage == Storage::AtOnce
                && !executes
                && follow_ups.is_empty()
                && self.core.as_ref().is_some_and(|core| core.deadline() > now.monotonic);
            for input in follow_ups.drain(..) {
                let Some(core) = &mut self.core else { continue };
                *watch.steps += 1;
                core.step(now, input, &mut effects);
            }
            self.follow_ups = follow_ups;
        }
        effects.clear();
        self.effects = effects;
        self.check(watch)
    }

    fn check(&mut self, watch: &mut Watch<'_>) -> Result<(), Violation> {
        match &mut self.core {
            Some(core) => {
                for message in core.take_streamed() {
                    watch.checkers.on_send(self.index, &message, &self.disk)?;
                }
                watch.checkers.after_step(self.index, core)
            }
            None => Ok(()),
        }
    }

    fn carry_out(
        &mut self,
        effect: Effect,
        out: &mut Outbox,
        watch: &mut Watch<'_>,
    ) -> Result<(), Violation> {
        let id = self.id();
        let needs_state = matches!(
            effect,
            Effect::Commit { .. } | Effect::Read { .. } | Effect::TakeSnapshot { .. }
        );
        if needs_state && self.pauses && self.states.is_writing() {
            return Err(Violation::new(
                "pause",
                format!("{id}: {effect:?} while applying is paused"),
            ));
        }
        match effect {
            Effect::Send { to, message } => {
                watch.trace.fold(fingerprint(&message));
                watch.trace.note(|| format!("  {id} -> {to} {}", describe(&message)));
                watch.checkers.on_send(self.index, &message, &self.disk)?;
                out.sent.push((to, message));
            }
            Effect::Append(write) => {
                watch.trace.fold(write.id.sequence);
                watch.trace.note(|| format!("  {id} writes {}", describe_write(&write)));
                watch.checkers.on_write(self.index, &write)?;
                self.check_record(&write)?;
                if self.disk.full {
                    self.fail(Failure::DiskFull, watch);
                    return Ok(());
                }
                let write_id = write.id;
                let at_once = self.storage != Storage::Delayed || self.disk.is_instant(&write);
                self.disk.submit(write);
                if at_once {
                    self.persist(write_id, watch);
                } else {
                    out.writes.push(write_id);
                }
                if self.storage != Storage::AtOnce && (at_once || self.disk.says_too_early()) {
                    self.follow_ups.push(Input::Persisted(write_id));
                }
            }
            Effect::Commit { entry, range } => self.commit(&entry, range, out, watch)?,
            Effect::Answer { of, answer } => {
                watch.trace.note(|| format!("  {id} answers {of:?} {answer:?}"));
                watch.checkers.on_answer(&of, &answer)?;
                if let Some((client, _)) = self.waiters.remove(&of) {
                    out.answers.push((client, of, Heard::Told(answer)));
                }
            }
            Effect::Read { id: read, at } => {
                watch.trace.fold(at.0 ^ read.0 << 32);
                watch.trace.note(|| format!("  {id} serves {read} at {at}"));
                watch.checkers.on_read(self.index, at, &*self.machine)?;
                if let Some(reader) = self.readers.remove(&read) {
                    let value = self.machine.value(&reader.name);
                    out.reads.push((reader, Ok(Seen { at, value })));
                }
            }
            Effect::ReadRefused { id: read, reason } => {
                watch.trace.note(|| format!("  {id} refuses {read}: {reason:?}"));
                out.reads.extend(self.readers.remove(&read).map(|reader| (reader, Err(reason))));
            }
            Effect::TakeSnapshot { op } => {
                watch.trace.fold(op.0);
                self.enter_version(op.next());
                let state = self.machine.snapshot()?;
                self.states.freeze(op, state);
                if self.snapshots == Storage::Immediate {
                    self.follow_ups.extend(self.states.write_out(op, true));
                } else {
                    out.snapshots.push(op);
                }
            }
            Effect::Stage(part) => {
                watch.trace.fold(part.id.0 ^ part.offset << 16);
                watch.trace.note(|| {
                    format!("  {id} stages the state of {} from {}", part.header.op, part.offset)
                });
                self.states.stage(*part)?;
                if self.stages == Storage::Immediate {
                    self.follow_ups.extend(self.states.finish_parts());
                } else {
                    out.parts += 1;
                }
            }
            Effect::Unstage => self.states.unstage(),
            Effect::TakeDigest { op } => {
                let digest = self.machine.digest()?;
                if let Some(core) = &mut self.core {
                    core.digested(op, digest);
                }
            }
            Effect::InstallSnapshot(snapshot) => {
                watch.trace.fold(snapshot.op().0);
                watch.trace.tell(|| format!("  {id} installs the snapshot of {}", snapshot.op()));
                let unreadable = |error| {
                    Violation::new("snapshot", format!("{id} cannot read a state: {error}"))
                };
                let state = snapshot.state().read(0, usize::MAX).map_err(unreadable)?;
                self.machine.restore(&state)?;
                self.enter_version(snapshot.op().next());
                watch.checkers.on_install(self.index, &snapshot, &*self.machine)?;
                self.applied = snapshot.op();
                self.resolve_waiters(out);
            }
            Effect::Observe(event) => {
                if matches!(event, Event::RolledBack { .. }) && !self.tampered {
                    return Err(Violation::new(
                        "F13 rollback",
                        format!("{id}: {event:?}, but its disk is intact"),
                    ));
                }
                match event {
                    Event::LeadershipStarted { view } => {
                        watch.trace.tell(|| format!("  {id} leads {view}"))
                    }
                    _ => watch.trace.note(|| format!("  {id}: {event:?}")),
                }
                watch.checkers.on_event(self.index, self.boots, &event)?;
                if self.observed {
                    out.events.push(event);
                }
            }
            Effect::Stop(reason) => {
                watch.trace.tell(|| format!("  {id} stops: {reason}"));
                self.stopped = Some(reason.clone());
                self.core = None;
                return watch.checkers.on_stop(self.index, &reason);
            }
        }
        Ok(())
    }

    /// The machine goes on with the operation at `op`.
    fn enter_version(&mut self, op: OpNumber) {
        if let Some(core) = &self.core {
            self.machine.enter_version(core.version_at(op));
        }
    }

    /// Makes writes durable up to `id`.
    pub(crate) fn persist(&mut self, id: WriteId, watch: &mut Watch<'_>) {
        if self.disk.complete(id) {
            watch.trace.fold(id.sequence);
            self.disk_changed = true;
            let end = (self.disk.log_view(), self.disk.op());
            if !self.disk.is_lost() && end >= self.held {
                self.held = end;
                self.rolled_back = false;
            }
        }
    }
}
