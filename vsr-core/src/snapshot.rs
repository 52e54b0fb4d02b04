//! Snapshots: the membership, the sessions, the state and the log hash at one op-number (rule E1). A snapshot
//! is a flat byte string, so it can be sent in chunks.

use crate::{
    codec,
    id::{Hash, OpNumber, StageId},
    log::Point,
    membership::Membership,
    session::Sessions,
    state::{State, slice},
    trailing::Trailing,
};
use alloc::sync::Arc;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

/// The replicated state after one operation. It consists of the *protocol part* (membership and sessions),
/// followed by the state that the state machine wrote.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Snapshot {
    header: SnapshotHeader,
    protocol: Bytes,
    state: State,
    /// What other replicas get, if `state` holds only changes.
    whole: Option<Arc<Snapshot>>,
}

/// Identifies a snapshot. Two snapshots with the same digest are identical, whichever replica wrote them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SnapshotHeader {
    /// The last operation in the snapshot, which is the end of an entry.
    pub op: OpNumber,
    /// The log hash at `op`.
    pub hash: Hash,
    /// The replicated time of that operation.
    pub timestamp: u64,
    /// The size of the protocol part, in bytes.
    pub protocol_bytes: u64,
    /// The size of the state, in bytes.
    pub state_bytes: u64,
    /// The digest of the other fields and of both parts.
    pub digest: u128,
}

/// The decoded protocol part of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Replicated {
    /// The membership at the snapshot's op-number.
    pub(crate) membership: Membership,
    /// The session table, replies included (rule H6).
    pub(crate) sessions: Sessions,
    /// The digest of all replies up to the snapshot's op-number (rule P14).
    pub(crate) replies: u64,
}

/// The protocol part of a snapshot, before it is encoded. It shares its data with the replica, so creating it
/// is cheap.
///
/// Encoding it can be slow, because it contains up to 256 MiB of replies. A host with threads takes it from
/// [`protocol_part`](crate::Replica::protocol_part), and combines it with the state in the background.
#[derive(Clone, Debug, Hash)]
pub struct ProtocolPart {
    at: Point,
    replicated: Replicated,
}

/// A chunk of a snapshot, sent in a state transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Piece {
    /// The snapshot that the chunk belongs to.
    pub header: SnapshotHeader,
    /// The offset of the chunk in the snapshot.
    pub offset: u64,
    /// The data, at least one byte.
    pub bytes: Trailing,
}

/// The part of a snapshot that a replica has already received.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Held {
    /// The snapshot's op-number.
    pub op: OpNumber,
    /// The snapshot's digest.
    pub digest: u128,
    /// The number of bytes received, counted from the start.
    pub offset: u64,
}

/// A chunk of an incoming state, which the host must store: see [`Effect::Stage`](crate::Effect::Stage).
#[derive(Clone, Debug)]
pub struct StagePart {
    /// The id to report in [`Input::Staged`](crate::Input::Staged).
    pub id: StageId,
    /// The snapshot that the chunk belongs to.
    pub header: SnapshotHeader,
    /// The offset of the chunk in the state. It is either the end of the previous chunk, or 0, which discards
    /// all earlier chunks.
    pub offset: u64,
    /// The data, at least one byte.
    pub bytes: Trailing,
}

impl StagePart {
    /// Returns whether this chunk completes the state.
    #[must_use]
    pub fn is_last(&self) -> bool {
        self.offset + self.bytes.len() == self.header.state_bytes
    }
}

impl SnapshotHeader {
    /// Returns the total size of the snapshot, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.protocol_bytes.saturating_add(self.state_bytes)
    }

    fn compute_digest(&self, protocol: &[u8], state: &State) -> u128 {
        let mut hasher = Xxh3::new();
        for number in [self.op.0, self.timestamp, protocol.len() as u64, state.len()] {
            hasher.update(&number.to_le_bytes());
        }
        hasher.update(&self.hash.0.to_le_bytes());
        hasher.update(&state.digest().to_le_bytes());
        hasher.update(protocol);
        hasher.digest128()
    }
}

