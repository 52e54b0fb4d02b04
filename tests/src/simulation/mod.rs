//! Random simulation of the protocol. One seed determines all latencies, faults and clients.
//!
//! A run has three phases. First, any fault may occur and only safety is checked. Then most faults are
//! healed, and clients must be served. Finally all faults are healed, and the replicas must converge (J14).

mod clients;
mod clock;
mod damage;
mod drills;
mod faults;
mod histories;
mod leases;
mod members;
mod network;
mod phases;
mod queue;
mod reads;
mod storage;
mod swarm;
mod tasks;
mod wrong_clock;

pub use phases::{Report, messages, picture, run};
pub(crate) use phases::{draw_subject, record, run_subject};

use crate::{
    checkers::{Coverage, Violation},
    disk::{StorageMode, StorageMutations},
    faults::Faults,
    host::{Outbox, Pace},
    prng::{Prng, mix},
    subject::Subject,
    trace::{Trace, describe},
    world::World,
};
use clients::Workload;
use clock::Clock;
pub(crate) use clock::UNIX_START;
use network::Network;
use queue::{Event, EventQueue};
use std::{mem, rc::Rc};
use swarm::{SLOWER, SNAPSHOT_INTERVALS_MAX, Swarm};
use vsr_core::{Asked, Input, Message, Mutations, Request};

/// No run needs as many for each operation that it must execute.
const EVENTS_PER_OPERATION_MAX: u64 = 30_000;

/// The settings that all seeds of a simulation share.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The number of replicas. If `None`, each seed chooses.
    pub replicas: Option<usize>,
    /// Whether every crash loses the log (VIEW-DURABLE mode). If `false`, each seed chooses.
    pub view_durable: bool,
    /// Whether any number of replicas may lose their logs at once. Progress is then not required, and a run
    /// ends when its faults end.
    pub too_many_losses: bool,
    /// The number of clients. If `None`, each seed chooses.
    pub clients: Option<usize>,
    /// The minimum number of operations per run.
    pub operations: u64,
    /// The maximum size of an operation, in bytes.
    pub operation_bytes_max: usize,
    /// Whether the group is reconfigured. If `None`, each seed chooses.
    pub changes: Option<bool>,
    /// The number of operations between snapshots. If `None`, each seed chooses.
    pub snapshot_interval_ops: Option<u64>,
    /// The faults to inject.
    pub faults: Faults,
    /// The protocol rules to disable.
    pub mutations: Mutations,
    /// The storage rules to disable.
    pub storage: StorageMutations,
    /// Whether to skip all checks, in order to measure the speed of the simulation itself.
    pub unchecked: bool,
    /// How much of the trace to keep.
    pub telling: Telling,
}

/// How much of a trace is kept as text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Telling {
    /// No text is kept, only the hash.
    #[default]
    Nothing,
    /// The main events, which can be understood without knowing the protocol.
    Story,
    /// All events.
    Details,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            replicas: None,
            view_durable: false,
            too_many_losses: false,
            clients: None,
            operations: 100,
            operation_bytes_max: 256,
            changes: None,
            snapshot_interval_ops: None,
            faults: Faults::default(),
            mutations: Mutations::default(),
            storage: StorageMutations::default(),
            unchecked: false,
            telling: Telling::Nothing,
        }
    }
}

/// Statistics of one or more runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The number of runs.
    pub seeds: u64,
    /// The number of inputs that replicas processed.
    pub steps: u64,
    /// The number of operations that the group executed.
    pub requests: u64,
    /// The number of reads served without going through the log.
    pub reads: u64,
    /// The number of crashes.
    pub crashes: u64,
    /// The number of partitions, one-way or two-way.
    pub partitions: u64,
    /// The number of times a quorum entered an epoch after the first.
    pub epochs: u64,
    /// The number of views that started after the first.
    pub view_changes: u64,
    /// The number of times a later version of the state machine was activated.
    pub change_overs: u64,
    /// The number of requests whose outcome the client never learned.
    pub unknown: u64,
    /// The number of times each mark was hit.
    pub coverage: Coverage,
}

