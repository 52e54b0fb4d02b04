//! How a replica takes requests from a session, and reports their outcomes. The session is in this process,
//! or at the other end of a client port's connection.

use crate::{ReplyTo, RequestError};
use serde::{Deserialize, Serialize};
use std::{any::Any, ops::Range, sync::Arc};
use vsr_core::{OpNumber, Refusal, Request, SessionId, ViewNumber};

/// Where each reply of type `R` goes. `None` if its caller has stopped waiting.
pub(crate) type Callers<R> = Vec<Option<ReplyTo<R>>>;

const OWN_TYPE: &str = "a client knows replicas of its own type only";

pub(crate) fn callers_of<R: 'static>(callers: &mut dyn Any) -> &mut Callers<R> {
    callers.downcast_mut().expect(OWN_TYPE)
}

/// Requests that have failed, with their callers.
pub(crate) struct FailedRequests(Box<dyn Any + Send>);

impl FailedRequests {
    pub(crate) fn new<R: Send + 'static>(errors: Vec<(ReplyTo<R>, RequestError)>) -> Option<Self> {
        (!errors.is_empty()).then(|| Self(Box::new(errors)))
    }

    pub(crate) fn into_errors<R: 'static>(self) -> Vec<(ReplyTo<R>, RequestError)> {
        *self.0.downcast().expect(OWN_TYPE)
    }
}

/// Where a replica's requests come from. It does not name the reply type, so that the replica's task is
/// compiled once.
pub(crate) trait Source: Send + Sync {
    /// Copies up to `max` requests of one session, and stops once they have used up `bytes`. Also returns
    /// whether more are left.
    fn take(
        &self,
        connection: u32,
        max: usize,
        bytes: &mut usize,
        into: &mut Vec<Request>,
    ) -> (Stamp, bool);

    /// Returns how many requests are left to take.
    fn unsent(&self) -> usize;

    /// Reports that the replica dropped a notification without taking all requests.
    fn abandon(&self, connection: u32);

    /// Returns whether the client may still want answers.
    fn is_open(&self) -> bool;

    /// Returns a view if only its primary may accept the requests.
    fn only_view(&self) -> Option<ViewNumber> {
        None
    }

    /// Reports that requests were executed, at `op` or earlier. For each one, appends to the [`Callers`] where
    /// its reply goes: `None` if another copy has brought the reply, or the caller has received an error.
    fn complete(&self, stamp: Stamp, numbers: Range<u64>, op: OpNumber, callers: &mut dyn Any);

    /// Reports any other outcome.
    fn report(&self, stamp: Stamp, report: Report) -> Option<FailedRequests>;
}

/// The client's state when it sent a request. Each answer repeats it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stamp {
    /// Increases when the client starts a new session.
    pub(crate) generation: u32,
    /// Increases when the client changes its replica, or reconnects.
    pub(crate) connection: u32,
}

