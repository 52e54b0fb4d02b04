//! The token that answers a call.

use super::CallError;
use std::{any::type_name, fmt};
use tokio::sync::oneshot;

/// Answers one call, either immediately or later. If the token is dropped, the caller receives
/// [`CallError::Unanswered`].
///
/// A token is only valid on this replica, so keep it outside the replicated state. See
/// [`VsrServer`](super::VsrServer).
#[must_use = "the caller is waiting for an answer; dropping the token fails the call"]
pub struct ReplyToken<A> {
    caller: Option<oneshot::Sender<Result<A, CallError>>>,
}

impl<A> ReplyToken<A> {
    pub(super) fn new(caller: oneshot::Sender<Result<A, CallError>>) -> Self {
        Self { caller: Some(caller) }
    }

    /// Sends the answer. Does nothing if the caller is no longer waiting.
    pub fn reply(self, answer: A) {
        self.finish(Ok(answer));
    }

    /// Fails the call with [`CallError::Request`].
    pub fn fail(self, error: crate::RequestError) {
        self.finish(Err(error.into()));
    }

    /// Returns `true` if the caller is no longer waiting for the answer.
    #[must_use]
    pub fn is_abandoned(&self) -> bool {
        self.caller.as_ref().is_none_or(oneshot::Sender::is_closed)
    }

    pub(super) fn finish(mut self, answer: Result<A, CallError>) {
        if let Some(caller) = self.caller.take() {
            let _ = caller.send(answer);
        }
    }
}

impl<A> Drop for ReplyToken<A> {
    fn drop(&mut self) {
        if let Some(caller) = self.caller.take() {
            let _ = caller.send(Err(CallError::Unanswered));
        }
    }
}

impl<A> fmt::Debug for ReplyToken<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReplyToken<{}>", type_name::<A>())
    }
}
