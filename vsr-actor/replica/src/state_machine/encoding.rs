//! Selects the encoding of a state machine's values. They are written with field and variant names once the
//! group's version reaches `NAMED_SINCE`, and both encodings are read. Used by the runtime and the simulator.
//!
//! The `const` conditions avoid generating code for an encoding that a state machine never uses.

pub use super::{on_disk, results};
pub use crate::codec::StoredType;
use crate::{Frozen, Payload, PayloadError, Snapshot, StateMachine};
use bytes::Bytes;
use std::{io, ops::Range};

/// Returns whether values are written with names while `version` is active.
#[inline]
pub(crate) fn has_names<M: StateMachine>(version: u32) -> bool {
    M::NAMED_SINCE.is_some_and(|since| version >= since)
}

/// Appends an operation, as a client does.
#[inline]
pub fn write_operation<M: StateMachine>(
    operation: &M::Operation,
    version: u32,
    into: &mut Vec<u8>,
) -> Result<(), PayloadError> {
    if const { M::NAMED_SINCE.is_some() } && has_names::<M>(version) {
        operation.encode_named(into)
    } else {
        operation.encode_checked(into)
    }
}

/// Reads an operation, as a replica does.
#[inline]
pub fn read_operation<M: StateMachine>(
    body: &Bytes,
    part: Range<usize>,
) -> Result<M::Operation, PayloadError> {
    if const { M::NAMED_SINCE.is_some() } {
        M::Operation::decode_named(body, part)
    } else {
        M::Operation::decode_part(body, part)
    }
}

/// Appends a reply, or nothing if it cannot be encoded.
#[inline]
pub fn write_reply<M: StateMachine>(reply: &M::Reply, version: u32, into: &mut Vec<u8>) {
    if const { M::NAMED_SINCE.is_some() } && has_names::<M>(version) {
        // The operation was executed, so the error only shows when the empty reply is read.
        let _ = reply.encode_named(into);
    } else {
        reply.encode(into);
    }
}

/// Reads a stored reply.
pub fn read_reply<M: StateMachine>(from: Bytes) -> Result<M::Reply, PayloadError> {
    if const { M::NAMED_SINCE.is_some() } {
        let all = 0..from.len();
        M::Reply::decode_named(&from, all)
    } else {
        M::Reply::decode_checked(from)
    }
}

/// Captures the current state for a snapshot.
pub fn freeze<M: StateMachine>(machine: &M, version: u32) -> Frozen {
    let Some(clone) = M::CLONE_FOR_SNAPSHOT else { return freeze_in_place(machine, version) };
    let clone = clone(machine);
    let mut frozen = Frozen::new(move |to| {
        let encoded = freeze_in_place(&clone, version);
        // While the clone lives, changes to the original must copy what they share.
        drop(clone);
        encoded.write(to)
    });
    frozen.stored_type = M::state_type().filter(|_| !has_names::<M>(version));
    frozen
}

fn freeze_in_place<M: StateMachine>(machine: &M, version: u32) -> Frozen {
    if const { M::NAMED_SINCE.is_some() } && has_names::<M>(version) {
        machine.snapshot_named()
    } else {
        machine.snapshot()
    }
}

/// Restores a state that was written with or without names.
///
/// # Errors
/// The bytes are not a state of this type.
pub fn restore<M: StateMachine>(machine: &mut M, from: &mut dyn io::Read) -> io::Result<()> {
    if const { M::NAMED_SINCE.is_some() } {
        machine.restore_named(from)
    } else {
        machine.restore(from)
    }
}

/// Returns the serde type of a field, for `delegate_snapshot!`.
pub fn state_type_of<A, S: Snapshot>(_field: fn(&A) -> &S) -> Option<StoredType> {
    S::state_type()
}

/// Returns why a field could not be restored, for `delegate_snapshot!`.
pub fn unfit_state_of<const HAS_NAMES: bool, A, S: Snapshot>(
    _field: fn(&A) -> &S,
) -> Option<String> {
    S::unfit_state::<HAS_NAMES>()
}
