//! The replica: the only thing that changes, its start, and the calls that take inputs.

mod applied;
mod bootstrap;
mod change_guards;
mod changes;
mod commits;
mod description;
mod digests;
mod durability;
mod epochs;
mod force_new_group;
mod hand_over;
mod heartbeats;
mod histories;
mod idle_heartbeats;
mod invariants;
mod leases;
mod links;
mod log_loss;
mod log_send;
mod membership_gossip;
mod messages;
mod nonces;
mod normal;
mod observing;
mod peers;
mod proposal;
mod queue;
mod readiness;
mod reads;
mod recovery;
mod requests;
mod restored;
mod rollback;
mod snapshot_receive;
mod snapshot_send;
mod state_transfer;
mod status;
#[cfg(feature = "inject")]
mod test_hooks;
mod timers;
mod transfer;
mod turn;
mod versions;
mod view_change;
mod violations;

use crate::{
    answer::{Answer, Asked},
    config::Config,
    effect::Effect,
    event::Event,
    id::{
        ClientId, EpochNumber, Hash, Incarnation, Now, OpNumber, ReplicaId, RequestNumber, SessionId,
        StageId, ViewNumber,
    },
    input::{Input, LogState, Restored},
    log::{Log, Point},
    membership::{Membership, Record},
    mutation::Mutation,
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
use bootstrap::Bootstrapping;
use commits::Commits;
pub use description::DescriptionMessage;
use digests::Digests;
pub use digests::ReplyDigest;
use durability::{Durability, Formation};
use epochs::Roles;
pub use force_new_group::{Remains, RemainsError};
pub use hand_over::HandOverError;
use histories::ForeignReplica;
pub use links::FaultTolerance;
use links::Links;
use membership_gossip::Gossip;
use normal::{Backup, Primary};
use peers::Peers;
use readiness::Following;
pub use readiness::Unready;
use reads::Reads;
use recovery::Recovering;
use requests::Credits;
use restored::{check_record, restore_log, restore_replicated};
use snapshot_receive::Incoming;
use snapshot_send::Served;
pub use status::Status;
#[cfg(feature = "inject")]
pub use test_hooks::Timer;
use timers::Timers;
use transfer::Transfer;
use view_change::{ViewChange, Votes};

/// One replica of a group.
///
/// The host calls [`step`](Self::step) for everything that happens, [`end_turn`](Self::end_turn) when its mailbox is empty or it has
/// had enough, carries the effects out in their order, and hands the replies of committed operations to
/// [`applied`](Self::applied) before the next input. The same calls with the same arguments give the same effects, to the byte.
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
    /// The `log_view` of a log that was lost before this start. The record keeps it until there is a log again, because a record never falls back.
    lost_log_view: ViewNumber,
    /// The op at which `log_view` started.
    start_op: OpNumber,
    log: Log,
    /// Known to be committed; `commits.applied ≤ commit ≤ log.op()`.
    commit: OpNumber,
    commits: Commits,
    digests: Digests,
    gossip: Gossip,
    /// The operation behind which each version of the state machine is in force, as far as operations were handed out since the start (rule R14).
    versions: Vec<(OpNumber, u32)>,
    /// The boundary was committed in this step: at its end the next epoch begins.
    ends_epoch: bool,
    sessions: Sessions,
    /// The latest durable snapshot.
    snapshot: Option<Arc<Snapshot>>,
    /// Who wants to leave `view`.
    votes: Votes,
    peers: Peers,
    links: Links,
    /// Replicas of other histories that were heard recently.
    foreign_replicas: Vec<ForeignReplica>,
    following: Following,
    transfer: Option<Transfer>,
    /// Who was asked last in the transfers that were given up: a round of recovery is over before all were asked, and the next one goes on from there.
    asked_last: Option<ReplicaId>,
    /// What a transfer that was given up had brought and is committed: the next one goes on from there (P5).
    fetched: Suffix,
    /// The latest view of whose log something has come. What is kept of it is not of an older one's log (P5).
    fetched_view: ViewNumber,
    /// A snapshot that arrives in pieces: it is committed, so it outlives the transfer it was asked for in.
    incoming: Option<Incoming>,
    /// The last part of it that was handed to the host.
    staged: StageId,
    /// One that is whole, and waits for what follows it.
    arrived: Option<Arrived>,
    served: Served,
    durability: Durability,
    credits: Credits,
    reads: Reads,
    timers: Timers,
    time: ReplicatedTime,
    /// When replicated time should move on (P16).
    next_tick: Option<u64>,
    leaving: bool,
    /// Somebody hears of every step.
    observed: bool,
    /// See [`set_writes_at_once`](Self::set_writes_at_once).
    writes_at_once: bool,
    rng: Rng,
    /// Draws what must differ at each start; `rng` does where there is none.
    identities: Option<Rng>,
    now: Now,
    /// The host's buffer, for the length of a call.
    out: Vec<Effect>,
    /// What the log once held, for the mutation that remembers it.
    #[cfg(feature = "inject")]
    appended: alloc::collections::BTreeMap<SessionId, RequestNumber>,
}

