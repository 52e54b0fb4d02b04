//! Stands in for a remote client's session at the replica: it holds the requests that have arrived, and turns
//! their outcomes into frames.

use super::queries::shortened;
use crate::{
    PayloadError, ReplyTo, RequestError,
    client::{
        activity::Unanswered,
        scratch::Scratch,
        source::{FailedRequests, Report, Source, Stamp, callers_of},
    },
    remote::{
        frames::FrameQueue,
        uploads::Uploads,
        wire::{CloseReason, KEEPS_UPLOADS, NoReply, REPLY_BYTES_MAX, ToClient},
    },
    state_machine::replies::Waiting,
};
use parking_lot::{Mutex, MutexGuard};
use std::{
    any::Any,
    collections::VecDeque,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};
use tokio::sync::Notify;
use vsr_core::{OpNumber, Origin, Request};

/// No further frame is read while the waiting requests have this size.
const WAITING_BYTES_MAX: usize = 1 << 20;

pub(super) type EncodeReply<R> = fn(&R, &mut Vec<u8>) -> Result<(), PayloadError>;

pub(super) struct Relay<R> {
    waiting: Mutex<WaitingRequests>,
    /// Notified when the replica has taken requests.
    taken: Notify,
    uploads: Mutex<Uploads>,
    replies: Arc<ReplyWriter<R>>,
}

#[derive(Default)]
struct WaitingRequests {
    requests: VecDeque<(Stamp, Request)>,
    bytes: usize,
    /// The replica has a notification, so it needs no second one.
    notified: bool,
}

struct ReplyWriter<R> {
    output: Arc<FrameQueue>,
    encode: EncodeReply<R>,
    bytes_max: usize,
    /// Requests that were executed, and whose replies are not in the output yet.
    unsent: AtomicUsize,
    unanswered: Unanswered,
    /// No more requests are admitted.
    is_draining: AtomicBool,
    /// Notified at each outcome while draining.
    answered: Notify,
}

fn size(request: &Request) -> usize {
    size_of::<(Stamp, Request)>() + request.operation.len()
}

pub(super) fn close(output: &FrameQueue, failure: CloseReason) {
    output.close(&failure, &ToClient::Goodbye(failure.clone()));
}

impl<R> Relay<R> {
    pub(super) fn new(
        output: Arc<FrameQueue>,
        encode: EncodeReply<R>,
        reply_bytes_max: usize,
    ) -> Self {
        let replies = ReplyWriter {
            output,
            encode,
            bytes_max: reply_bytes_max,
            unsent: AtomicUsize::new(0),
            unanswered: Unanswered::default(),
            is_draining: AtomicBool::new(false),
            answered: Notify::new(),
        };
        Self {
            waiting: Mutex::default(),
            taken: Notify::new(),
            uploads: Mutex::default(),
            replies: Arc::new(replies),
        }
    }

    fn waiting(&self) -> MutexGuard<'_, WaitingRequests> {
        // No user code runs under this lock.
        self.waiting.lock()
    }

    pub(super) fn uploads(&self) -> MutexGuard<'_, Uploads> {
        self.uploads.lock()
    }

    /// Takes the requests out of `arrived`, and returns whether the replica must be notified.
    pub(super) fn add(&self, arrived: &mut Vec<(Stamp, Request)>) -> bool {
        let waiting = &mut *self.waiting();
        waiting.bytes += arrived.iter().map(|(_, request)| size(request)).sum::<usize>();
        waiting.requests.extend(arrived.drain(..));
        !waiting.requests.is_empty() && !std::mem::replace(&mut waiting.notified, true)
    }

    /// Counts a request that has arrived, and returns whether it may be admitted.
    pub(super) fn expect_outcome(&self) -> bool {
        self.replies.unanswered.add(1);
        !self.replies.is_draining.load(Ordering::SeqCst)
    }

    /// Admits no more requests, and waits until the outcomes of the others are in the output.
    pub(super) async fn drain(&self) {
        self.replies.is_draining.store(true, Ordering::SeqCst);
        while !self.replies.unanswered.is_zero() {
            self.replies.answered.notified().await;
        }
    }

    /// Closes the output, and frees all that was not sent or taken.
    pub(super) fn discard(&self) {
        close(&self.replies.output, CloseReason::temporary("the connection has ended"));
        self.replies.output.discard();
        *self.uploads() = Uploads::default();
        let waiting = &mut *self.waiting();
        (waiting.requests, waiting.bytes) = Default::default();
    }

    pub(super) async fn wait_for_room(&self) {
        while self.waiting().bytes > WAITING_BYTES_MAX {
            self.taken.notified().await;
        }
    }
}

