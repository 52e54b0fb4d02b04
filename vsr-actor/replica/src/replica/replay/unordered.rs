//! A digest of replies that ignores the order of the bytes within each.
//!
//! A `HashMap` is encoded in another order in every process, so the protocol's digest of such replies differs in each
//! replay. Snapshots do not contain this digest, so it starts again at each one.

use crate::{Payload, StateMachine, util::random::mix};
use serde::{Deserialize, Serialize};
use std::sync::LazyLock;
use vsr_core::OpNumber;

/// The note has room for this many digests.
pub(super) const DIGESTS_MAX: usize = 3;

static BYTE_HASHES: LazyLock<[u64; 256]> =
    LazyLock::new(|| std::array::from_fn(|byte| mix(byte as u64 + 1)));

/// What decides the order of the parts of a reply.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum ReplyOrder {
    /// Its type.
    Fixed,
    /// The state machine, which may have filled a list or a text from a `HashMap`.
    Chosen,
    /// Chance, because it contains a `HashMap` or a `HashSet`.
    Random,
}

impl ReplyOrder {
    pub(crate) fn of<M: StateMachine>() -> Self {
        match M::Reply::operation_type().map(|reply| reply.layout()) {
            // Replicas compare only a summary of an actor's reply, which has no order.
            _ if M::RESULT_HOOKS.is_some() => Self::Fixed,
            Some(layout) if layout.has_hash_table => Self::Random,
            Some(layout) if !layout.may_have_collection() => Self::Fixed,
            _ => Self::Chosen,
        }
    }
}

pub(crate) fn unordered_checksum(bytes: &[u8]) -> u64 {
    let hashes = &*BYTE_HASHES;
    bytes.iter().map(|byte| hashes[usize::from(*byte)]).fold(0, u64::wrapping_add)
}

/// The digest of the replies behind one snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SinceSnapshot {
    /// The low bits of the snapshot's op-number.
    pub(super) snapshot: u32,
    pub(super) digest: u32,
}

/// Has a digest for each snapshot from which the next start may replay the log.
pub(crate) struct UnorderedReplies {
    sum: u64,
    /// The sum at each of these snapshots, the oldest first.
    snapshots: Vec<(OpNumber, u64)>,
}

impl UnorderedReplies {
    pub(crate) fn after(snapshot: OpNumber) -> Self {
        Self { sum: 0, snapshots: vec![(snapshot, 0)] }
    }

    /// Adds the replies of consecutive operations, which end at `ends` in `bytes`.
    pub(crate) fn add(&mut self, first: OpNumber, bytes: &[u8], ends: &[usize]) {
        let mut start = 0;
        for (&end, op) in ends.iter().zip(first.0..) {
            self.sum = self.sum.wrapping_add(mix(op ^ unordered_checksum(&bytes[start..end])));
            start = end;
        }
    }

    /// Starts a digest at a new snapshot. That of the `durable` one stays, because the new ones may fail.
    pub(crate) fn begin(&mut self, snapshot: OpNumber, durable: OpNumber) {
        if self.snapshots.len() == DIGESTS_MAX {
            let keeps_oldest = self.snapshots[0].0 == durable;
            self.snapshots.remove(usize::from(keeps_oldest));
        }
        self.snapshots.push((snapshot, self.sum));
    }

    pub(crate) fn digests(&self) -> [Option<SinceSnapshot>; DIGESTS_MAX] {
        std::array::from_fn(|index| {
            let (snapshot, sum_then) = self.snapshots.get(index)?;
            Some(SinceSnapshot {
                snapshot: snapshot.0 as u32,
                digest: self.sum.wrapping_sub(*sum_then) as u32,
            })
        })
    }

    /// Returns whether an earlier run had the same replies, or `None` if it has noted no digest to compare with.
    pub(super) fn agree(&self, noted: &[Option<SinceSnapshot>]) -> Option<bool> {
        self.digests().iter().flatten().find_map(|own| {
            let earlier =
                noted.iter().flatten().find(|earlier| earlier.snapshot == own.snapshot)?;
            Some(earlier == own)
        })
    }
}