impl Totals {
    /// Adds the statistics of another run.
    pub fn merge(&mut self, other: &Self) {
        self.seeds += other.seeds;
        self.steps += other.steps;
        self.requests += other.requests;
        self.reads += other.reads;
        self.crashes += other.crashes;
        self.partitions += other.partitions;
        self.epochs += other.epochs;
        self.view_changes += other.view_changes;
        self.change_overs += other.change_overs;
        self.unknown += other.unknown;
        self.coverage.merge(&other.coverage);
    }
}

/// A machine around a replica, as the simulation sees it.
#[derive(Debug, Default)]
struct Site {
    /// Started, and not crashed since.
    running: bool,
    /// Stays down, or deaf, until everything is healed.
    banned: bool,
    inbox: Vec<Input>,
    mailbox: Vec<(usize, Request)>,
    turn_scheduled: bool,
    /// The time of the earliest timer event under way.
    timer_at: Option<u64>,
    paused_until: u64,
    write_done_at: u64,
    clock: Clock,
}

/// The state of one simulation run.
#[derive(Debug)]
pub struct Course {
    subject: Rc<dyn Subject>,
    world: World,
    sites: Vec<Site>,
    network: Network,
    workload: Workload,
    tasks: Option<tasks::Running>,
    queue: EventQueue,
    swarm: Swarm,
    prng: Prng,
    /// Decides about parts of states: what else a seed draws does not depend on how many there are.
    states: Prng,
    /// Decides about members, for the same reason.
    operator: Prng,
    /// And about programs.
    programs: Prng,
    /// How many more machines may be rolled back. Without a bound, a new version would rarely become active.
    rollbacks_left: u64,
    /// And about drills.
    drills: Prng,
    /// And about damaged states and the wrong clock.
    damage: Prng,
    now: u64,
    faults: bool,
    /// Events so far: a world that spins without getting anywhere is found by it.
    events: u64,
    totals: Totals,
    out: Outbox,
    inputs: Vec<Input>,
    /// Messages sent, if somebody collects them.
    collected: Option<Vec<Message>>,
}

impl Course {
    /// Creates the run for a seed, without starting it.
    #[must_use]
    pub fn new(seed: u64, options: Options, subject: Rc<dyn Subject>) -> Self {
        let mut prng = Prng::new(seed);
        let mut swarm = Swarm::draw(&mut prng, &options);
        swarm.versions = subject.versions().or(swarm.versions);
        let trace = match options.telling {
            Telling::Nothing => Trace::default(),
            Telling::Story => Trace::story(),
            Telling::Details => Trace::verbose(),
        };
        let configs = swarm.configs(options.mutations);
        let mut world = World::new(configs, swarm.storage, trace, prng.bits(), &subject);
        let rolls_back = subject.rolled_back_machine().is_some();
        for host in &mut world.hosts {
            host.pauses = swarm.pauses;
            host.works.pace =
                if swarm.results && swarm.late_work { Pace::Late } else { Pace::AtOnce };
            host.is_rolled_back = rolls_back && !host.config.joins;
        }
        world.checkers.old_builds_allowed = rolls_back;
        world.checkers.unchecked = options.unchecked;
        let mode = if swarm.forgets { StorageMode::ViewDurable } else { StorageMode::Durable };
        world.equip(mode, options.storage);
        world.hosts.iter_mut().for_each(|host| host.disk.has_records = swarm.has_records);
        let site = |prng: &mut Prng| {
            let (monotonic, skew) = (prng.below(1 << 40), prng.below(swarm.heartbeat_timeout));
            let mut clock = Clock::new(monotonic, skew, prng.below(swarm.drift_ppm + 1));
            let mut aside = prng.clone();
            if swarm.clock_faults && aside.chance(300) {
                clock.set_anew(0, &mut aside);
            }
            Site { clock, ..Site::default() }
        };
        Self {
            sites: (0..swarm.hosts()).map(|_| site(&mut prng)).collect(),
            network: Network::new(swarm.hosts()),
            workload: Workload::new(&swarm, &mut prng),
            tasks: subject.tasks(seed).map(tasks::Running::new),
            queue: EventQueue::default(),
            subject,
            world,
            swarm,
            prng,
            states: Prng::new(mix(seed)),
            operator: Prng::new(mix(!seed)),
            programs: Prng::new(mix(seed.rotate_left(32))),
            rollbacks_left: mix(seed.rotate_left(48)) % 4,
            drills: Prng::new(mix(seed.rotate_left(16))),
            damage: Prng::new(mix(seed.rotate_left(8))),
            now: 0,
            faults: true,
            events: 0,
            totals: Totals { seeds: 1, ..Totals::default() },
            out: Outbox::default(),
            inputs: Vec::new(),
            collected: None,
        }
    }

