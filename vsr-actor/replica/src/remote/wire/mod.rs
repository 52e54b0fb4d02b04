//! The messages of the client protocol. Changing their layout needs a new [`VERSION`].

use super::{schema::Schema, uploads::UploadId};
use crate::client::{
    read_job::{ReadJob, Work},
    source::{Report, Stamp, WireRefusal},
};
use bincode::config::{self, Config};
use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use vsr_core::{
    ClientId, ClusterId, GroupId, History, Incarnation, OpNumber, ReadKind, Refusal, ReplicaId,
    SessionId, TraceContext, ViewNumber,
};

pub(super) const MAGIC: &[u8; 4] = b"vsrc";
pub(super) const VERSION: u32 = 1;

/// The first field of a [`ToClient::Reply`].
pub(super) const REPLY_TAG: u32 = 3;

/// The payload of an eviction's report, if the port understands [`ToPort::Repeat`]. Older ports send none, and
/// older clients ignore it.
pub(super) const KEEPS_UPLOADS: &[u8] = &[1];

/// The id of an `Answer` which only says that a query has arrived that may end the process. Its `op` is the id of that
/// query. Ids start at 1, so clients of earlier releases ignore it.
pub(super) const RECEIPT: u64 = 0;

/// The largest message without its payload. It also limits the frames of the handshake.
pub(super) const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// The largest reply or answer.
pub(super) const REPLY_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum ToPort {
    Hello(Box<Hello>),
    Register {
        stamp: Stamp,
        client: ClientId,
    },
    /// The payload is the operation.
    Request {
        stamp: Stamp,
        session: SessionId,
        number: u64,
        acked_below: u64,
        trace: Option<TraceContext>,
    },
    /// The payload is the query.
    Query {
        id: u64,
        consistency: Consistency,
        name: String,
    },
    /// A [`Request`](Self::Request) for an operation that the port already has. It is sent only after the
    /// port has said [`KEEPS_UPLOADS`].
    Repeat {
        stamp: Stamp,
        session: SessionId,
        number: u64,
        acked_below: u64,
        trace: Option<TraceContext>,
        upload: UploadId,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum ToClient {
    /// The last message of a connection. It has this layout in every version.
    Goodbye(CloseReason),
    Welcome(Box<Welcome>),
    Status(Box<GroupStatus>),
    /// The payload is the reply.
    Reply {
        stamp: Stamp,
        number: u64,
        op: OpNumber,
    },
    NoReply {
        stamp: Stamp,
        number: u64,
        op: OpNumber,
        why: NoReply,
    },
    Report(Stamp, Report),
    /// The payload is the answer.
    Answer {
        id: u64,
        op: OpNumber,
    },
    NoAnswer {
        id: u64,
        why: NoAnswer,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Hello {
    /// Required by the port of a node.
    pub(super) group: Option<GroupId>,
    pub(super) machine: String,
    pub(super) schema: Schema,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Welcome {
    pub(super) cluster: ClusterId,
    pub(super) group: GroupId,
    pub(super) replica: ReplicaId,
    pub(super) window: u32,
    pub(super) operation_bytes_max: usize,
    pub(super) session_reply_bytes_max: u32,
    pub(super) status: GroupStatus,
}

/// What a replica knows about its group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct GroupStatus {
    /// The latest view that the replica saw start, and its primary.
    pub(super) started: Option<(ViewNumber, ReplicaId)>,
    /// The active version of the state machine.
    pub(super) version: u32,
    /// The id of a forced or restored group.
    pub(super) history: Option<History>,
    pub(super) epoch: u64,
    pub(super) members: Vec<MemberInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MemberInfo {
    pub(super) id: ReplicaId,
    pub(super) incarnation: Incarnation,
    /// The address of its client port, if it is known.
    pub(super) address: Option<String>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Consistency {
    Linearizable,
    Leased,
    After(OpNumber),
    Stale,
    /// A stale read that waits, without a timeout, until the replica has applied this operation.
    OnceApplied(OpNumber),
}

/// Why an executed request has no reply.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum NoReply {
    Gone,
    Conflict,
    Unreadable(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum NoAnswer {
    /// The client may retry.
    Refused(#[serde(with = "WireRefusal")] Refusal),
    Rejected(String),
    Panicked(String),
}

/// Why a connection ended, or could not be established.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CloseReason {
    /// Whether it will happen again until a setting or a program changes.
    pub(super) is_refusal: bool,
    pub(super) reason: String,
}

impl CloseReason {
    pub(super) fn refusal(reason: impl Into<String>) -> Self {
        Self { is_refusal: true, reason: reason.into() }
    }

    pub(super) fn temporary(reason: impl Into<String>) -> Self {
        Self { is_refusal: false, reason: reason.into() }
    }
}

impl GroupStatus {
    /// Returns whether both certainly describe the same log, and so the same sessions. A founded group has no
    /// id of its own, but the incarnations of its members are random.
    pub(super) fn is_same_group(&self, other: &Self) -> bool {
        let is_shared =
            |one: &MemberInfo| other.members.iter().any(|it| it.incarnation == one.incarnation);
        self.history == other.history
            && (self.history.is_some() || self.members.iter().any(is_shared))
    }

    /// Returns whether this group was forced from the other one.
    pub(super) fn replaces(&self, other: &Self) -> bool {
        self.history.is_some_and(|history| match other.history {
            Some(previous) => history.replaces(previous),
            None => other.members.iter().any(|member| history.replaces_storage(member.incarnation)),
        })
    }
}

impl Consistency {
    pub(super) fn of(job: &ReadJob) -> Self {
        match job.kind {
            Some(ReadKind::Linearizable) => Self::Linearizable,
            Some(ReadKind::Leased) => Self::Leased,
            Some(ReadKind::After(op)) => Self::After(op),
            None if job.waits_for > OpNumber(0) => Self::OnceApplied(job.waits_for),
            None => Self::Stale,
        }
    }

    pub(super) fn job(self, work: Box<dyn Work>) -> ReadJob {
        let (kind, waits_for) = match self {
            Self::Linearizable => (Some(ReadKind::Linearizable), OpNumber(0)),
            Self::Leased => (Some(ReadKind::Leased), OpNumber(0)),
            Self::After(op) => (Some(ReadKind::After(op)), OpNumber(0)),
            Self::Stale => (None, OpNumber(0)),
            Self::OnceApplied(op) => (None, op),
        };
        ReadJob { kind, waits_for, work }
    }
}

fn format() -> impl Config {
    config::standard().with_fixed_int_encoding().with_limit::<MESSAGE_BYTES_MAX>()
}

/// Appends a frame: its length, the message, and the payload.
pub(super) fn write_frame(message: &impl Serialize, payload: &[u8], into: &mut Vec<u8>) {
    let start = into.len();
    into.extend_from_slice(&[0; 4]);
    bincode::serde::encode_into_std_write(message, into, format())
        .expect("every message can be encoded");
    into.extend_from_slice(payload);
    // The receiver refuses the largest length, like any other that exceeds its limit.
    let length = u32::try_from(into.len() - start - 4).unwrap_or(u32::MAX);
    into[start..start + 4].copy_from_slice(&length.to_le_bytes());
}

/// Splits the body of a frame into its message and its payload.
pub(super) fn read_message<T: DeserializeOwned>(
    mut body: Bytes,
) -> Result<(T, Bytes), CloseReason> {
    let (message, length) =
        bincode::serde::decode_from_slice(&body, format()).map_err(|error| {
            CloseReason::refusal(format!("a frame is not a valid message: {error}"))
        })?;
    bytes::Buf::advance(&mut body, length);
    Ok((message, body))
}

#[cfg(test)]
mod tests;
