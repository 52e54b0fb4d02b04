//! The head of an operation: its origin, and its position in the body of a run.

use crate::id::{ClientId, RequestNumber, SessionId};
use serde::{Deserialize, Serialize};

/// Where an operation comes from, which determines the effect of committing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Origin {
    /// Opens a session for a client (rule P6). It has no bytes, and the state machine never sees it.
    Register {
        /// The client's random id. If the client already has a session, it gets that session again.
        client: ClientId,
    },
    /// A request of a session.
    Request {
        /// The session it belongs to.
        session: SessionId,
        /// Its number in the session. It is executed after all lower numbers, and at most once.
        request: RequestNumber,
        /// The client has received the replies to all lower numbers, so they need not be kept.
        acked_below: RequestNumber,
        /// The [`checksum`](crate::checksum) of the operation, which detects a reused request number.
        checksum: u64,
    },
    /// Advances replicated time, at the state machine's request (rule P16).
    Tick,
    /// A reconfiguration: the operation is the next [`Membership`](crate::Membership), and the last one of
    /// its epoch (rule R1). The state machine never sees it.
    Change,
}

/// The origin of one operation of a run, and the offset at which its bytes end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Head {
    /// Where the operation comes from.
    pub origin: Origin,
    /// The end of its bytes in the run's body. They start where the previous operation ends.
    pub end: u32,
}

/// Requests of one session with consecutive numbers: see [`Run::consecutive`](crate::Run::consecutive).
#[derive(Clone, Copy, Debug)]
pub struct Consecutive<'a> {
    /// The session of the requests.
    pub session: SessionId,
    /// The number of the first request.
    pub first: RequestNumber,
    /// The highest `acked_below` among the requests, each capped at the request's own number.
    pub(crate) acked_below: RequestNumber,
    heads: &'a [Head],
}

impl<'a> Consecutive<'a> {
    /// Returns the longest such prefix of `heads`, or `None` if they do not start with a request.
    pub(crate) fn prefix_of(heads: &'a [Head]) -> Option<Self> {
        let Origin::Request { session, request: first, .. } = heads.first()?.origin else {
            return None;
        };

        let mut count = 0;
        let mut highest_ack = RequestNumber(0);
        for (head, expected) in heads.iter().zip(first.0..=u64::MAX) {
            match head.origin {
                Origin::Request { session: of, request, acked_below, .. }
                    if of == session && request.0 == expected =>
                {
                    highest_ack = highest_ack.max(acked_below.min(request));
                    count += 1;
                }
                _ => break,
            }
        }

        Some(Self { session, first, acked_below: highest_ack, heads: &heads[..count] })
    }

    /// Returns the number of requests, which is at least one.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "it is never empty")]
    pub fn len(&self) -> usize {
        self.heads.len()
    }

    /// Returns the checksums of the requests, in order.
    pub fn checksums(&self) -> impl Iterator<Item = u64> + use<'a> {
        self.heads.iter().map(|head| match head.origin {
            Origin::Request { checksum, .. } => checksum,
            _ => unreachable!("only requests are consecutive"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::OpNumber;
    use alloc::vec::Vec;

    fn head(slot: u32, request: u64, acked_below: u64) -> Head {
        let session = SessionId { slot, number: OpNumber(9) };
        let checksum = !request;
        let [request, acked_below] = [request, acked_below].map(RequestNumber);
        Head { origin: Origin::Request { session, request, acked_below, checksum }, end: 0 }
    }

    #[test]
    fn consecutive_requests_end_at_a_gap_another_session_or_a_tick() {
        for last in
            [head(3, 10, 1), head(3, 8, 1), head(4, 9, 1), Head { origin: Origin::Tick, end: 0 }]
        {
            let heads = [head(3, 7, 6), head(3, 8, 5), last];
            let found = Consecutive::prefix_of(&heads).expect("the first is a request");
            assert_eq!(
                (found.session.slot, found.first.0, found.acked_below.0, found.len()),
                (3, 7, 6, 2)
            );
            assert_eq!(found.checksums().collect::<Vec<_>>(), [!7, !8], "{last:?}");
            assert_eq!(Consecutive::prefix_of(&[last]).is_none(), last.origin == Origin::Tick);
        }
    }
}