    /// Returns the statistics so far.
    #[must_use]
    pub fn totals(&self) -> Totals {
        let coverage = self.world.checkers.coverage().clone();
        Totals {
            steps: self.world.steps,
            requests: self.world.checkers.executed(),
            epochs: coverage.of("EpochFormed"),
            view_changes: coverage.of("LeadershipStarted").saturating_sub(1),
            change_overs: self
                .swarm
                .versions
                .map_or(0, |(old, _)| u64::from(self.world.version() > old)),
            unknown: self.workload.unknown(),
            coverage,
            ..self.totals.clone()
        }
    }

    /// Returns the trace so far.
    #[must_use]
    pub fn trace(&self) -> &Trace {
        &self.world.trace
    }

    /// Returns the current state of the world.
    #[must_use]
    pub fn world(&self) -> &World {
        &self.world
    }

    /// The next thing that happens.
    fn advance(&mut self) -> Result<(), Violation> {
        let (at, event) =
            self.queue.pop().expect("replicas always have a timer, clients always wake");
        self.now = self.now.max(at);
        self.events += 1;
        if self.events > self.swarm.operations.saturating_mul(EVENTS_PER_OPERATION_MAX) {
            return Err(Violation::new(
                "J14 progress",
                format!("the run has not ended after {} events", self.events),
            ));
        }
        self.step_tasks()?;
        if let Some(replica) = event.replica() {
            let paused_until = self.sites[replica].paused_until;
            if paused_until > self.now {
                self.queue.at(paused_until, event);
                return Ok(());
            }
        }
        match event {
            Event::Deliver { replica, message } => {
                if self.world.hosts[replica].is_up() {
                    let now = self.now;
                    self.world.trace.note(|| {
                        format!(
                            "{now}: R{replica} receives from {} {}",
                            message.from,
                            describe(&message)
                        )
                    });
                    self.sites[replica].inbox.push(Input::Message(message));
                    self.schedule_turn(replica);
                }
                Ok(())
            }
            Event::Persisted { replica, id } => {
                if self.flush_fails(replica, id) {
                    return self.after_turn(replica);
                }
                self.world.persist(replica, id)?;
                if self.world.hosts[replica].is_up() {
                    // An answer of an earlier boot may still come; the core knows its own writes (P11).
                    self.sites[replica].inbox.push(Input::Persisted(id));
                    self.schedule_turn(replica);
                }
                Ok(())
            }
            Event::SnapshotWritten { replica, op, boot } => {
                if self.runs(replica, boot) {
                    let room = self.finds_room();
                    self.world.trace.fold(op.0 << 1 | u64::from(room));
                    let written = self.world.hosts[replica].states.write_out(op, room);
                    self.sites[replica].inbox.extend(written);
                    self.schedule_turn(replica);
                }
                Ok(())
            }
            Event::Staged { replica, boot } => {
                if self.runs(replica, boot) {
                    let room = self.finds_room();
                    self.world.trace.fold(u64::from(room));
                    let staged = self.world.hosts[replica].states.finish_part(room);
                    self.sites[replica].inbox.extend(staged);
                    self.schedule_turn(replica);
                }
                Ok(())
            }
            Event::Requests { replica, client, requests } => {
                self.arrive(replica, client, requests);
                Ok(())
            }
            Event::Read { replica, client, number } => self.read_arrives(replica, client, number),
            Event::Turn { replica } => {
                self.sites[replica].turn_scheduled = false;
                self.turn(replica)
            }
            Event::Timer { replica } => {
                self.sites[replica].timer_at = None;
                let now = self.sites[replica].clock.now(self.now).monotonic;
                match self.world.hosts[replica].deadline() {
                    Some(deadline) if deadline <= now => self.turn(replica),
                    Some(_) => {
                        self.schedule_timer(replica);
                        Ok(())
                    }
                    None => Ok(()),
                }
            }
            Event::Restart { replica } => self.restart(replica),
            Event::Client { client } => {
                self.wake_client(client);
                Ok(())
            }
            Event::Nothing => Ok(()),
            Event::Fault => self.fault(),
            Event::Operator => self.operate(),
            Event::DiskFault => {
                self.disk_fault();
                Ok(())
            }
            Event::DiskHasRoom { replica } => {
                self.world.fill(replica, false);
                Ok(())
            }
            Event::Heal { generation } => {
                self.heal(generation);
                Ok(())
            }
        }
    }

