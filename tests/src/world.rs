//! The simulated hosts of one group, and the checkers that observe them. A world is passive: a scenario or a
//! simulation drives every step.

use crate::{
    checkers::{Checkers, Violation},
    diagram::{About, Diagram},
    disk::{Disk, Fate, Rot, StorageMode, StorageMutations},
    host::{Founding, Host, Outbox, Storage, Watch},
    members::Members,
    orders::Order,
    prng::mix,
    record::{Deed, Recording},
    subject::Subject,
    trace::Trace,
};
use std::{collections::BTreeMap, mem, rc::Rc};
use vsr_core::{Config, Input, Message, Now, Restored, WriteId};

/// The simulated replicas of a group, with their checkers and trace.
#[derive(Debug)]
pub struct World {
    /// The hosts, by replica index.
    pub hosts: Vec<Host>,
    /// The property checkers.
    pub checkers: Checkers,
    /// The trace of the run.
    pub trace: Trace,
    /// The number of inputs given to replicas so far.
    pub steps: u64,
    /// The actions so far, if recording is enabled.
    pub recording: Option<Recording>,
    /// The steps of the recording in which a replica crashed during its start, and after how many effects.
    pub(crate) cut_starts: BTreeMap<usize, u64>,
    /// The same for people, if somebody wants to see it.
    diagram: Option<Diagram>,
    pub(crate) members: Members,
    seed: u64,
}

impl World {
    /// Creates a world in which all replicas are down and have empty disks.
    #[must_use]
    pub fn new(
        configs: Vec<Config>,
        storage: Storage,
        trace: Trace,
        seed: u64,
        subject: &Rc<dyn Subject>,
    ) -> Self {
        let mut checkers = Checkers::new(configs.len(), &configs[0].limits, subject.model());
        checkers.begin_with(configs[0].members.len());
        let host = |(i, config)| Host::new(i, config, storage, Rc::clone(subject));
        let hosts = configs.into_iter().enumerate().map(host).collect();
        Self {
            hosts,
            checkers,
            trace,
            steps: 0,
            recording: None,
            cut_starts: BTreeMap::new(),
            diagram: None,
            members: Members::default(),
            seed,
        }
    }

    /// Gives every replica an empty disk with the given settings. Call this before the replicas start.
    pub fn equip(&mut self, mode: StorageMode, mutations: StorageMutations) {
        self.hosts.iter_mut().for_each(|host| host.disk = Disk::new(mode, mutations));
    }

    /// Returns the index of a replica.
    #[must_use]
    pub fn position(&self, id: vsr_core::ReplicaId) -> usize {
        self.hosts.iter().position(|host| host.id() == id).expect("replicas send only to members")
    }

    /// Returns the seed of the replicas' random number generators.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Starts a replica from the contents of its disk.
    ///
    /// # Errors
    /// Fails if a property is violated.
    pub fn start(&mut self, replica: usize, now: Now, out: &mut Outbox) -> Result<(), Violation> {
        self.record(replica, || Deed::Start { now });
        // What other replicas do changes nothing about this one's luck.
        let seed = mix(self.seed ^ mix((replica as u64) << 32 | self.hosts[replica].boots));
        self.trace.tell(|| format!("R{replica} starts"));
        let (host, mut watch) = self.watch(replica);
        let crash_after = host.crash_after;
        let result = host.start(now, seed, out, &mut watch);
        let cut = crash_after.filter(|_| !host.is_up());
        if let Some((recording, effects)) = self.recording.as_ref().zip(cut) {
            self.cut_starts.insert(recording.steps.len() - 1, effects);
        }
        self.note_outcome(replica, out, None);
        result?;
        self.checkers.after_turn(replica, self.hosts[replica].boots, now)?;
        self.settle_turn(replica)
    }

    /// Gives a replica a binary that supports `version` of the state machine, from its next start.
    pub fn replace_program(&mut self, replica: usize, version: u32) {
        self.record(replica, || Deed::Program { version });
        self.trace.tell(|| format!("R{replica} gets a binary that supports version {version}"));
        (self.hosts[replica].config.version, self.hosts[replica].is_rolled_back) = (version, false);
    }