impl<R: Send + 'static> Source for Relay<R> {
    fn take(
        &self,
        _connection: u32,
        max: usize,
        bytes: &mut usize,
        into: &mut Vec<Request>,
    ) -> (Stamp, bool) {
        // A registration has no session, and is taken alone.
        let session_of = |request: &Request| match request.origin {
            Origin::Request { session, .. } => Some(session),
            _ => None,
        };
        let waiting = &mut *self.waiting();
        if self.replies.output.is_closed() {
            (waiting.requests, waiting.bytes) = Default::default();
        }
        let first = waiting.requests.front().map(|(stamp, request)| (*stamp, session_of(request)));
        let count =
            if first.is_some_and(|(_, session)| session.is_none()) { max.min(1) } else { max };
        for _ in 0..count {
            let next =
                waiting.requests.front().map(|(stamp, request)| (*stamp, session_of(request)));
            let Some((_, request)) =
                (next == first && *bytes > 0).then(|| waiting.requests.pop_front()).flatten()
            else {
                break;
            };
            waiting.bytes -= size(&request);
            *bytes = bytes.saturating_sub(request.operation.len());
            into.push(request);
        }
        waiting.notified = !waiting.requests.is_empty();
        self.taken.notify_one();
        (first.map(|(stamp, _)| stamp).unwrap_or_default(), waiting.notified)
    }

    fn unsent(&self) -> usize {
        self.waiting().requests.len()
    }

    fn abandon(&self, _connection: u32) {
        close(&self.replies.output, CloseReason::temporary("the replica has stopped"));
    }

    fn is_open(&self) -> bool {
        !self.replies.output.is_closed()
    }

    fn complete(&self, stamp: Stamp, numbers: Range<u64>, op: OpNumber, callers: &mut dyn Any) {
        self.uploads().answered(numbers.end - 1);
        callers_of::<R>(callers).extend(numbers.map(|number| {
            self.replies.unsent.fetch_add(1, Ordering::Relaxed);
            let due = DueReply { writer: self.replies.clone(), stamp, number, op, is_sent: false };
            Some(ReplyTo::Waiter(Waiting::callback(move |reply| due.send(reply))))
        }));
    }

    fn report(&self, stamp: Stamp, mut report: Report) -> Option<FailedRequests> {
        let output = &self.replies.output;
        let mut payload = &[][..];
        if let Report::Evicted { saw_all, .. } = &mut report {
            payload = KEEPS_UPLOADS;
            // The user's `Replies` may still hold a reply, which would then arrive after this report.
            *saw_all &= self.replies.unsent.load(Ordering::Acquire) == 0;
        }
        match report {
            Report::Superseded => {
                close(output, CloseReason::temporary("the client has a newer connection"))
            }
            report => {
                let copies = report.copies();
                self.replies.push(&ToClient::Report(stamp, report), payload, copies);
            }
        }
        None
    }
}

impl<R> ReplyWriter<R> {
    /// Queues the outcome of `copies` requests, or closes the connection. The client relies on no frame being
    /// left out.
    fn push(&self, message: &ToClient, payload: &[u8], copies: usize) {
        if !self.output.try_push(message, payload, self.bytes_max) {
            let reason = format!(
                "more than {} bytes of replies wait for the client: read them faster, keep fewer requests in \
                 flight, or raise `reply_bytes_max`",
                self.bytes_max
            );
            close(&self.output, CloseReason::refusal(reason));
        }
        self.unanswered.remove(copies);
        if self.is_draining.load(Ordering::SeqCst) {
            self.answered.notify_one();
        }
    }
}

/// The reply that the client is owed for an executed request.
struct DueReply<R> {
    writer: Arc<ReplyWriter<R>>,
    stamp: Stamp,
    number: u64,
    op: OpNumber,
    is_sent: bool,
}

impl<R> DueReply<R> {
    fn send(mut self, reply: Result<R, RequestError>) {
        let (stamp, number, op, mut bytes) = (self.stamp, self.number, self.op, Scratch::new());
        let sent = match reply {
            Ok(reply) => match (self.writer.encode)(&reply, &mut bytes.0) {
                Ok(()) if bytes.0.len() <= REPLY_BYTES_MAX => Ok(()),
                Ok(()) => Err(NoReply::Unreadable(format!(
                    "it has {} bytes, but the limit is {REPLY_BYTES_MAX}",
                    bytes.0.len()
                ))),
                Err(error) => Err(NoReply::Unreadable(shortened(error.why))),
            },
            Err(RequestError::Conflict) => Err(NoReply::Conflict),
            Err(RequestError::Reply(error)) => Err(NoReply::Unreadable(shortened(error.why))),
            Err(_) => Err(NoReply::Gone),
        };
        match sent {
            Ok(()) => self.writer.push(&ToClient::Reply { stamp, number, op }, &bytes.0, 1),
            Err(why) => self.writer.push(&ToClient::NoReply { stamp, number, op, why }, &[], 1),
        }
        self.is_sent = true;
        self.writer.unsent.fetch_sub(1, Ordering::Release);
    }
}

/// The client can still get the reply from the session table, over another connection.
impl<R> Drop for DueReply<R> {
    fn drop(&mut self) {
        if !self.is_sent {
            close(&self.writer.output, CloseReason::temporary("the replica dropped a reply"));
        }
    }
}
