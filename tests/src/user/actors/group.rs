//! The state machine that the simulated replicas run: the user's actors, and the disturbances around them.
//!
//! The protocol's checkers assume one history. So a restore is an operation here, which returns the actors to
//! a backup and shifts the op numbers that they see, as a real restore or force does. Jumps in time work the
//! same way.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::{any::Any, fmt, io};
use vsr_actor::{
    Commit, Frozen, Payload, PayloadError, Snapshot, StateMachine,
    actors::{
        ActorReply, ActorTypes, Actors, Failure,
        inject::{self, Handling, Input, View},
    },
};

/// A restored or forced group skips this many op numbers.
const RESTORE_JUMP: u64 = 1 << 40;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Action {
    Actors(Input),
    /// Sets how many handlers in a thousand panic.
    SetPanics(u64),
    /// Advances the actors' time, as an outage does.
    SkipTo(u64),
    Backup,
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
    op_offset: u64,
    time_offset: u64,
    panics_per_mille: u64,
    is_stopped: bool,
}

/// What happened in the last operation or tick.
#[derive(Default)]
pub(super) struct Executed {
    pub(super) submitted: Option<Submitted>,
    pub(super) is_ignored: bool,
    pub(super) result: Option<Result<Vec<u8>, Failure>>,
    pub(super) handlings: Vec<Handling>,
}

pub(super) struct Group<T, const VERSION: u32> {
    pub(super) actors: Actors<T, VERSION>,
    pub(super) status: Status,
    pub(super) last: Executed,
    /// A snapshot without a backup of its own, or empty.
    backup: Bytes,
}

/// Returns the state of a replica if it runs one particular binary.
pub(super) type Probe = fn(&dyn Any) -> Option<(Status, View<'_>)>;

impl<T: ActorTypes, const VERSION: u32> Group<T, VERSION> {
    pub(super) fn new(actors: Actors<T, VERSION>) -> Self {
        Self { actors, status: Status::default(), last: Executed::default(), backup: Bytes::new() }
    }

    pub(super) fn probe(machine: &dyn Any) -> Option<(Status, View<'_>)> {
        machine.downcast_ref::<Self>().map(|group| (group.status, View::of(&group.actors)))
    }

    /// Starts an operation or tick, and returns the context that the actors see.
    fn begin(&mut self, commit: &Commit) -> Commit {
        let (status, mut shifted) = (&mut self.status, *commit);
        shifted.op.0 += status.op_offset;
        shifted.timestamp += status.time_offset;
        (status.op, status.now, status.version) = (commit.op.0, shifted.timestamp, commit.version);
        self.last = Executed::default();
        shifted
    }

    /// Returns a hash of the part of the reply that replicas compare.
    fn execute(&mut self, commit: &Commit, input: &Input) -> Result<u32, u32> {
        let operation = input.operation().unwrap_or_else(|failure| {
            panic!("the binary of version {VERSION} cannot decode the message: {failure}")
        });
        let handle = || self.actors.handle_commit(commit, operation);
        let (reply, handlings) = inject::observed(commit.seed, self.status.panics_per_mille, handle);
        let mut bytes = Vec::new();
        reply.encode(&mut bytes);
        let hash = vsr_core::checksum(ActorReply::<T, VERSION>::compared_part(&bytes)) as u32;
        let result = inject::result_of(reply);
        let compared = result.as_ref().map(|_| hash).map_err(|_| hash);
        self.status.has_discarded_letters |= matches!(input, Input::DiscardDeadLetters(_));
        (self.last.result, self.last.handlings) = (Some(result), handlings);
        compared
    }

    fn disturb(&mut self, action: &Action) -> io::Result<()> {
        let status = &mut self.status;
        match *action {
            Action::Actors(_) => {}
            Action::SetPanics(per_mille) => status.panics_per_mille = per_mille,
            Action::SkipTo(time) => status.time_offset += time.saturating_sub(status.now),
            Action::Settle => (status.generation, status.panics_per_mille) = (status.generation + 1, 0),
            Action::Stop => status.is_stopped = true,
            Action::Backup => {
                let mut bytes = Vec::new();
                self.backup = Bytes::new();
                self.snapshot().write(&mut bytes)?;
                self.backup = bytes.into();
            }
            Action::Restore => {
                let (current, backup) = (*status, self.backup.clone());
                self.restore(&mut &backup[..])?;
                // Two restores of one backup use the same op numbers again.
                let op_offset = self.status.op + self.status.op_offset + RESTORE_JUMP - current.op;
                let (generation, has_discarded_letters) =
                    (current.generation + 1, self.status.has_discarded_letters);
                self.status = Status { op_offset, generation, has_discarded_letters, ..current };
                self.backup = backup;
            }
        }
        Ok(())
    }
}

impl<T: ActorTypes, const VERSION: u32> StateMachine for Group<T, VERSION> {
    type Operation = Operation;
    type Reply = Result<u32, u32>;

    const VERSION: u32 = VERSION;

    fn handle_commit(&mut self, commit: &Commit, Operation(submitted): Operation) -> Self::Reply {
        let commit = self.begin(commit);
        self.last.is_ignored = submitted.ticket.is_some_and(|it| it.generation != self.status.generation);
        let reply = match &submitted.action {
            _ if self.last.is_ignored => Err(0),
            Action::Actors(input) => self.execute(&commit, input),
            action => Ok(self.disturb(action).map_or_else(|error| panic!("{error}"), |()| 0)),
        };
        self.last.submitted = Some(submitted);
        reply
    }

    fn introduced_in(operation: &Operation) -> u32 {
        operation.0.introduced_in
    }

    fn next_tick(&self) -> Option<u64> {
        let due = self.actors.next_tick().filter(|_| !self.status.is_stopped)?;
        Some(due.saturating_sub(self.status.time_offset))
    }

    fn handle_tick(&mut self, commit: &Commit) {
        let commit = self.begin(commit);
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
