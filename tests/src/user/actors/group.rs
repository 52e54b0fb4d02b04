//! The state machine that the simulated replicas run: the user's actors, and the disturbances around them.
//!
//! The protocol's checkers assume one history. So a restore is an operation here, which returns the actors to
//! a backup and shifts the op numbers that they see, as a real restore or force does. Jumps in time work the
//! same way. A force is a restore that also applies the results of a primary that was cut off at the backup.

use super::primary::{Outcome, Primary, Tail};
use crate::prng::mix;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::{any::Any, fmt, io};
use vsr_actor::{
    Commit, Frozen, Payload, PayloadError, Snapshot, StateMachine,
    actors::{
        ActorReply, ActorTypes, Actors, Failure,
        inject::{self, Handling, Input, Twin, View},
    },
    encoding::results::{Applied, ResultHooks},
};

/// A restored or forced group skips this many op numbers.
const RESTORE_JUMP: u64 = 1 << 40;

/// The mean number of results until an instance begins to keep a copy on disk.
const TWIN_DELAY: u64 = 8;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Action {
    Actors(Input),
    /// Sets how many handlers in a thousand panic.
    SetPanics(u64),
    /// Advances the actors' time, as an outage does.
    SkipTo(u64),
    Backup,
    /// Like `Backup`, and the primary is replaced while it has uncommitted results.
    CutOff,
    Restore,
    /// Ends the disturbances.
    Settle,
    /// Ends the ticks, so that the group comes to rest even if its actors never do.
    Stop,
}

/// Identifies an operation of a runner or of the operator.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Ticket {
    pub(super) number: u64,
    /// The operation is ignored in any other generation.
    pub(super) generation: u32,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Submitted {
    pub(super) action: Action,
    pub(super) ticket: Option<Ticket>,
    pub(super) introduced_in: u32,
    /// Describes a request of the workload.
    pub(super) text: Option<String>,
}

/// Encodes a [`Submitted`] with code from this crate, which users compile with optimisations.
pub(super) struct Operation(pub(super) Submitted);

impl Payload for Operation {
    fn encode(&self, into: &mut Vec<u8>) {
        self.0.encode(into);
    }

    fn decode(from: Bytes) -> Result<Self, PayloadError> {
        Submitted::decode(from).map(Self)
    }
}

impl fmt::Debug for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.0.text, &self.0.action) {
            (Some(text), _) => f.write_str(text),
            (None, Action::Actors(input)) => input.fmt(f),
            (None, action) => action.fmt(f),
        }
    }
}

/// The replicated state beside the actors.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Status {
    /// The last op number, as the protocol counts.
    pub(super) op: u64,
    /// The time of that operation, as the actors see it.
    pub(super) now: u64,
    pub(super) version: u32,
    /// Counts the restores, and the end of the disturbances.
    pub(super) generation: u32,
    pub(super) has_discarded_letters: bool,
    pub(super) is_settled: bool,
    op_offset: u64,
    time_offset: u64,
    pub(super) panics_per_mille: u64,
    is_stopped: bool,
}

impl Status {
    /// Starts an operation or tick, and returns the context that the actors see.
    pub(super) fn begin(&mut self, commit: &Commit) -> Commit {
        let mut shifted = *commit;
        shifted.op.0 += self.op_offset;
        shifted.timestamp += self.time_offset;
        (self.op, self.now, self.version) = (commit.op.0, shifted.timestamp, commit.version);
        shifted
    }

    pub(super) fn ignores(&self, submitted: &Submitted) -> bool {
        submitted.ticket.is_some_and(|ticket| ticket.generation != self.generation)
    }

    pub(super) fn disturb(&mut self, action: Option<&Action>) {
        match action {
            Some(Action::SetPanics(per_mille)) => self.panics_per_mille = *per_mille,
            Some(Action::SkipTo(time)) => self.time_offset += time.saturating_sub(self.now),
            Some(Action::Settle) => {
                (self.generation, self.panics_per_mille, self.is_settled) =
                    (self.generation + 1, 0, true)
            }
            Some(Action::Stop) => self.is_stopped = true,
            Some(Action::Actors(_) | Action::Backup | Action::CutOff | Action::Restore) | None => {}
        }
    }
}

/// The text of a reply, for traces.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Reply(String);

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// What happened in the last operation or tick.
#[derive(Default)]
pub(super) struct Executed {
    pub(super) submitted: Option<Submitted>,
    /// The actors are unchanged, because the operation is outdated or only a part of a result.
    pub(super) is_ignored: bool,
    pub(super) is_format_1: bool,
    pub(super) result: Option<Result<Vec<u8>, Failure>>,
    pub(super) handlings: Vec<Handling>,
    /// What has happened to the copy on disk.
    pub(super) on_disk: Option<&'static str>,
}

