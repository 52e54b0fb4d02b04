//! Calls the user's state machine, and turns its panics and decoding failures into errors (P15).

mod erased;
mod reply_digest;
mod state_reader;

pub(crate) use erased::{AnyMachine, Erased, MachineType};
pub(crate) use state_reader::StateReader;

use super::{
    replay::{mark::Digests, unordered::UnorderedReplies},
    types::TypeCheck,
};
use crate::{
    Frozen, ReplicaError, StateMachine, StorageError,
    codec::{Description, StoredType},
    encoding::{on_disk::OnDisk, results::Guarded},
    error::called,
    util::panics::caught,
};
use erased::{Applied, Mode};
use reply_digest::Replies;
use std::{any::Any, ops::Range};
use vsr_core::{Entry, OpNumber, ReplicaId};

pub(crate) struct Machine {
    /// `None` while the state machine is [lent](Self::lend).
    machine: Option<Box<dyn AnyMachine>>,
    pub(crate) of_type: MachineType,
    /// The replies of the last call to [`apply`](Self::apply).
    pub(crate) applied: Applied,
    /// The tick time that was last passed to the protocol.
    next_tick: Option<u64>,
    /// The active version for the next operation.
    pub(crate) version: u32,
    /// Whether the next operations are results.
    pub(crate) has_results: bool,
    /// Whether ticks are withheld.
    pub(crate) holds_ticks: bool,
    types: TypeCheck,
    /// The last operation that has passed the type check. `None` once operations need no check any more.
    checked_through: Option<OpNumber>,
    /// Whether applied operations have added to the description of the types.
    pub(crate) types_have_grown: bool,
    pub(crate) reply_digest: Option<Replies>,
    /// Only if replays are checked, and a reply may contain a collection.
    pub(crate) unordered_replies: Option<UnorderedReplies>,
}

const LENT: &str = "a machine that is lent is not asked";

impl Machine {
    pub(crate) fn new<M: StateMachine>(machine: M) -> Self {
        Self {
            machine: Some(Box::new(Erased::new(machine))),
            of_type: MachineType::of::<M>(),
            applied: Applied::default(),
            next_tick: None,
            version: 0,
            has_results: false,
            holds_ticks: false,
            types: TypeCheck::new::<M>(),
            checked_through: Some(OpNumber(0)),
            types_have_grown: false,
            reply_digest: Replies::new::<M>(),
            unordered_replies: None,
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
    pub(crate) fn lend(&mut self) -> Box<dyn AnyMachine> {
        self.machine.take().expect(LENT)
    }

    pub(crate) fn is_lent(&self) -> bool {
        self.machine.is_none()
    }

    pub(crate) fn give_back(&mut self, machine: Box<dyn AnyMachine>) {
        self.machine = Some(machine);
    }

    /// Applies at least the first operation of `range`. The replies are in `applied` and [`replies`](Self::replies),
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

        let Self { machine: Some(machine), applied, .. } = self else { panic!("{LENT}") };
        let start = range.start;
        let mode = Mode { version: self.version, has_results: self.has_results };
        let done = caught(|| machine.apply(entry, range, mode, applied));

        if let Some(digest) = &mut self.reply_digest {
            digest.add(&applied.bytes, &applied.ends, self.of_type.compared_reply_bytes);
        }
        if let Some(digest) = &mut self.unordered_replies {
            digest.add(entry.op(start), &applied.bytes, &applied.ends);
        }

        done.and_then(|done| done).map_err(|reason| ReplicaError::Poisoned {
            op: entry.op(start + applied.ends.len()),
            reason,
        })
    }

    /// Sets the active version. A state machine with results also needs it for reads.
    pub(crate) fn enter_version(&mut self, version: u32) {
        self.version = version;
        if let Some(machine) = &mut self.machine {
            machine.enter_version(version);
        }
    }

    /// Returns the state machine if it hosts actors, and is not lent.
    pub(crate) fn guarded(&mut self) -> Option<&mut dyn Guarded> {
        self.machine.as_mut()?.guarded()
    }

    /// See [`AnyMachine::replies`].
    pub(crate) fn replies(&mut self) -> &mut dyn Any {
        self.get_mut().replies()
    }

    pub(crate) fn drop_replies(&mut self) {
        self.get_mut().drop_replies();
    }

    pub(crate) fn get(&self) -> &dyn AnyMachine {
        self.machine.as_deref().expect(LENT)
    }

    pub(crate) fn get_mut(&mut self) -> &mut dyn AnyMachine {
        self.machine.as_deref_mut().expect(LENT)
    }

    /// Returns the state machine if it can keep its state on disk, and is not lent.
    pub(crate) fn on_disk(&mut self) -> Option<&mut dyn OnDisk> {
        self.machine.as_mut()?.on_disk()
    }

    /// Returns the time of the next tick, if that has changed since the last call.
    pub(crate) fn next_tick_changed(&mut self) -> Result<Option<Option<u64>>, ReplicaError> {
        let Some(machine) = &self.machine else { return Ok(None) };
        let next = called("next_tick", || machine.next_tick())?.filter(|_| !self.holds_ticks);
        let changed = next != self.next_tick;
        self.next_tick = next;
        Ok(changed.then_some(next))
    }

    /// Warns if a state machine that should write names has frozen its state without them.
    pub(crate) fn check_names(&self, frozen: &Frozen) {
        if frozen.stored_type.is_some()
            && self.of_type.named_since.is_some_and(|since| self.version >= since)
        {
            self.types.warn(format!(
                "{} sets `NAMED_SINCE`, but writes its snapshots without names, so its state type cannot change. Implement `Snapshot` with `delegate_snapshot!`",
                self.of_type.name
            ));
        }
    }

    pub(crate) fn digest(&self) -> Result<Option<u128>, ReplicaError> {
        called("digest", || self.get().digest())
    }

    /// Returns what a replay of the log must arrive at, given the protocol's digest of the replies.
    pub(crate) fn digests(&self, replies: u64) -> Result<Digests, ReplicaError> {
        Ok(Digests {
            schema: self.reply_digest.as_ref().map_or(0, |digest| digest.schema),
            replies,
            state: self.digest()?,
        })
    }
}

pub(crate) fn freeze(machine: &dyn AnyMachine, version: u32) -> Result<Frozen, ReplicaError> {
    called("snapshot", || machine.freeze(version))
}

/// Restores the state machine from a serialized state.
pub(crate) fn restore(
    machine: &mut dyn AnyMachine,
    types: &TypeCheck,
    mut reader: StateReader<'_>,
) -> Result<(), ReplicaError> {
    types.check_state(reader.state)?;

    let (restored, read) =
        StoredType::restored_in(|| called("restore", || machine.restore(&mut reader)));
    let restored = restored?;
    let consumed = reader.consumed();

    // If the storage has failed, the state machine is not to blame.
    if let Some(reason) = reader.failed {
        let what = format!("cannot read the state of a snapshot: {reason}");
        return Err(StorageError::new(what).into());
    }

    restored.map_err(|error| {
        match error.get_ref().and_then(|cause| cause.downcast_ref::<vsr_disk::EngineError>()) {
            Some(cause) if cause.may_pass() => {
                StorageError::caused_by("cannot load the actors", error).into()
            }
            _ => ReplicaError::Callback { callback: "restore", reason: error.to_string() },
        }
    })?;

    // A `restore` that reads more than one serde value is a custom encoding.
    let read = read.filter(|(_, bytes)| *bytes == consumed);
    Ok(read.map_or(Ok(()), |(read, _)| types.check_restored(reader.state, read))?)
}
