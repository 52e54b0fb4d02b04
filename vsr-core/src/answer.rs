//! The answers that a replica gives to a client without calling the state machine.

use crate::id::{ClientId, RequestNumber, SessionId};
use bytes::Bytes;

/// Which request of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Asked {
    /// Its registration.
    Register(ClientId),
    /// A request of its session.
    Request(SessionId, RequestNumber),
}

/// What a client is told when the state machine is not asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The session is open.
    Registered(SessionId),
    /// The request was executed before; this was its reply.
    Reply(Bytes),
    /// The request was not, and will not be, taken from here. Send it again later or elsewhere.
    Refused(Refusal),
    /// The request was executed, but its reply is not kept any more.
    ReplyGone,
    /// The session is no more: what was sent in it and not answered is unknown (P7).
    Evicted,
    /// The number was used for another operation: the client is wrong (P6).
    Conflict,
}

/// Why a replica did not take a request. It speaks of this copy alone, which left nothing behind: an earlier copy of the same
/// request, handed in here or elsewhere and not answered, may still be executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Refusal {
    /// There is no view with a primary right now.
    NoPrimary,
    /// Queue, credits or the room for reads are used up.
    Overloaded,
    /// The operation is larger than `operation_bytes_max`.
    TooLarge,
    /// The number is outside of the session's window.
    OutsideWindow,
    /// The state has not got to what the read must reflect within a time-out.
    Behind,
}