impl Snapshot {
    pub(crate) fn new(at: Point, protocol: Bytes, state: State) -> Self {
        let mut header = SnapshotHeader {
            op: at.op,
            hash: at.hash,
            timestamp: at.timestamp,
            protocol_bytes: protocol.len() as u64,
            state_bytes: state.len(),
            digest: 0,
        };
        header.digest = header.compute_digest(&protocol, &state);
        Self { header, protocol, state, whole: None }
    }

    /// Assembles a snapshot from stored or received parts. Returns `None` if they do not match the header.
    /// The state is not read: only its length and digest are checked.
    #[must_use]
    pub fn assemble(header: SnapshotHeader, protocol: Bytes, state: State) -> Option<Self> {
        let sizes = (protocol.len() as u64, state.len());
        let whole = sizes == (header.protocol_bytes, header.state_bytes)
            && header.digest == header.compute_digest(&protocol, &state);
        whole.then_some(Self { header, protocol, state, whole: None })
    }

    /// Assembles a snapshot without the checks of rule D6.
    #[cfg(feature = "inject")]
    pub(crate) fn unchecked(header: SnapshotHeader, protocol: Bytes, state: State) -> Self {
        Self { header, protocol, state, whole: None }
    }

    /// Makes this snapshot a checkpoint, whose state holds only what has changed in the host's own database. The
    /// storage keeps that state, and other replicas get `whole`. This hashes the protocol part again.
    #[must_use]
    pub fn with_whole_state(self, whole: State) -> Self {
        Self {
            whole: Some(Arc::new(Self::new(self.point(), self.protocol.clone(), whole))),
            ..self
        }
    }

    /// Returns the snapshot that other replicas get: this one, unless it is a
    /// [checkpoint](Self::with_whole_state).
    #[must_use]
    pub fn whole(self: &Arc<Self>) -> &Arc<Self> {
        self.whole.as_ref().unwrap_or(self)
    }

    /// Returns the header.
    #[must_use]
    pub fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    /// Returns the op-number of the last operation in the snapshot.
    #[must_use]
    pub fn op(&self) -> OpNumber {
        self.header.op
    }

    /// Returns the log hash at that operation.
    #[must_use]
    pub fn hash(&self) -> Hash {
        self.header.hash
    }

    /// Returns the encoded protocol part.
    #[must_use]
    pub fn protocol(&self) -> &Bytes {
        &self.protocol
    }

    /// Returns the state that the state machine wrote.
    #[must_use]
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Returns the session table, or `None` if the protocol part cannot be decoded.
    #[must_use]
    pub fn sessions(&self) -> Option<Sessions> {
        self.replicated().map(|replicated| replicated.sessions)
    }

    /// Returns the membership at the snapshot's op-number, or `None` if the protocol part cannot be decoded.
    #[must_use]
    pub fn membership(&self) -> Option<Membership> {
        self.replicated().map(|replicated| replicated.membership)
    }

    pub(crate) fn point(&self) -> Point {
        let SnapshotHeader { op, hash, timestamp, .. } = self.header;
        Point { op, hash, timestamp }
    }

    /// Decodes and validates the protocol part. A matching checksum does not prove that the contents are
    /// valid.
    pub(crate) fn replicated(&self) -> Option<Replicated> {
        let replicated: Replicated = codec::decode_value(&self.protocol).ok()?;
        let limits = replicated.membership.limits;
        replicated.sessions.is_well_formed(limits, self.header.op).then_some(replicated)
    }

    /// Returns the chunk at `offset`, at most `bytes_max` bytes long. A chunk never spans both parts.
    pub(crate) fn piece(&self, offset: u64, bytes_max: usize) -> Piece {
        let bytes = match offset.checked_sub(self.header.protocol_bytes) {
            None => {
                self.state.blob().will_be_read();
                slice(&self.protocol, offset, bytes_max).into()
            }
            Some(start) => Trailing::of(&self.state, start, bytes_max),
        };
        Piece { header: self.header, offset, bytes }
    }
}