    /// Returns the active version of the state machine.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.newest_members().map_or(0, |members| members.version)
    }

    /// Makes a replica join a group instead of founding one, from its next start.
    pub fn join(&mut self, replica: usize) {
        self.record(replica, || Deed::Join);
        // It is given the names of present members: nobody else might be left.
        let present = self.newest_members().map(|it| it.everybody().map(|it| it.id).collect());
        let members = present.unwrap_or_else(|| self.hosts[0].founders.clone());
        let host = &mut self.hosts[replica];
        (host.config.joins, host.config.members) = (true, members);
        (host.wiped, host.stopped, host.failed) = (false, None, None);
        self.checkers.on_new_life(replica);
    }

    /// Sends an operator's command to a replica, and returns the response.
    ///
    /// # Errors
    /// Fails if a property is violated.
    pub fn order(
        &mut self,
        replica: usize,
        now: Now,
        order: Order,
        out: &mut Outbox,
    ) -> Result<Result<String, String>, Violation> {
        self.record(replica, || Deed::Order { now, order });
        let answer = self.hosts[replica].order(now, order);
        let (host, mut watch) = self.watch(replica);
        let result = host.turn(now, &mut Vec::new(), out, &mut watch);
        self.note_outcome(replica, out, None);
        result?;
        self.checkers.after_turn(replica, self.hosts[replica].boots, now)?;
        self.settle_turn(replica)?;
        Ok(answer)
    }

    /// Runs one turn of a replica, which may crash during the turn.
    ///
    /// # Errors
    /// Fails if a property is violated.
    pub fn turn(
        &mut self,
        replica: usize,
        now: Now,
        inputs: &mut Vec<Input>,
        out: &mut Outbox,
    ) -> Result<(), Violation> {
        self.record(replica, || Deed::Turn { now, inputs: inputs.clone(), crash_after: None });
        let crash_after = self.hosts[replica].crash_after;
        let (idle, before) = (inputs.is_empty(), self.trace.hash());
        let (host, mut watch) = self.watch(replica);
        let result = host.turn(now, inputs, out, &mut watch);
        self.note_outcome(replica, out, crash_after);
        if idle && result.is_ok() && self.trace.hash() == before {
            self.forget_step();
        }
        result?;
        self.checkers.after_turn(replica, self.hosts[replica].boots, now)?;
        self.settle_turn(replica)
    }

    /// Makes a replica's writes durable, up to and including `id`.
    ///
    /// # Errors
    /// Fails if a property is violated.
    pub fn persist(&mut self, replica: usize, id: WriteId) -> Result<(), Violation> {
        if let Some(diagram) = &mut self.diagram {
            // The step before ends with the disk as it was.
            diagram.finish(&self.hosts, &mut self.trace);
        }
        let before = self.hosts[replica].disk.pending();
        let (host, mut watch) = self.watch(replica);
        host.persist(id, &mut watch);
        let writes = before - self.hosts[replica].disk.pending();
        self.record(replica, || Deed::Persist { id, writes });
        self.settle_turn(replica)
    }

    /// Crashes a replica, which loses its unflushed writes.
    pub fn crash(&mut self, replica: usize) {
        self.crash_with(replica, Fate::Lost);
    }

    /// Crashes a replica. `fate` decides which unflushed writes survive.
    pub fn crash_with(&mut self, replica: usize, fate: Fate) {
        self.record(replica, || Deed::Crash { fate });
        self.trace.tell(|| format!("R{replica} crashes"));
        self.trace.note(|| format!("  unflushed writes: {fate:?}"));
        self.hosts[replica].crash(fate);
        self.note_loss(replica);
    }

    /// Crashes a replica and destroys its log, but keeps its record (rule F5).
    pub fn lose(&mut self, replica: usize) {
        self.crash(replica);
        self.rot(replica, Rot::Frame { index: 0, zeroed: false });
    }

    fn note_loss(&mut self, replica: usize) {
        let host = &self.hosts[replica];
        if host.disk.is_lost() {
            self.trace.tell(|| format!("R{replica} has lost its log"));
            self.checkers.on_loss(replica, &host.disk);
        }
    }

    /// Crashes a replica and erases its whole disk.
    pub fn wipe(&mut self, replica: usize) {
        self.crash(replica);
        self.record(replica, || Deed::Wipe);
        self.trace.tell(|| format!("R{replica} is wiped"));
        self.hosts[replica].disk.wipe();
        self.hosts[replica].copy = None;
        // One that joins may do so again.
        self.hosts[replica].wiped = !self.hosts[replica].config.joins;
        self.checkers.on_wipe(replica);
    }

    /// Starts a new group of one on the disk of a replica (rule R10). The checkers assume one history, so
    /// they are switched off.
    ///
    /// # Errors
    /// The source has no data to start from.
    pub(crate) fn found(
        &mut self,
        replica: usize,
        founding: Founding,
        now: Now,
    ) -> Result<(), String> {
        self.crash(replica);
        self.checkers.unchecked = true;
        let source = match founding {
            Founding::Force => self.hosts[replica].disk.restored(),
            Founding::Copy(from) | Founding::Restore(from) => self.hosts[from].disk.restored(),
            Founding::Seed | Founding::Alone => Restored::default(),
        };
        // Differs from the seed of the next start, and of an earlier founding on this machine.
        self.hosts[replica].boots += 1;
        let seed = mix(!self.seed ^ mix((replica as u64) << 32 | self.hosts[replica].boots));
        self.hosts[replica].found(now, founding, source, seed)
    }

    /// Copies the disk of a running replica.
    pub fn copy_disk(&mut self, replica: usize) {
        self.record(replica, || Deed::Copy);
        self.hosts[replica].copy = Some(self.hosts[replica].disk.clone());
    }

    /// Crashes a replica and replaces its disk with the copy (rule F13). Returns `false` if there is no copy.
    pub fn roll_back(&mut self, replica: usize) -> bool {
        let Some(copy) = self.hosts[replica].copy.take() else { return false };
        self.crash(replica);
        self.record(replica, || Deed::RollBack);
        self.trace.tell(|| format!("R{replica} is rolled back"));
        let host = &mut self.hosts[replica];
        host.rolled_back = true;
        host.tampered = true;
        host.disk = copy;
        host.disk.crash();
        self.checkers.on_rollback(replica, &self.hosts[replica].disk);
        true
    }

    /// Corrupts a replica's flushed data. Returns `false` if the target does not exist.
    pub fn rot(&mut self, replica: usize, rot: Rot) -> bool {
        self.record(replica, || Deed::Rot { rot });
        self.trace.tell(|| format!("R{replica} rots: {rot:?}"));
        let host = &mut self.hosts[replica];
        host.disk_changed = true;
        host.tampered = true;
        let found = host.disk.rot(rot);
        self.note_loss(replica);
        found
    }

    /// Makes a flush of a replica's storage fail.
    pub fn fail_flush(&mut self, replica: usize) {
        self.record(replica, || Deed::FailFlush);
        let (host, mut watch) = self.watch(replica);
        host.fail_flush(&mut watch);
    }

    /// Fills a replica's disk, or frees it again.
    pub fn fill(&mut self, replica: usize, full: bool) {
        self.record(replica, || Deed::Fill { full });
        self.trace.tell(|| format!("R{replica}: disk full: {full}"));
        self.hosts[replica].disk.full = full;
    }

    /// The replicas that the group begins with.
    fn founders(&self) -> &[Host] {
        &self.hosts[..self.hosts[0].founders.len()]
    }

    /// Returns the number of replicas that have lost promised data, or will have after their next start. The
    /// group tolerates as many of these as it tolerates failures.
    #[must_use]
    pub fn without_memory(&self) -> usize {
        self.founders().iter().filter(|host| host.is_forgetful()).count()
    }

    /// Returns whether the group tolerates the loss of this replica's log. Before the group is formed there
    /// is nothing to lose.
    #[must_use]
    pub fn may_lose_memory(&self, replica: usize) -> bool {
        if self.has_changed_members() {
            return self.can_do_without(&[replica]);
        }
        let formed = self.founders().iter().all(|host| host.is_out() || host.disk.is_formed());
        formed && !self.hosts[replica].is_out() && self.can_bear_a_loss(replica)
    }

    /// Returns whether enough other replicas have their logs to tolerate one more loss. An even group can
    /// lose half of its logs if all replicas return, because the other half can start a view (rule C6).
    #[must_use]
    pub fn can_bear_a_loss(&self, replica: usize) -> bool {
        if self.has_changed_members() {
            return self.can_do_without(&[replica]);
        }
        let others = || self.founders().iter().filter(|host| host.index != replica);
        if !self
            .keeps_a_state(|host| host.index != replica && host.index < self.founders().len(), None)
        {
            return false;
        }
        let all_come_back = !others().any(Host::is_out);
        let bearable =
            if all_come_back { self.founders().len() / 2 } else { (self.founders().len() - 1) / 2 };
        others().filter(|host| host.is_forgetful()).count() < bearable
    }

    /// Returns whether the group tolerates the permanent loss of this replica.
    #[must_use]
    pub fn can_bear_an_end(&self, replica: usize) -> bool {
        if self.has_changed_members() {
            return self.can_do_without(&[replica]);
        }
        let others = self
            .founders()
            .iter()
            .filter(|host| host.index != replica && host.is_forgetful())
            .count();
        self.may_lose_memory(replica) && others < (self.founders().len() - 1) / 2
    }

    /// Makes a replica's state machine return wrong replies from now on (rule P14).
    pub fn bewitch(&mut self, replica: usize) {
        self.hosts[replica].bewitched = true;
        self.checkers.stops_allowed = true;
    }

    /// Starts recording a diagram.
    pub fn draw(&mut self) {
        self.trace.draw();
        self.diagram = Some(Diagram::default());
    }

    /// The network loses a message: one that was `just_sent`, or the oldest of those that are equal.
    pub(crate) fn undelivered(&mut self, to: usize, message: &Message, just_sent: bool) {
        if let Some(diagram) = &mut self.diagram {
            diagram.undelivered(to, message, just_sent);
        }
    }

    /// Says something to whoever looks at the picture.
    pub(crate) fn remark(&mut self, text: &str) {
        if let Some(diagram) = &mut self.diagram {
            diagram.finish(&self.hosts, &mut self.trace);
            diagram.remark(text);
        }
    }

    /// Returns the diagram as an HTML page, or `None` if none was recorded.
    pub fn picture(&mut self, about: &About<'_>) -> Option<String> {
        let diagram = self.diagram.as_mut()?;
        diagram.finish(&self.hosts, &mut self.trace);
        Some(diagram.page(self.hosts.len(), about))
    }

    fn record(&mut self, replica: usize, deed: impl FnOnce() -> Deed) {
        if self.recording.is_none() && self.diagram.is_none() {
            return;
        }
        let deed = deed();
        if let Some(diagram) = &mut self.diagram {
            diagram.begin(replica, &deed, &self.hosts, &mut self.trace);
        }
        if let Some(recording) = &mut self.recording {
            recording.begin(replica, deed);
        }
    }

    /// A turn without an input and without an effect is no step.
    fn forget_step(&mut self) {
        if let Some(recording) = &mut self.recording {
            recording.steps.pop();
        }
        if let Some(diagram) = &mut self.diagram {
            diagram.forget();
        }
    }

    fn note_outcome(&mut self, replica: usize, out: &Outbox, crash_after: Option<u64>) {
        if self.hosts.len() > self.hosts[0].founders.len() {
            self.members.note(out, &self.hosts);
        }
        if let Some(diagram) = &mut self.diagram {
            diagram.sent(&out.sent, &self.hosts);
        }
        if let Some(recording) = &mut self.recording {
            let host = &self.hosts[replica];
            let crashed = !host.is_up() && host.stopped.is_none();
            recording.finish(out, crash_after.filter(|_| crashed));
        }
    }

    fn watch(&mut self, replica: usize) -> (&mut Host, Watch<'_>) {
        let Self { hosts, checkers, trace, steps, .. } = self;
        (&mut hosts[replica], Watch { checkers, trace, steps })
    }

    fn settle_turn(&mut self, replica: usize) -> Result<(), Violation> {
        let disk_changed = mem::take(&mut self.hosts[replica].disk_changed);
        self.checkers.across(&self.hosts, disk_changed)
    }
}
