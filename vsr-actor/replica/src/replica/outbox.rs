//! Replies that are ready to be sent, in order. Only this part of a replica's task knows their type.
//!
//! A reply is added in two steps: it is pushed, and [`Outbox::address`] then looks up its caller.

use crate::{
    InProcessReplies, ReplicaError, Replies, RequestError, StateMachine,
    callbacks::SendReply,
    client::{
        SessionRef,
        source::{Callers, FailedRequests},
    },
    encoding,
    error::called,
};
use bytes::Bytes;
use std::{
    any::Any,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use vsr_core::OpNumber;

pub(crate) struct Outbox {
    lists: Box<dyn Lists>,
    /// The number of replies whose caller is known.
    len: usize,
    /// The replies that were sent since [`take_sent_count`](Self::take_sent_count) was last called.
    sent_count: usize,
}

/// What becomes of the reply to an executed operation.
pub(super) enum Fate {
    Deliver,
    /// The request that waits here has the same number, but another operation.
    Conflict,
    /// It was not requested here.
    Discard,
}

impl Outbox {
    /// With `through_server`, a [`VsrServer`](crate::VsrServer) sees each reply before `replies` does. `lacks_hook` is
    /// set once it is known that neither has a `send_reply` of the user's.
    pub(super) fn new<M: StateMachine>(
        replies: Option<Box<dyn Replies<M::Reply>>>,
        through_server: Option<SendReply<M::Reply>>,
        lacks_hook: Arc<AtomicBool>,
    ) -> Self {
        lacks_hook.store(replies.is_none() && through_server.is_none(), Ordering::Relaxed);
        let lists = Typed {
            callers: Vec::new(),
            replies: Vec::new(),
            decode: encoding::read_reply::<M>,
            lacks_hook: replies.is_none().then_some(lacks_hook),
            default: replies.unwrap_or_else(|| Box::new(InProcessReplies)),
            through_server,
        };
        Self { lists: Box::new(lists), len: 0, sent_count: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Adds the errors of failed requests. Their callers are already known.
    pub(super) fn push_failed(&mut self, failed: Option<FailedRequests>) {
        self.len += failed.map_or(0, |failed| self.lists.push_failed(failed));
    }

    /// Adds an error whose caller the next [`address`](Self::address) looks up.
    pub(super) fn push_error(&mut self, error: RequestError) {
        self.lists.push_error(error);
    }

    /// Adds a reply from the session table, to be [addressed](Self::address) next. Returns whether
    /// it could be decoded. If not, the client gets an error. A panic while decoding stops the
    /// replica.
    pub(super) fn push_stored(&mut self, bytes: Bytes) -> Result<bool, ReplicaError> {
        called("decode", || self.lists.push_stored(bytes))
    }

    /// Takes the [replies of the state machine](super::machine::Machine::replies), to be
    /// [addressed](Self::address) next. `fate` receives the index of each reply.
    pub(super) fn push_executed(
        &mut self,
        replies: &mut dyn Any,
        fate: &mut dyn FnMut(usize) -> Fate,
    ) {
        self.lists.push_executed(replies, fate);
    }

    /// Completes the requests that the next unaddressed replies answer. They were executed at `op` or earlier.
    pub(super) fn address(
        &mut self,
        session: Option<&SessionRef>,
        numbers: Range<u64>,
        op: OpNumber,
    ) {
        self.len += (numbers.end - numbers.start) as usize;
        self.lists.address(session, numbers, op);
    }

    /// Returns how many replies were sent since the last call.
    pub(super) fn take_sent_count(&mut self) -> usize {
        std::mem::take(&mut self.sent_count)
    }

    /// Empties the outbox. Every reply leaves the replica here. A panic stops the replica, and the remaining
    /// replies are not sent.
    pub(super) fn send(&mut self, server: Option<&mut dyn Any>) -> Result<(), ReplicaError> {
        self.sent_count = self.sent_count.saturating_add(std::mem::take(&mut self.len));
        self.lists.send(server)
    }
}

/// Hides the reply type of [`Typed`].
trait Lists: Send {
    fn push_failed(&mut self, failed: FailedRequests) -> usize;
    fn push_error(&mut self, error: RequestError);
    fn push_stored(&mut self, bytes: Bytes) -> bool;
    fn push_executed(&mut self, replies: &mut dyn Any, fate: &mut dyn FnMut(usize) -> Fate);
    fn address(&mut self, session: Option<&SessionRef>, numbers: Range<u64>, op: OpNumber);
    fn send(&mut self, server: Option<&mut dyn Any>) -> Result<(), ReplicaError>;
}

/// Callers and replies are in separate lists, because callers are collected under their session's lock,
/// where no reply may be dropped.
struct Typed<R> {
    callers: Callers<R>,
    replies: Vec<Result<R, RequestError>>,
    decode: fn(Bytes) -> Result<R, crate::PayloadError>,
    default: Box<dyn Replies<R>>,
    through_server: Option<SendReply<R>>,
    /// `None` if `default` is the user's.
    lacks_hook: Option<Arc<AtomicBool>>,
}

impl<R: Send + 'static> Lists for Typed<R> {
    fn push_failed(&mut self, failed: FailedRequests) -> usize {
        let errors = failed.into_errors();
        let count = errors.len();
        for (to, error) in errors {
            self.callers.push(Some(to));
            self.replies.push(Err(error));
        }
        count
    }

    fn push_error(&mut self, error: RequestError) {
        self.replies.push(Err(error));
    }

    fn push_stored(&mut self, bytes: Bytes) -> bool {
        let reply = (self.decode)(bytes).map_err(RequestError::Reply);
        let is_readable = reply.is_ok();
        self.replies.push(reply);
        is_readable
    }

    fn push_executed(&mut self, replies: &mut dyn Any, fate: &mut dyn FnMut(usize) -> Fate) {
        let replies: &mut Vec<Option<R>> =
            replies.downcast_mut().expect("both are of one state machine");
        for (index, reply) in replies.drain(..).enumerate() {
            let Some(reply) = reply else { continue };
            match fate(index) {
                Fate::Deliver => self.replies.push(Ok(reply)),
                Fate::Conflict => self.replies.push(Err(RequestError::Conflict)),
                Fate::Discard => {}
            }
        }
    }

    fn address(&mut self, session: Option<&SessionRef>, numbers: Range<u64>, op: OpNumber) {
        match session {
            Some(session) => session.complete(numbers, op, &mut self.callers),
            None => numbers.for_each(|_| self.callers.push(None)),
        }
    }

    fn send(&mut self, mut server: Option<&mut dyn Any>) -> Result<(), ReplicaError> {
        let Self { callers, replies, default, through_server, lacks_hook, .. } = self;
        assert_eq!(callers.len(), replies.len(), "each reply has its own caller");

        let mut outgoing = callers.drain(..).zip(replies.drain(..));
        // The iterator is only borrowed, so that the user's values are not dropped while a panic
        // unwinds.
        called("send_reply", || {
            for (to, reply) in outgoing.by_ref() {
                match (to, *through_server, &mut server) {
                    (None, ..) => {}
                    (Some(to), ..) if to.is_kept() => to.send(reply),
                    (Some(to), Some(send), Some(server)) => {
                        let is_overridden = send(*server, to, reply, &mut **default);
                        if let Some(lacks_hook) = lacks_hook.take_if(|_| !is_overridden) {
                            lacks_hook.store(true, Ordering::Relaxed);
                        }
                    }
                    (Some(to), ..) => default.send_reply(to, reply),
                }
            }
        })
    }
}
