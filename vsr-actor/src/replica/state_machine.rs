//! Calls the user's state machine, and turns its panics and decoding failures into errors (P15).

use crate::{
    Commit, Frozen, PayloadError, ReplicaError, StateMachine, StorageError,
    codec::StoredType,
    encoding::{self, results},
    replica::{
        replay::mark::Digests,
        reply_digest::Replies,
        state_reader::StateReader,
        types::{Description, TypeCheck},
    },
    util::panics::{called, caught},
};
use bytes::Bytes;
use std::{collections::VecDeque, ops::Range};
use vsr_core::{Entry, OpNumber, Origin, ReplicaId, Run};

pub(crate) struct Machine<M: StateMachine> {
    /// `None` while the state machine is [lent](Self::lend).
    machine: Option<M>,
    applied: Applied<M::Reply>,
    /// The next operations of the range that is being applied, decoded for [`StateMachine::prefetch`]. Empty
    /// when that range is done.
    ahead: VecDeque<M::Operation>,
    /// The tick time that was last passed to the protocol.
    next_tick: Option<u64>,
    /// The active version for the next operation.
    pub(crate) version: u32,
    /// Whether the next operations are results.
    pub(crate) has_results: bool,
    /// The end of the log at the start, until the results up to there were applied and checked.
    pub(crate) replayed_through: Option<OpNumber>,
    /// Whether a result was ignored, because the primary has computed it from another state.
    pub(crate) has_ignored_result: bool,
    /// Whether ticks are withheld.
    pub(crate) holds_ticks: bool,
    types: TypeCheck,
    /// The last operation that has passed the type check. `None` once operations need no check any more.
    checked_through: Option<OpNumber>,
    /// Whether applied operations have added to the description of the types.
    pub(crate) types_have_grown: bool,
    /// Only with named encoding.
    pub(crate) reply_digest: Option<Replies>,
}

/// A run of operations ends once its replies take this many bytes, because a reply may be much larger than
/// its request.
const REPLY_BYTES_MAX: usize = 64 << 10;

const LENT: &str = "a machine that is lent is not asked";

/// The replies to a run of operations, both as values and encoded back to back.
pub(crate) struct Applied<R> {
    /// `None` for a tick.
    pub(crate) replies: Vec<Option<R>>,
    pub(crate) bytes: Vec<u8>,
    /// The end offset of each reply in `bytes`.
    pub(crate) ends: Vec<usize>,
}

impl<R> Applied<R> {
    fn clear(&mut self) {
        self.replies.clear();
        self.bytes.clear();
        if self.bytes.capacity() > 2 * REPLY_BYTES_MAX {
            self.bytes = Vec::new();
        }
        self.ends.clear();
    }

    #[inline]
    fn push(&mut self, reply: Option<R>) {
        self.replies.push(reply);
        self.ends.push(self.bytes.len());
    }
}

impl<M: StateMachine> Machine<M> {
    pub(crate) fn new(machine: M) -> Self {
        let applied = Applied { replies: Vec::new(), bytes: Vec::new(), ends: Vec::new() };
        Self {
            machine: Some(machine),
            applied,
            ahead: VecDeque::new(),
            next_tick: None,
            version: 0,
            has_results: false,
            replayed_through: None,
            has_ignored_result: false,
            holds_ticks: false,
            types: TypeCheck::new::<M>(),
            checked_through: Some(OpNumber(0)),
            types_have_grown: false,
            reply_digest: M::NAMED_SINCE.map(|_| Replies::new::<M>()),
        }
    }

    pub(crate) fn types(&self) -> &TypeCheck {
        &self.types
    }

    /// Compares the types with those of another replica.
    pub(crate) fn check_peer(
        &mut self,
        peer: ReplicaId,
        theirs: Description,
        adopts: bool,
    ) -> Result<(), StorageError> {
        self.types.check_peer(peer, theirs, adopts)?;
        self.checked_through = Some(OpNumber(0));
        Ok(())
    }

    fn check_operations(&mut self, entry: &Entry, range: Range<usize>) -> Result<(), StorageError> {
        let last = entry.op(range.end - 1);
        // A range with large replies is applied in several calls.
        if self.checked_through < Some(last) {
            self.types_have_grown |= self.types.check_operations(entry, range)?;
            self.checked_through = self.types.watches_operations().then_some(last);
        }
        Ok(())
    }

    /// Takes the state machine out. Nothing may apply operations or use the state until it is given back.
    pub(crate) fn lend(&mut self) -> M {
        self.machine.take().expect(LENT)
    }

    pub(crate) fn is_lent(&self) -> bool {
        self.machine.is_none()
    }

    pub(crate) fn give_back(&mut self, machine: M) {
        self.machine = Some(machine);
    }

