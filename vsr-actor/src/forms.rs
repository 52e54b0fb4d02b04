//! In which form the values of a state machine are written: with the names of fields and variants, where it wants that and its group is in a version that
//! has it. Reading knows both. For the runtime, and for whoever drives state machines without it.
//!
//! ```
//! use vsr_actor::{doc_example::Counter, forms, prelude::*};
//!
//! let (mut bytes, version) = (Vec::new(), 0);
//! forms::write_operation::<Counter>(&5, version, &mut bytes)?;
//! let body = bytes::Bytes::from(bytes);
//! assert_eq!(forms::read_operation::<Counter>(&body, 0..body.len())?, 5);
//!
//! let mut reply = Vec::new();
//! forms::write_reply::<Counter>(&7, version, &mut reply);
//! assert_eq!(forms::read_reply::<Counter>(reply.into())?, 7);
//!
//! let (mut state, mut other) = (Vec::new(), Counter::default());
//! forms::freeze(&Counter { total: 7 }, version).write(&mut state)?;
//! forms::restore(&mut other, &mut state.as_slice())?;
//! assert_eq!(other.total, 7);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The constant conditions keep the compiler from code that a state machine does not need.

pub use crate::codec::StoredType;
use crate::{Frozen, Payload, PayloadError, Snapshot, StateMachine};
use bytes::Bytes;
use std::{io, ops::Range};

/// Whether values are written with names in a group in which `version` is in force.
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

/// Appends a reply: nothing, if it cannot be written.
#[inline]
pub fn write_reply<M: StateMachine>(reply: &M::Reply, version: u32, into: &mut Vec<u8>) {
    if const { M::NAMED_SINCE.is_some() } && has_names::<M>(version) {
        // What cannot be written leaves nothing.
        let _ = reply.encode_named(into);
    } else {
        reply.encode(into);
    }
}

/// Reads a reply that was kept.
pub fn read_reply<M: StateMachine>(from: Bytes) -> Result<M::Reply, PayloadError> {
    if const { M::NAMED_SINCE.is_some() } {
        let all = 0..from.len();
        M::Reply::decode_named(&from, all)
    } else {
        M::Reply::decode_checked(from)
    }
}

/// A view of the state as it is now.
pub fn freeze<M: StateMachine>(machine: &M, version: u32) -> Frozen {
    if const { M::NAMED_SINCE.is_some() } && has_names::<M>(version) {
        machine.snapshot_named()
    } else {
        machine.snapshot()
    }
}

/// Takes over a state, in whichever form it was written.
///
/// # Errors
/// When the bytes are not such a state.
pub fn restore<M: StateMachine>(machine: &mut M, from: &mut dyn io::Read) -> io::Result<()> {
    if const { M::NAMED_SINCE.is_some() } { machine.restore_named(from) } else { machine.restore(from) }
}

/// Returns the serde type of a field, for `delegate_snapshot!`.
pub fn state_type_of<A, S: Snapshot>(_field: fn(&A) -> &S) -> Option<StoredType> {
    S::state_type()
}

/// Returns why a field could not be restored, for `delegate_snapshot!`.
pub fn unfit_state_of<const HAS_NAMES: bool, A, S: Snapshot>(_field: fn(&A) -> &S) -> Option<String> {
    S::unfit_state::<HAS_NAMES>()
}
