//! The [`Replica`] type: its state, its start, and the methods that take inputs.
//!
//! The protocol's steps are methods of `Replica`, in these modules:
//!
//! - `operation`: normal operation, from admitting a request to applying it. Start with `normal`.
//! - `failover`: heartbeats, timeouts and the view change.
//! - `repair`: state transfer, snapshot transfer, and the recovery of a lost log or a damaged state.
//! - `reconfiguration` and `formation`: changing the membership, and creating a group.
//! - `reads` and `leases`: reads that bypass the log.
//! - `durability`: the state of the storage, on which messages and commits wait.
//! - `flow`: flow control between replicas.
//! - `clocks` and `memory`: the clock that replicated time follows, and the bounds on memory.
//! - `messages` and `turn`: the dispatch of messages, and the order of the work that ends a turn.
//!
//! Comments cite rules such as "rule C6", which `docs/internals/rules.md` lists with their tests. A condition
//! on `self.mutated(..)` or `self.switched_off(..)` lets a test break one rule, to prove that a
//! scenario notices. Both return `false` without the feature `inject`, so read them as `false`.

mod checks;
mod clocks;
mod description;
mod durability;
mod failover;
mod flow;
mod formation;
mod leases;
mod memory;
mod messages;
mod observing;
mod operation;
mod readiness;
mod reads;
mod reconfiguration;
mod repair;
mod status;
mod turn;