    /// Applies at least the first operation of `range`. The replies are in [`applied`](Self::applied),
    /// including those before an operation that failed. The next call must be for the rest of `range`, if
    /// there is any.
    ///
    /// # Errors
    /// Returns [`ReplicaError::Poisoned`]. The state may then be partly changed, and must not be used.
    pub(crate) fn apply(&mut self, entry: &Entry, range: Range<usize>) -> Result<(), ReplicaError> {
        self.applied.clear();
        if self.checked_through.is_some() {
            self.check_operations(entry, range.clone())?;
        }
        let Self { machine: Some(machine), applied, ahead, version, .. } = self else { panic!("{LENT}") };
        let Range { start, end } = range;
        let done = caught(|| {
            for index in range {
                if let Some(hooks) = M::RESULT_HOOKS.filter(|_| self.has_results) {
                    let (commit, run) = (Commit::of(entry, index).in_version(*version), entry.run());
                    if (index - start) % results::PREFETCH_RESULTS == 0 && end - index > 1 {
                        (hooks.prefetch)(machine, &mut (index..end).map(|it| &run.body()[run.part(it)]));
                    }
                    let is_replay = self.replayed_through.is_some();
                    let outcome = (hooks.apply)(machine, &commit, &run.body()[run.part(index)], is_replay)?;
                    self.has_ignored_result |= matches!(outcome, results::Applied::Ignored(_));
                    push_result::<M>(outcome, &commit, applied);
                    if applied.bytes.len() >= REPLY_BYTES_MAX {
                        break;
                    }
                    continue;
                }
                let decoded = if const { M::PREFETCH > 1 } {
                    next_ahead(machine, entry, index..end, ahead)
                } else {
                    None
                };
                apply_one(machine, entry, index, decoded, *version, applied)?;
                if applied.bytes.len() >= REPLY_BYTES_MAX {
                    break;
                }
            }
            Ok(())
        });
        if const { M::NAMED_SINCE.is_some() }
            && let Some(digest) = &mut self.reply_digest
        {
            digest.add::<M::Reply>(&self.applied.bytes, &self.applied.ends);
        }
        done.and_then(|done| done).map_err(|reason| {
            let op = entry.op(start + self.applied.replies.len());
            ReplicaError::Poisoned { op, reason }
        })
    }

    /// Sets the active version. A state machine with results also needs it for reads.
    pub(crate) fn enter_version(&mut self, version: u32) {
        self.version = version;
        if let (Some(hooks), Some(machine)) = (M::RESULT_HOOKS, &mut self.machine) {
            (hooks.enter_version)(machine, version);
        }
    }

    /// Once the log of the start is applied, checks that this binary can decode what its results have
    /// written.
    pub(crate) fn check_replayed(&mut self, applied: OpNumber) -> Result<(), ReplicaError> {
        let Some(hooks) = M::RESULT_HOOKS else { return Ok(()) };
        if self.is_lent() || self.replayed_through.take_if(|end| applied >= *end).is_none() {
            return Ok(());
        }
        called("restore", || (hooks.check_replayed)(self.state_mut()))?
            .map_err(|reason| ReplicaError::Callback { callback: "restore", reason })
    }

    /// Returns the replies of the last call to `apply`.
    pub(crate) fn applied(&mut self) -> &mut Applied<M::Reply> {
        &mut self.applied
    }

    /// Returns the state, for reads.
    pub(crate) fn state(&self) -> &M {
        self.machine.as_ref().expect(LENT)
    }

    /// Returns the state, for the user's callbacks.
    pub(crate) fn state_mut(&mut self) -> &mut M {
        self.machine.as_mut().expect(LENT)
    }

    /// The time at which the machine wants a tick, if that changed since the last call.
    pub(crate) fn next_tick_changed(&mut self) -> Result<Option<Option<u64>>, ReplicaError> {
        let Some(machine) = &self.machine else { return Ok(None) };
        let next = called("next_tick", || machine.next_tick())?.filter(|_| !self.holds_ticks);
        let changed = next != self.next_tick;
        self.next_tick = next;
        Ok(changed.then_some(next))
    }

    /// Whether freezing encodes the whole state with serde.
    pub(crate) fn is_slow_to_freeze() -> bool {
        M::CLONE_FOR_SNAPSHOT.is_none() && M::state_type().is_some()
    }

    pub(crate) fn check_names(&self, frozen: &Frozen) {
        if frozen.stored_type.is_some() && encoding::has_names::<M>(self.version) {
            self.types.warn(format!(
                "{} sets `NAMED_SINCE`, but writes its snapshots without names, so its state type cannot change. Implement `Snapshot` with `delegate_snapshot!`",
                std::any::type_name::<M>()
            ));
        }
    }

