//! The user's state machine, and what happens when it fails (P15).

use crate::{
    Commit, Frozen, PayloadError, ReplicaError, StateMachine, StorageError,
    codec::StoredType,
    encoding,
    replica::{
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
    /// Nothing while it is [lent](Self::lend).
    machine: Option<M>,
    applied: Applied<M::Reply>,
    /// The next operations of the range that is being applied, decoded for [`StateMachine::prefetch`]. Empty when that range is done.
    ahead: VecDeque<M::Operation>,
    /// What the protocol was told last.
    next_tick: Option<u64>,
    /// The version that is in force for what is applied next.
    pub(crate) version: u32,
    types: TypeCheck,
    /// The last operation that has passed the type check. `None` once operations need no check any more.
    checked_through: Option<OpNumber>,
    /// Whether applied operations have added to the description of the types.
    pub(crate) types_have_grown: bool,
    /// Only with named encoding.
    pub(crate) reply_digest: Option<Replies>,
}

/// Operations are applied in a row until so many bytes of replies are in memory, and no more: a reply may be much larger than what asks
/// for it.
const REPLY_BYTES_MAX: usize = 64 << 10;

const LENT: &str = "a machine that is lent is not asked";

/// Replies to operations that were applied in a row: as values, and encoded one after the other.
pub(crate) struct Applied<R> {
    /// A tick has none.
    pub(crate) replies: Vec<Option<R>>,
    pub(crate) bytes: Vec<u8>,
    /// Where the bytes of each end.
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

    /// Gives the state machine away, to somebody who gives it back before anything else here is called.
    pub(crate) fn lend(&mut self) -> M {
        self.machine.take().expect(LENT)
    }

    pub(crate) fn give_back(&mut self, machine: M) {
        self.machine = Some(machine);
    }

    /// Applies operations of `entry`: the first ones of `range`, at least one. Their replies are in [`applied`](Self::applied), also those
    /// before one that failed. The next call must be for the rest of `range`, if there is one.
    ///
    /// # Errors
    /// [`ReplicaError::Poisoned`]. The state may be half-changed: it must not be used any more.
    pub(crate) fn apply(&mut self, entry: &Entry, range: Range<usize>) -> Result<(), ReplicaError> {
        self.applied.clear();
        if self.checked_through.is_some() {
            self.check_operations(entry, range.clone())?;
        }
        let Self { machine: Some(machine), applied, ahead, version, .. } = self else { panic!("{LENT}") };
        let Range { start, end } = range;
        let done = caught(|| {
            for index in range {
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
            digest.add(&self.applied.bytes, &self.applied.ends);
        }
        done.and_then(|done| done).map_err(|reason| {
            let op = entry.op(start + self.applied.replies.len());
            ReplicaError::Poisoned { op, reason }
        })
    }

    /// What the operations that were applied last came to.
    pub(crate) fn applied(&mut self) -> &mut Applied<M::Reply> {
        &mut self.applied
    }

    /// The state, to be looked at.
    pub(crate) fn state(&self) -> &M {
        self.machine.as_ref().expect(LENT)
    }

    /// The state, for the user's own callbacks.
    pub(crate) fn state_mut(&mut self) -> &mut M {
        self.machine.as_mut().expect(LENT)
    }

    /// The time at which the machine wants a tick, if that changed since the last call.
    pub(crate) fn next_tick_changed(&mut self) -> Result<Option<Option<u64>>, ReplicaError> {
        let next = called("next_tick", || self.state().next_tick())?;
        let changed = next != self.next_tick;
        self.next_tick = next;
        Ok(changed.then_some(next))
    }

    pub(crate) fn freeze(&self) -> Result<Frozen, ReplicaError> {
        let frozen = called("snapshot", || encoding::freeze(self.state(), self.version))?;
        if frozen.stored_type.is_some() && encoding::has_names::<M>(self.version) {
            self.types.warn(format!(
                "{} sets `NAMED_SINCE`, but writes its snapshots without names, so its state type cannot change. Implement `Snapshot` with `delegate_snapshot!`",
                std::any::type_name::<M>()
            ));
        }
        Ok(frozen)
    }

    pub(crate) fn digest(&self) -> Result<Option<u128>, ReplicaError> {
        called("digest", || self.state().digest())
    }
}

/// The state machine takes over a state that was written out.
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

/// The first operation of `range`, unless it is left to be decoded in its turn.
#[inline]
fn next_ahead<M: StateMachine>(
    machine: &M,
    entry: &Entry,
    range: Range<usize>,
    ahead: &mut VecDeque<M::Operation>,
) -> Option<M::Operation> {
    if ahead.is_empty() && range.len() > 1 {
        // Begins at the front of its memory again, so that nothing is moved below.
        ahead.clear();
        // One that cannot be read fails in its turn, when those before it are applied.
        drop(caught(|| read_ahead::<M>(entry.run(), range, ahead)));
        if ahead.len() > 1 {
            // It has changed nothing, and other replicas are shown other operations.
            drop(caught(|| machine.prefetch(ahead.make_contiguous())));
        }
    }
    ahead.pop_front()
}

/// Reads the first operations of `range`, as far as they are requests and can be read.
#[inline]
fn read_ahead<M: StateMachine>(run: &Run, range: Range<usize>, ahead: &mut VecDeque<M::Operation>) {
    let is_request = |index: &usize| matches!(run.origin(*index), Origin::Request { .. });
    for index in range.take(M::PREFETCH).take_while(is_request) {
        let Ok(operation) = read::<M>(run.body(), run.part(index)) else { return };
        ahead.push_back(operation);
    }
}

/// Neither inlined nor to be followed by `?`: the compiler would cut a large operation into the fields of the error that shares its place, and the processor
/// waits long for such pieces.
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