/// Status and role, with what each needs.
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
    /// Starts a replica from what its storage holds (rule F3). The effects are those of its first moment; end the turn after them.
    ///
    /// # Errors
    /// When configuration and storage do not fit each other, or the storage does not fit itself. Nothing was sent or written.
    pub fn start(
        now: Now,
        mut config: Config,
        restored: Restored,
        effects: &mut Vec<Effect>,
    ) -> Result<Self, StartError> {
        config.validate()?;
        #[cfg(feature = "inject")]
        let restored = config.mutations.forget(restored);
        let mut rng = Rng::new(config.seed);
        let mut identities = config.identity_seed.map(Rng::new);
        let boot = identities.as_mut().unwrap_or(&mut rng).next();
        // What is left of a log that was lost is no log.
        let rolled_back = rollback::is_rolled_back(&restored);
        let lost = restored.log == LogState::Lost || rolled_back;
        let restored =
            if lost { Restored { record: restored.record, ..Restored::default() } } else { restored };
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
        let expected = histories::to_contact(&config, record.membership.as_ref());
        let roles = Roles::take(&mut config, record.membership.as_ref(), record.incarnation);
        let base = restored.snapshot.as_ref().map_or(Point::default(), |snapshot| snapshot.point());
        let log = restore_log(base, restored.entries)?;
        // Whoever is in an epoch has committed what it began with.
        let since = record.membership.as_ref().map_or(OpNumber(0), |it| it.since);
        let commit = restored.commit.max(base.op).max(if lost { OpNumber(0) } else { since });
        if commit > log.op() {
            return Err(StartError::Broken { at: commit, what: "the commit-number is above the log" });
        }
        if log.point_at(commit).is_none() {
            return Err(StartError::Broken { at: commit, what: "the commit-number is inside an entry" });
        }
        if !record.formed && (commit > OpNumber(0) || log.op() > OpNumber(0)) {
            return Err(StartError::Broken {
                at: log.op(),
                what: "there is a log, but no record of a formed group",
            });
        }
        let (sessions, replies, version) = match &restored.snapshot {
            Some(snapshot) => {
                let it = restore_replicated(snapshot, record.membership.as_ref())?;
                (it.sessions, it.replies, it.membership.version)
            }
            None => (Sessions::new(config.replicated), 0, 0),
        };
        let replayed_from = if config.mutated(Mutation::SuppressReplay) { commit } else { base.op };
        let formation = match (&record.membership, record.formed) {
            (None, _) => Formation::Known,
            (Some(_), false) => Formation::Bound,
            (Some(_), true) => Formation::Formed,
        };
        // Before the group is formed there is no log to lose.
        let recovers = lost && formation == Formation::Formed;
        let log_view = (!recovers).then_some(record.log_view);
        let epoch = record.membership.as_ref().map_or(EpochNumber(0), |it| it.epoch);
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
            versions: alloc::vec![(base.op, version)],
            ends_epoch: false,
            sessions,
            snapshot: restored.snapshot,
            votes: Votes::new(config.members.len()),
            peers: Peers::default(),
            links: Links::new(config.members.len()),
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
            durability: Durability::new(boot, formation, record.view, log_view, log.op()),
            credits: Credits::default(),
            reads: Reads::default(),
            timers: Timers::starting(now.monotonic),
            time: ReplicatedTime::restored(log.end().timestamp, now.monotonic),
            next_tick: None,
            leaving: false,
            observed: true,
            writes_at_once: false,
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
        // It may have granted a lease just before it went down, unless it led the view: nobody grants one to himself.
        let by_view = replica.mutated(Mutation::ExemptPrimaryToBe);
        let led = log_view
            .is_some_and(|view| replica.primary_of(if by_view { replica.view } else { view }) == roles.me);
        if formation == Formation::Formed && !led && !replica.mutated(Mutation::ForgetLease) {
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

    /// Takes in one thing that happened.
    ///
    /// # Panics
    /// When an invariant of the protocol is broken, or a reply is missing: see [`applied`](Self::applied).
    pub fn step(&mut self, now: Now, input: Input, effects: &mut Vec<Effect>) {
        self.within(now, effects, |replica| replica.on_input(input));
    }

    /// [`step`](Self::step) for each of `inputs`, in their order: cheaper where there are many at a time.
    ///
    /// # Panics
    /// As [`step`](Self::step).
    pub fn step_all(&mut self, now: Now, inputs: impl IntoIterator<Item = Input>, effects: &mut Vec<Effect>) {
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

    /// [`step`](Self::step) with [`Input::Request`] for each of `requests`, in their order: cheaper where several of one session follow each other.
    ///
    /// # Panics
    /// As [`step`](Self::step).
    pub fn step_requests(&mut self, now: Now, requests: &[Request], effects: &mut Vec<Effect>) {
        self.within(now, effects, |replica| replica.on_requests(requests));
    }

    /// Calls [`step_requests`](Self::step_requests) with the requests of `run`.
    ///
    /// # Panics
    /// As [`step`](Self::step), and when `run` was deserialized and its heads do not fit its body.
    #[deprecated(note = "use `step_requests`")]
    pub fn step_run(&mut self, now: Now, run: Run, effects: &mut Vec<Effect>) {
        self.step_requests(now, &run.requests().collect::<Vec<_>>(), effects);
    }

    /// How many client requests it has room for now. The rest is best left in the mailbox.
    #[must_use]
    #[inline]
    pub fn room(&self) -> usize {
        match &self.mode {
            Mode::Primary(primary) => primary.queue.room(self.roles.me, &self.config.limits),
            Mode::Backup(_) => self.credits.room(&self.config.limits),
            // They are refused at once.
            Mode::Bootstrapping(_) | Mode::ViewChange(_) | Mode::Recovering(_) | Mode::Stopped => {
                self.config.limits.forward_ops_max
            }
        }
    }

    /// What the session table knows of a request; `checksum` is that of its operation.
    #[must_use]
    pub fn lookup(&self, session: SessionId, request: RequestNumber, checksum: u64) -> Lookup {
        self.sessions.lookup(session, request, checksum)
    }

    /// What the session table answers for a request; `checksum` is that of its operation. Nothing: no commit up to now has decided it.
    #[must_use]
    pub fn answer_for(&self, session: SessionId, request: RequestNumber, checksum: u64) -> Option<Answer> {
        match self.sessions.lookup(session, request, checksum) {
            Lookup::New | Lookup::Pending => None,
            // Registered by an operation that was not applied here yet, or evicted.
            Lookup::NoSession => (session.number <= self.commits.last_applied()).then_some(Answer::Evicted),
            Lookup::Reply(reply) => Some(Answer::Reply(reply)),
            Lookup::Gone => Some(Answer::ReplyGone),
            Lookup::Conflict if self.mutated(Mutation::AnswerConflicts) => Some(Answer::ReplyGone),
            Lookup::Conflict => Some(Answer::Conflict),
        }
    }

    /// The live session of a client.
    #[must_use]
    pub fn session_of(&self, client: ClientId) -> Option<SessionId> {
        self.sessions.of_client(client)
    }

    /// The session table.
    #[must_use]
    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// Hash of the log up to `op`, if an entry that is still held ends there.
    #[must_use]
    pub fn hash_at(&self, op: OpNumber) -> Option<Hash> {
        self.log.hash_at(op)
    }

    fn within(&mut self, now: Now, effects: &mut Vec<Effect>, act: impl FnOnce(&mut Self)) {
        assert!(!self.commits.owes_replies(), "all replies of a turn are handed in before the next input");
        assert!(!self.digests.are_owed(), "all digests of a turn are handed in before the next input");
        self.now = Now { monotonic: now.monotonic.max(self.now.monotonic), unix: now.unix };
        core::mem::swap(&mut self.out, effects);
        if !matches!(self.mode, Mode::Stopped) {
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
        if self.ends_epoch {
            self.enter_next_epoch();
        }
    }

    /// Continues where the record says (rule F3). A primary never resumes its view (rule C10).
    fn rejoin(&mut self) {
        let primary = self.primary_of(self.view);
        if self.view > self.log_view {
            self.mode = Mode::ViewChange(Box::new(ViewChange::new(self.replicas())));
            self.restart_failure_timer();
            self.send_do_view_change();
        } else if primary != self.roles.me {
            self.mode = Mode::Backup(Backup::default());
            self.restart_failure_timer();
            self.wake_after_start();
        } else if self.mutated(Mutation::PrimaryResumes) {
            self.become_primary(0, self.committed_point());
            self.announce_if_durable();
        } else {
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
        let (from, to) = (self.mode.name(), mode.name());
        self.mode = mode;
        if from != to {
            self.observe(Event::StatusChanged { from, to });
        }
    }

    fn answer(&mut self, of: Asked, answer: Answer) {
        self.out.push(Effect::Answer { of, answer });
    }

    /// Those who vote.
    fn replicas(&self) -> usize {
        self.roles.voters
    }

    /// Everybody that has a place here.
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

    /// The other members, learners included.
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
        // Who joins may know nobody yet.
        view.in_epoch() as usize % self.replicas().max(1)
    }

    /// A number that no other start draws.
    fn draw_identity(&mut self) -> u64 {
        self.identities.as_mut().unwrap_or(&mut self.rng).next()
    }
}

#[cfg(test)]
mod tests;