    pub(crate) fn digest(&self) -> Result<Option<u128>, ReplicaError> {
        called("digest", || self.state().digest())
    }

    /// Returns what a replay of the log must arrive at, given the protocol's digest of the replies.
    pub(crate) fn digests(&self, replies: u64) -> Result<Digests, ReplicaError> {
        Ok(Digests {
            schema: self.reply_digest.as_ref().map_or(0, |it| it.schema),
            replies,
            state: self.digest()?,
        })
    }
}

pub(crate) fn freeze(machine: &impl StateMachine, version: u32) -> Result<Frozen, ReplicaError> {
    called("snapshot", || encoding::freeze(machine, version))
}

/// Restores the state machine from a serialized state.
pub(crate) fn restore(
    machine: &mut impl StateMachine,
    types: &TypeCheck,
    mut reader: StateReader<'_>,
) -> Result<(), ReplicaError> {
    types.check_state(reader.state)?;
    let (restored, read) =
        StoredType::restored_in(|| called("restore", || encoding::restore(machine, &mut reader)));
    let (restored, consumed) = (restored?, reader.consumed());
    if let Some(reason) = reader.failed {
        let what = format!("cannot read the state of a snapshot: {reason}");
        return Err(StorageError::new(what).for_a_person().into());
    }
    restored.map_err(|error| ReplicaError::Callback { callback: "restore", reason: error.to_string() })?;
    // A `restore` that reads more than one serde value is a custom encoding.
    let read = read.filter(|(_, bytes)| *bytes == consumed);
    Ok(read.map_or(Ok(()), |(read, _)| types.check_restored(reader.state, read))?)
}

fn push_result<M: StateMachine>(
    outcome: results::Applied<M::Reply>,
    commit: &Commit,
    all: &mut Applied<M::Reply>,
) {
    let reply = match outcome {
        results::Applied::Result(reply) | results::Applied::Ignored(reply) => commit.request.map(|_| reply),
        results::Applied::Part => None,
    };
    reply.iter().for_each(|reply| encoding::write_reply::<M>(reply, commit.version, &mut all.bytes));
    all.push(reply);
}

/// Returns the first operation of `range` if it was decoded ahead.
#[inline]
fn next_ahead<M: StateMachine>(
    machine: &M,
    entry: &Entry,
    range: Range<usize>,
    ahead: &mut VecDeque<M::Operation>,
) -> Option<M::Operation> {
    if ahead.is_empty() && range.len() > 1 {
        // Resets the ring buffer to its start, so that `make_contiguous` moves nothing.
        ahead.clear();
        // An undecodable operation fails later, after the preceding ones are applied.
        drop(caught(|| read_ahead::<M>(entry.run(), range, ahead)));
        if ahead.len() > 1 {
            // A panic is ignored: `prefetch` changes nothing, and other replicas prefetch other operations.
            drop(caught(|| machine.prefetch(ahead.make_contiguous())));
        }
    }
    ahead.pop_front()
}

/// Decodes the first operations of `range`, up to one that is not a request or cannot be decoded.
#[inline]
fn read_ahead<M: StateMachine>(run: &Run, range: Range<usize>, ahead: &mut VecDeque<M::Operation>) {
    let is_request = |index: &usize| matches!(run.origin(*index), Origin::Request { .. });
    for index in range.take(M::PREFETCH).take_while(is_request) {
        let Ok(operation) = read::<M>(run.body(), run.part(index)) else { return };
        ahead.push_back(operation);
    }
}

/// Do not inline this or follow it with `?`. The compiler would split a large operation along the fields of
/// the error that shares its memory, which stalls the CPU.
#[inline(never)]
fn read<M: StateMachine>(body: &Bytes, part: Range<usize>) -> Result<M::Operation, PayloadError> {
    encoding::read_operation::<M>(body, part)
}

#[inline]
fn apply_one<M: StateMachine>(
    machine: &mut M,
    entry: &Entry,
    index: usize,
    decoded: Option<M::Operation>,
    version: u32,
    applied: &mut Applied<M::Reply>,
) -> Result<(), String> {
    let commit = Commit::of(entry, index).in_version(version);
    if commit.request.is_none() {
        machine.handle_tick(&commit);
        applied.push(None);
        return Ok(());
    }
    let run = entry.run();
    let reply = match decoded {
        Some(operation) => machine.handle_commit(&commit, operation),
        None => match read::<M>(run.body(), run.part(index)) {
            Ok(operation) => machine.handle_commit(&commit, operation),
            Err(ref error) => return Err(error.to_string()),
        },
    };
    encoding::write_reply::<M>(&reply, version, &mut applied.bytes);
    applied.push(Some(reply));
    Ok(())
}