impl ProtocolPart {
    pub(crate) fn new(at: Point, replicated: Replicated) -> Self {
        Self { at, replicated }
    }

    /// Returns the op-number of the snapshot.
    #[must_use]
    pub fn op(&self) -> OpNumber {
        self.at.op
    }

    /// Combines this part with `state` into a snapshot. This encodes and hashes all kept replies, which can
    /// be slow.
    #[must_use]
    pub fn with(self, state: State) -> Snapshot {
        Snapshot::new(self.at, self.replicated.encode(), state)
    }
}

impl Replicated {
    pub(crate) fn encode(&self) -> Bytes {
        codec::encode_value(self)
    }
}

/// A completely received snapshot, with its decoded protocol part.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Arrived {
    pub(crate) snapshot: Arc<Snapshot>,
    pub(crate) replicated: Replicated,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{config::ReplicatedLimits, id::ClientId};
    use alloc::vec::Vec;

    fn snapshot() -> Snapshot {
        let limits = ReplicatedLimits::default();
        let mut sessions = Sessions::new(limits);
        sessions.register(ClientId(1), OpNumber(3));
        let membership = Membership { limits, ..Membership::default() };
        let at = Point { op: OpNumber(7), hash: Hash(8), timestamp: 9 };
        let protocol = Replicated { membership, sessions, replies: 5 }.encode();
        Snapshot::new(at, protocol, Bytes::from_static(b"the state").into())
    }

    /// Assembles a snapshot from all its bytes, which begin with the protocol part.
    fn assemble(header: SnapshotHeader, mut bytes: Bytes) -> Option<Snapshot> {
        let protocol = bytes.split_to(bytes.len().min(header.protocol_bytes as usize));
        Snapshot::assemble(header, protocol, bytes.into())
    }

    #[test]
    fn a_snapshot_is_reassembled_from_chunks_of_any_size() {
        let snapshot = snapshot();
        let whole = snapshot.header.bytes();
        for bytes_max in [1, 7, 1000] {
            let mut bytes = Vec::new();
            while (bytes.len() as u64) < whole {
                let piece = snapshot.piece(bytes.len() as u64, bytes_max);
                assert!(
                    piece.bytes.is_complete()
                        && (1..=bytes_max as u64).contains(&piece.bytes.len())
                );
                bytes.extend_from_slice(piece.bytes.here());
            }
            assert_eq!(assemble(snapshot.header, bytes.into()).as_ref(), Some(&snapshot));
        }
    }

    #[test]
    fn any_other_byte_or_header_is_noticed() {
        let snapshot = snapshot();
        let state = snapshot.state.read(0, usize::MAX).expect("it is in memory");
        let bytes: Vec<u8> = snapshot.protocol.iter().chain(&state).copied().collect();
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            assert_eq!(assemble(snapshot.header, damaged.into()), None, "byte {at}");
        }

        let assemble = |header| assemble(header, bytes.clone().into());
        assert_eq!(assemble(SnapshotHeader { op: OpNumber(6), ..snapshot.header }), None);
        assert_eq!(assemble(SnapshotHeader { hash: Hash(1), ..snapshot.header }), None);
        assert_eq!(assemble(SnapshotHeader { timestamp: 1, ..snapshot.header }), None);

        let SnapshotHeader { protocol_bytes, state_bytes, .. } = snapshot.header;
        let moved = SnapshotHeader {
            protocol_bytes: protocol_bytes + 1,
            state_bytes: state_bytes - 1,
            ..snapshot.header
        };
        assert_eq!(assemble(moved), None);
        let endless = SnapshotHeader { protocol_bytes: u64::MAX, ..snapshot.header };
        assert_eq!(assemble(endless), None);
    }
}