pub(super) struct Group<T, const VERSION: u32> {
    /// Has everything in memory. The user's checks see this copy.
    pub(super) actors: Actors<T, VERSION>,
    /// The copy on disk, which handlers and watchers read. It starts a few results after a restore.
    twin: Option<Box<Twin<T, VERSION>>>,
    pub(super) status: Status,
    pub(super) last: Executed,
    /// A snapshot that has a [`Tail`] in place of a backup of its own, or empty.
    backup: Bytes,
    /// Counts the results that this instance has applied, so that it draws differently after a restart.
    applied: u64,
    /// The observer runs the new binary, so the former one must check its own indexes.
    is_former: bool,
}

/// Returns the state of a replica if it runs one particular binary.
pub(super) type Probe = fn(&dyn Any) -> Option<(Status, View<'_>)>;

impl<T: ActorTypes, const VERSION: u32> Group<T, VERSION> {
    const ACTORS: ResultHooks<Actors<T, VERSION>> =
        Actors::RESULT_HOOKS.expect("actors log results");

    pub(super) fn new(actors: Actors<T, VERSION>, is_former: bool) -> Self {
        Self {
            actors,
            twin: None,
            status: Status::default(),
            last: Executed::default(),
            backup: Bytes::new(),
            applied: 0,
            is_former,
        }
    }

    pub(super) fn probe(machine: &dyn Any) -> Option<(Status, View<'_>)> {
        machine.downcast_ref::<Self>().map(|group| (group.status, View::of(group.on_disk())))
    }

    fn on_disk(&self) -> &Actors<T, VERSION> {
        self.twin.as_ref().map_or(&self.actors, |twin| &twin.actors)
    }

    /// Lets the copy on disk follow a result.
    fn follow(&mut self, commit: &Commit, result: &[u8]) -> Result<(), String> {
        match &mut self.twin {
            Some(twin) => {
                let followed = twin.apply(commit, result, &self.actors);
                self.last.on_disk =
                    followed.map_err(|error| format!("the actors on disk: {error}"))?;
            }
            // A binary that cannot decode the actors fails elsewhere, with a better explanation.
            None if mix(commit.seed ^ self.applied).is_multiple_of(TWIN_DELAY) => {
                self.twin =
                    Twin::of(&self.actors, mix(commit.seed) ^ self.applied).ok().map(Box::new);
            }
            None => {}
        }
        self.applied += 1;
        Ok(())
    }

    /// Starts an operation or tick, and returns the context that the actors see.
    fn begin(&mut self, commit: &Commit, submitted: Option<&Submitted>) -> Commit {
        let is_ignored = submitted.is_some_and(|it| self.status.ignores(it));
        self.last = Executed { submitted: submitted.cloned(), is_ignored, ..Executed::default() };
        self.status.begin(commit)
    }

    /// Executes a request of format 1, and returns a hash of the part of the reply that replicas compare.
    fn execute(&mut self, commit: &Commit, input: &Input) -> Reply {
        let operation = input.operation().unwrap_or_else(|failure| {
            panic!("the binary of version {VERSION} cannot decode the message: {failure}")
        });
        let handle = || self.actors.handle_commit(commit, operation);
        let (reply, handlings) =
            inject::observed(commit.seed, self.status.panics_per_mille, handle);
        let mut bytes = Vec::new();
        reply.encode(&mut bytes);
        self.note(input, inject::result_of(reply), handlings);
        self.last.is_format_1 = true;
        bytes.truncate(ActorReply::<T, VERSION>::compared_bytes());
        Reply(format!("{:x}", vsr_core::checksum(&bytes)))
    }

    fn note(&mut self, input: &Input, result: Result<Vec<u8>, Failure>, handlings: Vec<Handling>) {
        self.status.has_discarded_letters |= matches!(input, Input::DiscardDeadLetters(_));
        (self.last.result, self.last.handlings) = (Some(result), handlings);
    }

    fn apply(&mut self, commit: &Commit, logged: &[u8]) -> Result<Applied<Reply>, String> {
        let Outcome { submitted, bytes, handlings, tail } =
            Outcome::from_logged(logged).map_err(|it| it.to_string())?;
        let commit = self.begin(commit, submitted.as_ref());
        let action = submitted.as_ref().map(|it| &it.action);
        if bytes.is_empty() {
            if !self.last.is_ignored && matches!(action, Some(Action::Actors(_))) {
                // The primary has judged the ticket before it knew of a restore. It is sent again.
                self.last = Executed { is_ignored: true, ..Executed::default() };
            }
            let action = action.filter(|_| !self.last.is_ignored);
            action
                .map(|action| self.disturb(action, &commit, &tail))
                .transpose()
                .map_err(|error| error.to_string())?;
            let is_restored = matches!(action, Some(Action::Restore));
            return Ok(if is_restored {
                Applied::Ignored(Reply::default())
            } else {
                Applied::Result(Reply::default())
            });
        }
        let applied =
            (Self::ACTORS.apply)(&mut self.actors, &commit, &bytes)?.map(inject::result_of);
        self.follow(&commit, &bytes)?;
        if self.is_former {
            inject::check_indexes(&self.actors, true)?;
        }
        match (&applied, action) {
            (Applied::Result(result), Some(Action::Actors(input))) => {
                self.note(input, result.clone(), handlings)
            }
            (Applied::Result(_), _) => self.last.handlings = handlings,
            _ => self.last.is_ignored = true,
        }
        Ok(applied.map(|result| {
            Reply(result.map_or_else(|it| format!("failed: {it}"), |it| inject::describe(&it)))
        }))
    }

    fn disturb(&mut self, action: &Action, commit: &Commit, tail: &Tail) -> io::Result<()> {
        self.status.disturb(Some(action));
        let status = &mut self.status;
        match *action {
            Action::Backup | Action::CutOff => {
                let mut bytes = Vec::new();
                tail.encode(&mut bytes);
                self.backup = std::mem::take(&mut bytes).into();
                self.snapshot().write(&mut bytes)?;
                self.backup = bytes.into();
            }
            Action::Restore => {
                let (current, backup) = (*status, self.backup.clone());
                self.restore(&mut &backup[..])?;
                for result in Tail::decode(self.backup.clone()).map_err(io::Error::other)?.0 {
                    let applied = (Self::ACTORS.apply)(
                        &mut self.actors,
                        &result.context(commit),
                        &result.bytes,
                    );
                    if let Applied::Result(_) = applied.map_err(io::Error::other)? {
                        self.last.handlings.extend(result.handlings);
                    }
                }
                // Two restores of one backup use the same op numbers again.
                let op_offset = self.status.op + self.status.op_offset + RESTORE_JUMP - current.op;
                let (generation, has_discarded_letters) =
                    (current.generation + 1, self.status.has_discarded_letters);
                self.status = Status { op_offset, generation, has_discarded_letters, ..current };
                self.backup = backup;
            }
            _ => {}
        }
        Ok(())
    }
}

impl<T: ActorTypes, const VERSION: u32> StateMachine for Group<T, VERSION> {
    type Operation = Operation;
    type Reply = Reply;

    const VERSION: u32 = VERSION;
    const RESULT_HOOKS: Option<ResultHooks<Self>> = Some(ResultHooks {
        fork: |group| {
            Box::new(Primary {
                status: group.status,
                fork: inject::Fork::of(&group.actors),
                calls: Vec::new(),
            })
        },
        lend: |group| (Self::ACTORS.lend)(group.on_disk()),
        prefetch: |group, results| (Self::ACTORS.prefetch)(&group.actors, results),
        apply: |group, commit, logged| group.apply(commit, logged),
        guarded: None,
        enter_version: |_, _| (),
        sequel: |_| None,
    });

    fn handle_commit(&mut self, commit: &Commit, Operation(submitted): Operation) -> Reply {
        let commit = self.begin(commit, Some(&submitted));
        match &submitted.action {
            _ if self.last.is_ignored => Reply::default(),
            Action::Actors(input) => self.execute(&commit, input),
            action => self
                .disturb(action, &commit, &Tail::default())
                .map_or_else(|error| panic!("{error}"), |()| Reply::default()),
        }
    }

    fn introduced_in(operation: &Operation) -> u32 {
        operation.0.introduced_in
    }

    fn next_tick(&self) -> Option<u64> {
        let due = self.actors.next_tick().filter(|_| !self.status.is_stopped)?;
        Some(due.saturating_sub(self.status.time_offset))
    }

    fn handle_tick(&mut self, commit: &Commit) {
        let commit = self.begin(commit, None);
        let tick = || self.actors.handle_tick(&commit);
        self.last.handlings = inject::observed(commit.seed, self.status.panics_per_mille, tick).1;
    }
}

impl<T: ActorTypes, const VERSION: u32> Snapshot for Group<T, VERSION> {
    fn snapshot(&self) -> Frozen {
        let (status, backup, actors) = (self.status, self.backup.clone(), self.actors.snapshot());
        Frozen::new(move |to| write_header(&status, &backup, to).and_then(|()| actors.write(to)))
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
        (self.status, self.backup) = read_header(from)?;
        self.twin = None;
        self.actors.restore(from)
    }

    fn digest(&self) -> Option<u128> {
        self.actors.digest()
    }
}

fn write_header(status: &Status, backup: &[u8], to: &mut dyn io::Write) -> io::Result<()> {
    let mut encoded = Vec::new();
    status.encode(&mut encoded);
    [&encoded, backup].into_iter().try_for_each(|part: &[u8]| {
        to.write_all(&part.len().to_le_bytes())?;
        to.write_all(part)
    })
}

fn read_header(from: &mut dyn io::Read) -> io::Result<(Status, Bytes)> {
    let mut read_part = || {
        let mut length = [0; size_of::<usize>()];
        from.read_exact(&mut length)?;
        let mut part = vec![0; usize::from_le_bytes(length)];
        from.read_exact(&mut part).map(|()| Bytes::from(part))
    };
    Ok((Status::decode(read_part()?).map_err(io::Error::other)?, read_part()?))
}