    fn arrive(&mut self, replica: usize, client: usize, requests: Vec<Request>) {
        if !self.world.hosts[replica].is_up() {
            return;
        }
        let mailbox = &mut self.sites[replica].mailbox;
        // A mailbox has an end; the client will ask again.
        if mailbox.len() + requests.len() <= 256 {
            mailbox.extend(requests.into_iter().map(|request| (client, request)));
            self.schedule_turn(replica);
        }
    }

    /// One turn: everything that arrived since the last.
    fn turn(&mut self, replica: usize) -> Result<(), Violation> {
        let site = &mut self.sites[replica];
        let host = &mut self.world.hosts[replica];
        let Some(core) = &host.core else { return Ok(()) };
        let now = site.clock.now(self.now);
        let room = room_of(core, &self.swarm);
        let timer = core.deadline() <= now.monotonic;
        let mut inputs = mem::take(&mut self.inputs);
        inputs.append(&mut site.inbox);
        for (client, request) in site.mailbox.drain(..site.mailbox.len().min(room)) {
            host.wait(asked(&request), client, checksum_of(&request));
            inputs.push(Input::Request(request));
        }
        if timer {
            inputs.push(Input::Timer);
        }
        self.world.trace.fold(self.now ^ (replica as u64) << 56 ^ inputs.len() as u64);
        let at = self.now;
        self.world
            .trace
            .note(|| format!("{at}: R{replica} takes a turn of {} inputs", inputs.len()));
        let mut out = mem::take(&mut self.out);
        let result = self.world.turn(replica, now, &mut inputs, &mut out);
        inputs.clear();
        self.inputs = inputs;
        self.dispatch(replica, &mut out)?;
        self.out = out;
        result?;
        self.after_turn(replica)
    }

    /// How many requests a replica's host hands in at most.
    fn room(&self, replica: usize) -> usize {
        self.world.hosts[replica].core.as_ref().map_or(0, |core| room_of(core, &self.swarm))
    }

    fn after_turn(&mut self, replica: usize) -> Result<(), Violation> {
        if !self.world.hosts[replica].is_up() {
            // The turn ended in a crash.
            self.crash(replica);
            return Ok(());
        }
        // Where there is no room, what makes room is an input or a timer: a turn of its own.
        let has_requests = !self.sites[replica].mailbox.is_empty() && self.room(replica) > 0;
        if has_requests || self.world.hosts[replica].works.are_near() {
            self.schedule_turn(replica);
        }
        self.schedule_timer(replica);
        self.check_time(replica)?;
        let has_leases = self.swarm.replicated.lease_ms > 0 && !self.world.checkers.unchecked;
        if has_leases { self.check_leases(replica) } else { Ok(()) }
    }