use crate::{
    answer::{Answer, Asked},
    config::Config,
    effect::Effect,
    event::Event,
    id::{
        ClientId, EpochNumber, Hash, Incarnation, Now, OpNumber, ReplicaId, RequestNumber,
        SessionId, StageId, ViewNumber,
    },
    input::{Input, LogState, Restored},
    log::{Log, Point},
    membership::{Membership, Record},
    mutation::{Mutation, RuleSwitch},
    quorum::{logs_needed, quorum},
    rng::Rng,
    run::{Request, Run},
    session::{Lookup, Sessions},
    snapshot::{Arrived, Snapshot},
    stop::{StartError, StopReason},
    suffix::Suffix,
    time::ReplicatedTime,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
#[cfg(feature = "inject")]
pub use checks::test_hooks::Timer;
use clocks::Clocks;
pub use description::DescriptionMessage;
use durability::{Durability, Formation};
pub use failover::hand_over::HandOverError;
pub use failover::links::FaultTolerance;
use failover::{
    links::Links,
    peers::Peers,
    timers::Timers,
    view_change::{ViewChange, Votes},
};
use flow::lane::Lanes;
pub use flow::lane::PeerFlow;
pub use formation::force_new_group::{Remains, RemainsError};
use formation::{
    bootstrap::Bootstrapping,
    histories::ForeignReplica,
    restored::{check_record, restore_log, restore_replicated},
};
pub use operation::digests::ReplyDigest;
use operation::{
    commits::Commits,
    digests::Digests,
    normal::{Backup, Primary},
    pause::Pause,
    requests::Credits,
};
use readiness::Following;
pub use readiness::Unready;
use reads::Reads;
use reconfiguration::{epochs::Roles, membership_gossip::Gossip, versions::Activation};
use repair::{
    catch_up::Served, recovery::Recovering, snapshot_receive::Incoming, transfer::Transfer,
};
pub use status::Status;

/// One replica of a group.
///
/// The host calls [`step`](Self::step) for each input, and [`end_turn`](Self::end_turn) after a batch of
/// inputs. It performs the effects in order, and passes the replies of committed operations to
/// [`applied`](Self::applied) before the next input. The same sequence of calls always produces identical
/// effects. The [crate documentation](crate) describes the loop in full.
#[derive(Clone, Debug)]
pub struct Replica {
    config: Config,
    roles: Roles,
    incarnation: Incarnation,
    membership: Option<Membership>,
    mode: Mode,

    view: ViewNumber,
    /// The latest view whose log was installed: the paper's v'.
    log_view: ViewNumber,
    /// The `log_view` of a log that was lost before this start. The record keeps it until there is
    /// a log again, because durable numbers must never decrease (rule F4).
    lost_log_view: ViewNumber,
    /// The op-number at which the log ended when `log_view` started.
    start_op: OpNumber,
    log: Log,
    /// The commit-number. `commits.applied ≤ commit ≤ log.op()` always holds.
    commit: OpNumber,

    commits: Commits,
    digests: Digests,
    gossip: Gossip,
    /// Each version of the state machine since the start (rule R14).
    versions: Vec<Activation>,
    /// The reconfiguration entry was committed in this step, so the next epoch begins when the step ends.
    ends_epoch: bool,
    sessions: Sessions,
    /// The latest durable snapshot.
    snapshot: Option<Arc<Snapshot>>,
    /// The op-number of the stored snapshot, while its state is damaged (rule F14).
    lost_state: Option<OpNumber>,

    /// The votes to leave `view`.
    votes: Votes,
    peers: Peers,
    links: Links,
    lanes: Lanes,
    /// Replicas of other histories that sent a message recently.
    foreign_replicas: Vec<ForeignReplica>,
    following: Following,

    transfer: Option<Transfer>,
    /// The last replica that an aborted transfer asked. A recovery round can end before all
    /// replicas were asked, so the next round continues from there.
    asked_last: Option<ReplicaId>,
    /// The committed entries that an aborted transfer had fetched. The next transfer reuses them (rule P5).
    fetched: Suffix,
    /// The latest view from which entries were fetched. They must not be used for an older view's log (rule
    /// P5).
    fetched_view: ViewNumber,
    /// The snapshot being received. It is committed, so it outlives the transfer that requested it.
    incoming: Option<Incoming>,
    /// The id of the last chunk passed to the host.
    staged: StageId,
    /// A complete snapshot that waits for the entries after it.
    arrived: Option<Arrived>,
    served: Served,
    /// The replica that has sent the latest entries or snapshot, and how many more offers of a snapshot from
    /// other replicas are declined in its favour.
    log_source: Option<(ReplicaId, u8)>,

    durability: Durability,
    credits: Credits,
    reads: Reads,
    timers: Timers,
    time: ReplicatedTime,
    clocks: Clocks,
    /// The replicated time of the next tick (rule P16).
    next_tick: Option<u64>,

    /// Whether the host is shutting this replica down.
    leaving: bool,
    /// Whether step events are reported.
    observed: bool,
    /// See [`set_writes_at_once`](Self::set_writes_at_once).
    writes_at_once: bool,
    pause: Pause,

    rng: Rng,
    /// Generates the values that must differ at each start. `rng` is used if this is `None`.
    identities: Option<Rng>,
    now: Now,
    /// The host's effect buffer, borrowed for the duration of a call.
    out: Vec<Effect>,
    /// The requests that were ever appended. Only used by `Mutation::SessionAtAppend`.
    #[cfg(feature = "inject")]
    appended: alloc::collections::BTreeMap<SessionId, RequestNumber>,
}

/// The status and role, with the state that each needs.
#[derive(Clone, Debug, Hash)]
enum Mode {
    Bootstrapping(Bootstrapping),
    Primary(Box<Primary>),
    Backup(Backup),
    ViewChange(Box<ViewChange>),
    Recovering(Box<Recovering>),
    Stopped,
}

impl Replica {
    /// Starts a replica from the contents of its storage (rule F3), and appends its first effects to
    /// `effects`. Call [`end_turn`](Self::end_turn) afterwards.
    ///
    /// # Errors
    /// Returns an error if the configuration is invalid or does not match the storage, or if the storage is
    /// inconsistent. Nothing has been sent or written in that case.
    pub fn start(
        now: Now,
        config: Config,
        restored: Restored,
        effects: &mut Vec<Effect>,
    ) -> Result<Self, StartError> {
        Self::start_from(now, config, restored, true, effects)
    }

    /// Like [`start`](Self::start), for a host that cannot restore the state of the stored snapshot, although the log is
    /// intact (rule F14).
    ///
    /// The replica keeps its log and its vote, and fetches a snapshot from another. Until its
    /// [`InstallSnapshot`](Effect::InstallSnapshot), it applies nothing, refuses its clients and does not lead.
    ///
    /// # Errors
    /// The same as for [`start`](Self::start).
    pub fn start_without_state(
        now: Now,
        config: Config,
        mut restored: Restored,
        effects: &mut Vec<Effect>,
    ) -> Result<Self, StartError> {
        if config.switched_off(RuleSwitch::GiveUpLogWithState) {
            restored.log = LogState::Lost;
        }
        Self::start_from(now, config, restored, false, effects)
    }

    fn start_from(
        now: Now,
        mut config: Config,
        restored: Restored,
        has_state: bool,
        effects: &mut Vec<Effect>,
    ) -> Result<Self, StartError> {
        config.validate()?;
        #[cfg(feature = "inject")]
        let restored = config.mutations.forget(restored);

        let mut rng = Rng::new(config.seed);
        let mut identities = config.identity_seed.map(Rng::new);
        let boot = identities.as_mut().unwrap_or(&mut rng).next();

        // The remainder of a lost log may lack acknowledged entries, so only the record is kept
        // (rule F5). The record still says which views this replica has left (rule F9).
        let rolled_back = repair::rollback::is_rolled_back(&restored);
        let lost = restored.log == LogState::Lost || rolled_back;
        let restored = if lost {
            Restored { record: restored.record, ..Restored::default() }
        } else {
            restored
        };

        // An empty storage gets a new incarnation, so that the group does not mistake a wiped
        // replica for the member that it once was (rule F7).
        let record = match restored.record {
            Some(record) => check_record(&mut config, record)?,
            None => Record {
                cluster: config.cluster,
                group: config.group,
                replica: config.replica,
                incarnation: Incarnation(identities.as_mut().unwrap_or(&mut rng).next()),
                membership: None,
                formed: false,
                view: ViewNumber(0),
                log_view: ViewNumber(0),
                start_op: OpNumber(0),
            },
        };
        let expected = formation::histories::to_contact(&config, record.membership.as_ref());
        let roles = Roles::take(&mut config, record.membership.as_ref(), record.incarnation);

        let base = restored.snapshot.as_ref().map_or(Point::default(), |snapshot| snapshot.point());
        let log = restore_log(base, restored.entries)?;

        // A replica enters an epoch only after the entry that begins it is committed, so the stored
        // membership is a lower bound for the commit-number.
        let since = record.membership.as_ref().map_or(OpNumber(0), |membership| membership.since);
        let commit = restored.commit.max(base.op).max(if lost { OpNumber(0) } else { since });
        if commit > log.op() {
            return Err(StartError::Broken {
                at: commit,
                what: "the commit-number is above the log",
            });
        }
        if log.point_at(commit).is_none() {
            return Err(StartError::Broken {
                at: commit,
                what: "the commit-number is inside an entry",
            });
        }
        if !record.formed && (commit > OpNumber(0) || log.op() > OpNumber(0)) {
            return Err(StartError::Broken {
                at: log.op(),
                what: "there is a log, but no record of a formed group",
            });
        }

        // Without its state, the snapshot only says where the log begins.
        let lost_state = (!has_state && restored.snapshot.is_some()).then_some(base.op);
        let snapshot = restored.snapshot.filter(|_| has_state);

        let (sessions, replies, activation) = match &snapshot {
            Some(snapshot) => {
                let replicated = restore_replicated(snapshot, record.membership.as_ref())?;
                (
                    replicated.sessions,
                    replicated.replies,
                    Activation::of(base.op, &replicated.membership),
                )
            }
            None => (Sessions::new(config.replicated), 0, Activation::default()),
        };
        // The state machine restarts from the snapshot, so every later operation is applied again
        // (rule E4).
        let applied = snapshot.as_ref().map_or(OpNumber(0), |snapshot| snapshot.op());
        let replayed_from = if config.mutated(Mutation::SuppressReplay) { commit } else { applied };

        let formation = match (&record.membership, record.formed) {
            (None, _) => Formation::Known,
            (Some(_), false) => Formation::Bound,
            (Some(_), true) => Formation::Formed,
        };
        // Before the group is formed there is no log to lose.
        let recovers = lost && formation == Formation::Formed;
        let log_view = (!recovers).then_some(record.log_view);
        let epoch =
            record.membership.as_ref().map_or(EpochNumber(0), |membership| membership.epoch);

        let mut replica = Self {
            roles,
            incarnation: record.incarnation,
            membership: record.membership,
            mode: Mode::Stopped,
            view: record.view,
            log_view: if lost { ViewNumber(0) } else { record.log_view },
            lost_log_view: if lost { record.log_view } else { ViewNumber(0) },
            start_op: if lost { OpNumber(0) } else { record.start_op },
            commit,
            commits: Commits::after(replayed_from),
            digests: Digests::new(config.members.len(), replies),
            gossip: Gossip::of(epoch, expected),
            versions: alloc::vec![activation],
            ends_epoch: false,
            sessions,
            snapshot,
            lost_state,
            votes: Votes::new(config.members.len()),
            peers: Peers::default(),
            links: Links::new(config.members.len()),
            lanes: Lanes::default(),
            foreign_replicas: Vec::new(),
            following: Following::default(),
            transfer: None,
            asked_last: None,
            fetched: Suffix::default(),
            fetched_view: ViewNumber(0),
            incoming: None,
            staged: StageId(0),
            arrived: None,
            served: Served::default(),
            log_source: None,
            durability: Durability::new(boot, formation, record.view, log_view, log.op()),
            credits: Credits::default(),
            reads: Reads::default(),
            timers: Timers::starting(now.monotonic),
            time: ReplicatedTime::restored(log.end().timestamp, now.monotonic),
            clocks: Clocks::default(),
            next_tick: None,
            leaving: false,
            observed: true,
            writes_at_once: false,
            pause: Pause::default(),
            rng,
            identities,
            now,
            log,
            config,
            out: Vec::new(),
            #[cfg(feature = "inject")]
            appended: alloc::collections::BTreeMap::new(),
        };

        core::mem::swap(&mut replica.out, effects);
        if let Some(snapshot) = replica.snapshot.clone() {
            replica.out.push(Effect::InstallSnapshot(snapshot));
        }

        // The replica may have granted a lease just before it went down, and must still honour it
        // (rule G3). The primary of the stored log's view has granted none in that view.
        let by_view = replica.mutated(Mutation::ExemptPrimaryToBe);
        let was_primary = log_view.is_some_and(|view| {
            replica.primary_of(if by_view { replica.view } else { view }) == roles.me
        });
        if formation == Formation::Formed && !was_primary && !replica.mutated(Mutation::ForgetLease)
        {
            replica.grant_lease();
        }

        if recovers {
            replica.recover(rolled_back);
        } else if formation == Formation::Formed {
            replica.rejoin()
        } else {
            replica.start_bootstrap()
        }

        core::mem::swap(&mut replica.out, effects);
        Ok(replica)
    }

    /// Processes one input, and appends the resulting effects to `effects`.
    ///
    /// # Panics
    /// Panics if a protocol invariant is violated, or if a reply or digest is still due: see
    /// [`applied`](Self::applied).
    pub fn step(&mut self, now: Now, input: Input, effects: &mut Vec<Effect>) {
        self.within(now, effects, |replica| replica.on_input(input));
    }

    /// Like calling [`step`](Self::step) for each of `inputs` in order, but faster.
    ///
    /// # Panics
    /// Panics in the same cases as [`step`](Self::step).
    pub fn step_all(
        &mut self,
        now: Now,
        inputs: impl IntoIterator<Item = Input>,
        effects: &mut Vec<Effect>,
    ) {
        self.within(now, effects, |replica| {
            for input in inputs {
                replica.postpone_repeat_if_idle();
                replica.on_input(input);
                if matches!(replica.mode, Mode::Stopped) {
                    return;
                }
            }
        });
    }

    /// Like calling [`step`](Self::step) with [`Input::Request`] for each of `requests` in order, but faster
    /// for consecutive requests of one session.
    ///
    /// # Panics
    /// Panics in the same cases as [`step`](Self::step).
    pub fn step_requests(&mut self, now: Now, requests: &[Request], effects: &mut Vec<Effect>) {
        self.within(now, effects, |replica| replica.on_requests(requests));
    }

    /// Calls [`step_requests`](Self::step_requests) with the requests of `run`.
    ///
    /// # Panics
    /// Panics in the same cases as [`step`](Self::step), and if the heads of a deserialized `run` do not
    /// match its body.
    #[deprecated(note = "use `step_requests`")]
    pub fn step_run(&mut self, now: Now, run: Run, effects: &mut Vec<Effect>) {
        self.step_requests(now, &run.requests().collect::<Vec<_>>(), effects);
    }

    /// Returns how many more client requests the replica can accept now. The host should leave any others in
    /// its mailbox.
    #[must_use]
    #[inline]
    pub fn room(&self) -> usize {
        match &self.mode {
            Mode::Primary(primary) => primary.queue.room(self.roles.me, &self.config.limits),
            Mode::Backup(_) => self.credits.room(&self.config.limits),
            // These requests are refused immediately.
            Mode::Bootstrapping(_) | Mode::ViewChange(_) | Mode::Recovering(_) | Mode::Stopped => {
                self.config.limits.forward_ops_max
            }
        }
    }

    /// Returns how many more bytes of client requests the replica can accept now. The last request may reach
    /// beyond them.
    #[must_use]
    #[inline]
    pub fn room_bytes(&self) -> usize {
        match &self.mode {
            Mode::Primary(primary) => primary.queue.room_bytes(self.roles.me, &self.config.limits),
            _ => self.credits.room_bytes(&self.config.limits),
        }
    }

    /// Looks up a request in the session table. `checksum` is the checksum of its operation.
    #[must_use]
    pub fn lookup(&self, session: SessionId, request: RequestNumber, checksum: u64) -> Lookup {
        self.sessions.lookup(session, request, checksum)
    }

    /// Returns the session table's answer to a request, or `None` if its outcome is not decided yet.
    /// `checksum` is the checksum of its operation.
    #[must_use]
    pub fn answer_for(
        &self,
        session: SessionId,
        request: RequestNumber,
        checksum: u64,
    ) -> Option<Answer> {
        match self.sessions.lookup(session, request, checksum) {
            Lookup::New | Lookup::Pending => None,
            // Registered by an operation that was not applied here yet, or evicted.
            Lookup::NoSession => {
                (session.number <= self.commits.last_applied()).then_some(Answer::Evicted)
            }
            Lookup::Reply(reply) => Some(Answer::Reply(reply)),
            Lookup::Gone => Some(Answer::ReplyGone),
            Lookup::Conflict if self.mutated(Mutation::AnswerConflicts) => Some(Answer::ReplyGone),
            Lookup::Conflict => Some(Answer::Conflict),
        }
    }

    /// Returns the open session of a client, if it has one.
    #[must_use]
    pub fn session_of(&self, client: ClientId) -> Option<SessionId> {
        self.sessions.of_client(client)
    }

    /// Returns the session table.
    #[must_use]
    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// Returns the hash of the log up to `op`, or `None` if no entry ends there or it was trimmed.
    #[must_use]
    pub fn hash_at(&self, op: OpNumber) -> Option<Hash> {
        self.log.hash_at(op)
    }

    /// Runs `act` as one call from the host, with the host's time and effect buffer. A stopped
    /// replica does nothing.
    fn within(&mut self, now: Now, effects: &mut Vec<Effect>, act: impl FnOnce(&mut Self)) {
        assert!(
            !self.commits.owes_replies(),
            "all replies of a turn are handed in before the next input"
        );
        assert!(
            !self.digests.are_owed(),
            "all digests of a turn are handed in before the next input"
        );

        // Timeouts and leases rely on a monotonic time that never goes back.
        self.now = Now { monotonic: now.monotonic.max(self.now.monotonic), unix: now.unix };
        core::mem::swap(&mut self.out, effects);
        if !matches!(self.mode, Mode::Stopped) {
            // A snapshot needs the session table as of its own op-number, so the table is captured
            // before another commit can change it.
            if self.commits.awaits_sessions() {
                self.capture_sessions();
            }
            self.postpone_repeat_if_idle();
            act(self);
        }
        core::mem::swap(&mut self.out, effects);
    }

    fn on_input(&mut self, input: Input) {
        match input {
            Input::Message(message) => self.on_message(message),
            Input::Request(request) => self.on_request(&request),
            Input::Read { id, kind } => self.on_read(id, kind),
            Input::Persisted(write) => self.on_persisted(write),
            Input::Timer => self.on_timer(),
            Input::SnapshotTaken { op, state } => self.on_snapshot_taken(op, state),
            Input::Staged { id, result } => self.on_staged(id, result),
            Input::NextTick(at) => self.next_tick = at,
            Input::Leave => self.on_leave(),
        }

        // The next epoch must begin before any message reveals the commit that ended this one
        // (rule R2).
        if self.ends_epoch {
            self.enter_next_epoch();
        }
        if self.lanes.await_storage {
            self.deliver_waiting();
        }
    }

    /// Resumes from the state in the record (rule F3). A primary never resumes its view (rule C10).
    fn rejoin(&mut self) {
        let primary = self.primary_of(self.view);
        if self.view > self.log_view {
            // The replica had entered a view without installing its log, so it must not act in the
            // older view again.
            self.mode = Mode::ViewChange(Box::new(ViewChange::new(self.replicas())));
            self.start_failure_timer();
            self.send_do_view_change();
        } else if primary != self.roles.me {
            self.mode = Mode::Backup(Backup::default());
            self.start_failure_timer();
            self.wake_after_start();
        } else if self.mutated(Mutation::PrimaryResumes) {
            self.become_primary(0, self.committed_point());
            self.announce_if_durable();
        } else {
            // The primary may have sent entries that its own storage lost. In the same view it
            // would propose other operations under the same op-numbers.
            self.mode = Mode::Backup(Backup::default());
            self.enter_view(self.view.next());
        }
    }

    fn stop(&mut self, reason: StopReason) {
        self.set_mode(Mode::Stopped);
        self.transfer = None;
        self.out.push(Effect::Stop(reason));
    }

    fn set_mode(&mut self, mode: Mode) {
        let from = self.mode.name();
        let to = mode.name();

        self.mode = mode;
        if from != to {
            self.observe(Event::StatusChanged { from, to });
        }
    }

    fn answer(&mut self, of: Asked, answer: Answer) {
        self.out.push(Effect::Answer { of, answer });
    }

    /// Returns the number of voters.
    fn replicas(&self) -> usize {
        self.roles.voters
    }

    /// Returns the length of the tables that are indexed by member. An index is also called a
    /// *place*. A replica that is not a member has an extra place for itself.
    fn places(&self) -> usize {
        self.config.members.len()
    }

    fn quorum(&self) -> usize {
        if self.mutated(Mutation::HalfIsAQuorum) {
            logs_needed(self.replicas())
        } else {
            quorum(self.replicas())
        }
    }

    /// Returns the indexes of the other members, including learners.
    fn others(&self) -> impl Iterator<Item = usize> + use<> {
        let me = self.roles.me;
        (0..self.roles.members).filter(move |index| *index != me)
    }

    fn other_voters(&self) -> impl Iterator<Item = usize> + use<> {
        let me = self.roles.me;
        (0..self.roles.voters).filter(move |index| *index != me)
    }

    fn id_of(&self, index: usize) -> ReplicaId {
        self.config.members[index]
    }

    fn primary_of(&self, view: ViewNumber) -> usize {
        // A joining replica may know no voters yet.
        view.in_epoch() as usize % self.replicas().max(1)
    }

    /// Draws a random number that differs from those of every other start.
    fn draw_identity(&mut self) -> u64 {
        self.identities.as_mut().unwrap_or(&mut self.rng).next()
    }
}

#[cfg(test)]
mod tests;
