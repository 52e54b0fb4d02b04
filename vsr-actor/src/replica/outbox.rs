//! Replies that are ready to be sent, in order.

use crate::{
    ReplyTo, RequestError,
    client::{Released, SessionRef},
};
use std::ops::Range;
use vsr_core::OpNumber;

/// Callers and replies are in separate lists, because callers are collected under their session's lock,
/// where no reply may be dropped.
pub(super) struct Outbox<R> {
    /// `None` where the caller has already received an answer.
    callers: Vec<Option<ReplyTo<R>>>,
    replies: Vec<Result<R, RequestError>>,
    sent_count: usize,
}

impl<R> Outbox<R> {
    pub(super) fn new() -> Self {
        Self { callers: Vec::new(), replies: Vec::new(), sent_count: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.replies.is_empty()
    }

    pub(super) fn push(&mut self, to: ReplyTo<R>, reply: Result<R, RequestError>) {
        self.callers.push(Some(to));
        self.replies.push(reply);
    }

    pub(super) fn push_errors(&mut self, released: Released<R>) {
        released.errors.into_iter().for_each(|(to, error)| self.push(to, Err(error)));
    }

    /// Adds a reply whose caller the next [`address`](Self::address) looks up.
    pub(super) fn push_unaddressed(&mut self, reply: Result<R, RequestError>) {
        self.replies.push(reply);
    }

    /// Completes the requests that the unaddressed replies answer. They were executed at `op` or earlier.
    pub(super) fn address(&mut self, session: Option<&SessionRef<R>>, numbers: Range<u64>, op: OpNumber) {
        match session {
            Some(session) => session.complete(numbers, op, &mut self.callers),
            None => self.callers.extend(numbers.map(|_| None)),
        }
        assert_eq!(self.callers.len(), self.replies.len(), "each reply has its own caller");
    }

    /// Returns how many replies were sent since the last call.
    pub(super) fn take_sent_count(&mut self) -> usize {
        std::mem::take(&mut self.sent_count)
    }

    pub(super) fn drain(&mut self) -> impl Iterator<Item = (ReplyTo<R>, Result<R, RequestError>)> {
        self.sent_count = self.sent_count.saturating_add(self.replies.len());
        self.callers.drain(..).zip(self.replies.drain(..)).filter_map(|(to, reply)| Some((to?, reply)))
    }
}