    /// Gives what a turn produced to network, storage and clients.
    fn dispatch(&mut self, replica: usize, out: &mut Outbox) -> Result<(), Violation> {
        for (to, message) in out.sent.drain(..) {
            let to = self.world.position(to);
            let message = if self.swarm.wire { over_the_wire(&message)? } else { message };
            if let Some(collected) = &mut self.collected {
                collected.push(message.clone());
            }
            self.transmit(replica, to, message);
        }
        let is_slow = self.faults && self.swarm.slow_disk == Some(replica);
        let slower = if is_slow { SLOWER } else { 1 };
        for id in out.writes.drain(..) {
            let site = &mut self.sites[replica];
            let stall = if self.faults && self.prng.chance(self.swarm.disk.stall) {
                self.swarm.disk.stall_max
            } else {
                0
            };
            let delay =
                self.prng.delay(self.swarm.storage_mean) * slower + self.prng.below(stall + 1);
            site.write_done_at = site.write_done_at.max(self.now + delay);
            self.queue.at(site.write_done_at, Event::Persisted { replica, id });
        }
        let boot = self.world.hosts[replica].boots;
        // Where all is healed nothing is that slow; a log that is full at each snapshot would outlast all
        // patience.
        let longest =
            self.swarm.heartbeat_interval * if self.faults { SNAPSHOT_INTERVALS_MAX } else { 1 };
        let mean = (self.swarm.snapshot_mean * slower).min(longest);
        for op in out.snapshots.drain(..) {
            let at = self.now + self.prng.delay(mean);
            self.queue.at(at, Event::SnapshotWritten { replica, op, boot });
        }
        for _ in 0..mem::take(&mut out.parts) {
            let at = self.now + self.states.delay(mean);
            self.queue.at(at, Event::Staged { replica, boot });
        }
        for (client, of, heard) in out.answers.drain(..) {
            if self.faults && self.prng.chance(self.swarm.lose_answer) {
                continue;
            }
            self.answer(client, of, &heard)?;
        }
        for (reader, outcome) in out.reads.drain(..) {
            if self.faults && self.prng.chance(self.swarm.lose_answer) {
                continue;
            }
            self.read_ends(reader.client, reader.number, outcome.map(|seen| seen.at))?;
        }
        Ok(())
    }

    /// Whether there is room for a state, or a part of it.
    fn finds_room(&mut self) -> bool {
        !(self.faults && self.states.chance(self.swarm.no_room))
    }

    fn runs(&self, replica: usize, boot: u64) -> bool {
        let host = &self.world.hosts[replica];
        host.is_up() && host.boots == boot
    }

    fn schedule_turn(&mut self, replica: usize) {
        let site = &mut self.sites[replica];
        if !site.turn_scheduled {
            site.turn_scheduled = true;
            let delay = self.prng.below(self.swarm.turn_delay + 1);
            self.queue.at(self.now + delay, Event::Turn { replica });
        }
    }

    fn schedule_timer(&mut self, replica: usize) {
        let Some(deadline) = self.world.hosts[replica].deadline() else { return };
        let site = &mut self.sites[replica];
        let at = site.clock.when(deadline).max(self.now + 1);
        if site.timer_at.is_none_or(|earlier| at < earlier) {
            site.timer_at = Some(at);
            self.queue.at(at, Event::Timer { replica });
        }
    }
}

fn room_of(core: &vsr_core::Replica, swarm: &Swarm) -> usize {
    if swarm.ignore_room { usize::MAX } else { core.room() }
}

/// What the other side of a transport that carries bytes gets.
fn over_the_wire(message: &Message) -> Result<Message, Violation> {
    match Message::decode(message.encode()) {
        Ok(decoded) if decoded == *message => Ok(decoded),
        other => Err(Violation::new("codec", format!("{message:?} becomes {other:?}"))),
    }
}

fn asked(request: &Request) -> Asked {
    match request.origin {
        vsr_core::Origin::Register { client } => Asked::Register(client),
        vsr_core::Origin::Request { session, request, .. } => Asked::Request(session, request),
        vsr_core::Origin::Tick | vsr_core::Origin::Change => unreachable!("clients do not tick"),
    }
}

fn checksum_of(request: &Request) -> u64 {
    match request.origin {
        vsr_core::Origin::Request { checksum, .. } => checksum,
        vsr_core::Origin::Register { .. } | vsr_core::Origin::Tick | vsr_core::Origin::Change => 0,
    }
}