/// An outcome other than a reply. This is part of the client protocol, so its layout must not change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Report {
    Registered(SessionId),
    /// The client retries the registration later.
    RegistrationRefused(#[serde(with = "WireRefusal")] Refusal),
    /// The replica did not accept this copy of a request, but may accept a later one.
    Refused(u64, #[serde(with = "WireRefusal")] Refusal),
    /// The replica will never accept this request.
    Rejected(u64, Rejection),
    /// These copies are lost, and may have been proposed.
    Lost(Vec<u64>),
    /// The session was evicted (rule P7). `saw_all` says that the replica has applied every operation since
    /// it took the requests, and has sent all their replies. `returned` are copies that it did not pass to
    /// the protocol.
    Evicted {
        saw_all: bool,
        returned: Vec<u64>,
    },
    /// Another connection has taken over the session at this replica.
    Superseded,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Rejection {
    TooLarge { bytes_max: usize },
    NotInForce { needed: u32, in_force: u32 },
    Unreadable(String),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Refusal")]
pub(crate) enum WireRefusal {
    NoPrimary,
    Overloaded,
    TooLarge,
    OutsideWindow,
    Behind,
}

impl Report {
    /// Asks the client to resend to this replica before it tries another one, and says nothing about any copy.
    /// It is no variant of its own, because older clients could not decode one.
    pub(crate) const RESEND: Self = Self::Lost(Vec::new());

    /// Returns how many copies of requests this is the outcome of.
    pub(crate) fn copies(&self) -> usize {
        match self {
            Self::Registered(_) | Self::RegistrationRefused(_) | Self::Superseded => 0,
            Self::Refused(..) | Self::Rejected(..) => 1,
            Self::Lost(numbers) => numbers.len(),
            Self::Evicted { .. } => usize::MAX,
        }
    }
}

impl Rejection {
    /// Returns the caller's error, for an operation of this size.
    pub(super) fn into_error(self, bytes: usize) -> RequestError {
        match self {
            Self::TooLarge { bytes_max } => RequestError::TooLarge { bytes, bytes_max },
            Self::NotInForce { needed, in_force } => RequestError::NotInForce { needed, in_force },
            Self::Unreadable(reason) => RequestError::Rejected { reason },
        }
    }
}

/// Notifies a replica that a session has unsent requests.
///
/// The replica takes as many requests from the session as it has capacity for. So a session is in the
/// replica's queue only once, however many requests it has.
pub(crate) struct SessionReady {
    /// `None` once all requests are taken.
    source: Option<Arc<dyn Source>>,
    connection: u32,
}

impl SessionReady {
    pub(crate) fn new(source: Arc<dyn Source>, connection: u32) -> Self {
        Self { source: Some(source), connection }
    }

    /// Copies up to `max` requests, and stops once they have used up `bytes`. The replica must report the
    /// outcome of each to the returned session.
    pub(crate) fn take(
        &mut self,
        max: usize,
        bytes: &mut usize,
        into: &mut Vec<Request>,
    ) -> Option<SessionRef> {
        let source = self.source.take()?;
        let (stamp, has_more) = source.take(self.connection, max, bytes, into);
        self.source = has_more.then(|| source.clone());
        Some(SessionRef { source, stamp })
    }

    /// Returns how many requests the session has not sent.
    pub(crate) fn unsent(&self) -> usize {
        self.source.as_ref().map_or(0, |source| source.unsent())
    }

    /// Returns whether the session has requests that the last [`take`](Self::take) left.
    pub(crate) fn has_more(&self) -> bool {
        self.source.is_some()
    }
}

impl Drop for SessionReady {
    fn drop(&mut self) {
        if let Some(source) = self.source.take() {
            source.abandon(self.connection);
        }
    }
}

/// A replica's reference to one session of a client.
///
/// The replica reports the outcome of each copy that it [took](SessionReady::take) at most once. Until then
/// the client assumes that the request may be executed.
pub(crate) struct SessionRef {
    source: Arc<dyn Source>,
    pub(crate) stamp: Stamp,
}

impl SessionRef {
    pub(crate) fn is_open(&self) -> bool {
        self.source.is_open()
    }

    /// See [`Source::only_view`].
    pub(crate) fn only_view(&self) -> Option<ViewNumber> {
        self.source.only_view()
    }

    pub(crate) fn has_same_source(&self, other: &Self) -> bool {
        self.has_source(&*other.source)
    }

    pub(crate) fn has_source(&self, source: &dyn Source) -> bool {
        std::ptr::addr_eq(Arc::as_ptr(&self.source), source)
    }

    /// See [`Source::complete`].
    pub(crate) fn complete(&self, numbers: Range<u64>, op: OpNumber, callers: &mut dyn Any) {
        self.source.complete(self.stamp, numbers, op, callers);
    }

    /// Reports an outcome that may fail requests.
    pub(crate) fn report(&self, report: Report) -> Option<FailedRequests> {
        self.source.report(self.stamp, report)
    }

    /// Reports an outcome that fails no request.
    pub(crate) fn notify(&self, report: Report) {
        assert!(self.report(report).is_none(), "only a rejection or an eviction fails requests");
    }
}
