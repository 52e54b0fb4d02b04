//! The answers that a replica gives to a client without calling the state machine.

use crate::id::{ClientId, RequestNumber, SessionId};
use bytes::Bytes;

/// Identifies a request of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Asked {
    /// The client's registration.
    Register(ClientId),
    /// A request of the client's session.
    Request(SessionId, RequestNumber),
}

/// An answer to a client that does not come from the state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The session is open.
    Registered(SessionId),
    /// The request was executed before; this was its reply.
    Reply(Bytes),
    /// This replica did not accept the request. Retry later or at another replica.
    Refused(Refusal),
    /// The request was executed, but its reply is not kept any more.
    ReplyGone,
    /// The session was evicted. The outcome of its unanswered requests is unknown (rule P7).
    Evicted,
    /// The client reused the request number for another operation (rule P6).
    Conflict,
}

/// Why a replica refused a request. The refusal covers only this copy of the request: an earlier, unanswered
/// copy, sent to any replica, may still be executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Refusal {
    /// There is no view with a primary right now.
    NoPrimary,
    /// The request queue, the forwarding credits or the capacity for reads are exhausted.
    Overloaded,
    /// The operation is larger than `operation_bytes_max`.
    TooLarge,
    /// The number is outside of the session's window.
    OutsideWindow,
    /// The replica has not applied the operations that the read must reflect, and may not soon.
    Behind,
}
