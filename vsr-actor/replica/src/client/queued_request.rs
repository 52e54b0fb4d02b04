//! One unanswered request of a session, and what is known about its copies at replicas.

use super::scratch::SHARED_BYTES_MAX;
use crate::ReplyTo;
use bytes::Bytes;
use std::sync::Arc;
use tokio::time::Instant;
use vsr_core::{Refusal, TraceContext};

pub(super) struct QueuedRequest<R> {
    /// Part of the request's id. The session assigns it.
    pub(super) serial: u64,
    pub(super) operation: Bytes,
    /// Whether [`unshare`](Self::unshare) was called.
    pub(super) is_unshared: bool,
    pub(super) checksum: u64,
    pub(super) trace: Option<Arc<TraceContext>>,
    /// Where the reply goes. After the deadline, this is the place that keeps it for `resolve`.
    pub(super) to: Option<ReplyTo<R>>,
    pub(super) answered: bool,
    /// It has failed and is never sent again, but still holds its number.
    pub(super) is_rejected: bool,
    pub(super) submitted: Instant,
    /// `None` once it has passed, or the request is answered.
    pub(super) deadline: Option<Instant>,
    /// How many copies replicas hold.
    pub(super) copies: u32,
    /// A replica lost a copy without answering, so the request may have been proposed.
    pub(super) maybe_proposed: bool,
    given_to: GivenTo,
    /// The current replica has refused it since it was last sent.
    pub(super) is_returned: bool,
    /// A replica has rejected a copy since it was last sent, but another copy has no outcome.
    pub(super) is_contested: bool,
    pub(super) refusal: Option<Refusal>,
}

/// Which replicas received copies, by the session's connection numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GivenTo {
    Nobody,
    One(u32),
    Several,
}

impl<R> QueuedRequest<R> {
    pub(super) fn new(
        operation: Bytes,
        to: ReplyTo<R>,
        submitted: Instant,
        deadline: Instant,
        trace: Option<Arc<TraceContext>>,
    ) -> Self {
        Self {
            serial: 0,
            is_unshared: false,
            checksum: vsr_core::checksum(&operation),
            operation,
            trace,
            to: Some(to),
            answered: false,
            is_rejected: false,
            submitted,
            deadline: Some(deadline),
            copies: 0,
            maybe_proposed: false,
            given_to: GivenTo::Nobody,
            is_returned: false,
            is_contested: false,
            refusal: None,
        }
    }

    /// Records that a replica took a copy.
    pub(super) fn was_sent(&mut self, connection: u32) {
        self.copies += 1;
        (self.is_returned, self.is_contested) = (false, false);
        self.given_to = match self.given_to {
            GivenTo::Nobody => GivenTo::One(connection),
            GivenTo::One(before) if before == connection => GivenTo::One(connection),
            GivenTo::One(_) | GivenTo::Several => GivenTo::Several,
        };
    }

    pub(super) fn was_sent_only_on(&self, connection: u32) -> bool {
        self.given_to == GivenTo::One(connection)
    }

    /// Records that no single replica can tell any more whether the request was executed.
    pub(super) fn lose_witness(&mut self) {
        self.given_to = GivenTo::Several;
    }

    /// Forgets all copies, because the request moves to a new session.
    pub(super) fn start_over(&mut self) {
        (self.copies, self.maybe_proposed, self.is_contested) = (0, false, false);
        (self.given_to, self.refusal) = (GivenTo::Nobody, None);
    }

    /// Returns whether a replica other than the one that rejects it may have proposed it.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.is_contested && (self.maybe_proposed || self.given_to == GivenTo::Several)
    }

    /// Returns whether it had a caller that no longer waits.
    pub(super) fn is_abandoned(&self) -> bool {
        self.to.as_ref().is_some_and(|to| matches!(to, ReplyTo::Waiter(_)) && !to.is_awaited())
    }

    pub(super) fn may_be_proposed(&self) -> bool {
        self.answered || self.copies > 0 || self.maybe_proposed
    }

    /// Copies the operation out of the block that it shares with other requests.
    pub(super) fn unshare(&mut self) {
        if !std::mem::replace(&mut self.is_unshared, true)
            && self.operation.len() <= SHARED_BYTES_MAX
        {
            self.operation = Bytes::copy_from_slice(&self.operation);
        }
    }
}
