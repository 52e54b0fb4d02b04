//! The unanswered requests of one session: their order, their numbers and their deadlines.
//!
//! The first `window` requests have numbers and may be sent. Later ones wait in a backlog, and the queue
//! itself moves them up. So a caller whose future is not polled holds up no other caller.

use super::{late_replies::LateReplies, queued_request::QueuedRequest};
use crate::{
    Outcome, PrimaryHint, ReplyTo, RequestError, RequestId,
    state_machine::replies::{ReplyReceiver, Waiting},
};
use std::{
    collections::{BTreeMap, VecDeque},
    mem::{replace, take},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::oneshot, time::Instant};
use vsr_core::{Refusal, ReplicaId};

pub(super) struct RequestQueue<R> {
    /// The client part of request ids.
    client: u64,
    /// Counts entries from 1. Unlike request numbers, it does not start over in a new session.
    last_serial: u64,
    /// Operations up to this serial no longer share memory with others.
    unshared_through: u64,
    /// The number of the first request in `window`.
    base: u64,
    /// Requests with consecutive numbers, at most `window_max`.
    window: VecDeque<QueuedRequest<R>>,
    window_max: usize,
    /// By serial. Empty unless the window is full.
    backlog: BTreeMap<u64, Waiter<R>>,
    /// Outcomes that `resolve` may still ask for.
    pub(super) late_replies: LateReplies<R>,
    /// No deadline in the queue is earlier.
    earliest_deadline: Option<Instant>,
}

/// An entry of the backlog.
pub(super) enum Waiter<R> {
    Request(QueuedRequest<R>),
    /// A call of `submit`. It has not queued its request yet, so that it can still be cancelled. Dropping
    /// `wake` wakes it.
    Submit {
        deadline: Instant,
        wake: oneshot::Sender<()>,
    },
}

/// What has left the queue. It is handled after the session's lock is released, because that may run user
/// code.
#[must_use]
pub(crate) struct Released<R> {
    /// Errors that are still to be delivered.
    pub(crate) errors: Vec<(ReplyTo<R>, RequestError)>,
    /// Calls of `submit` that wake up when this is dropped.
    woken: Vec<oneshot::Sender<()>>,
    /// Replies that are no longer kept.
    outdated: Vec<ReplyReceiver<R>>,
}

/// What the error of an expired request reports, besides the time waited.
#[derive(Clone, Debug, Default)]
pub(super) struct TimeoutContext {
    pub(super) register_refusal: Option<Refusal>,
    pub(super) hint: Option<PrimaryHint>,
    /// A replica that has failed, and the reason.
    pub(super) failure: Option<(ReplicaId, Arc<str>)>,
}

impl TimeoutContext {
    /// Returns the error for a request that may have been executed.
    fn unknown(&self, waited: Duration, request: RequestId) -> RequestError {
        match self.failure.clone() {
            Some((replica, reason)) => RequestError::ReplicaFailed { waited, request, replica, reason },
            None => RequestError::Deadline { waited, request },
        }
    }

    /// Returns the error for a request that no replica can have proposed.
    fn not_executed(&self, waited: Duration, refusal: Option<Refusal>) -> RequestError {
        match refusal.or(self.register_refusal) {
            Some(Refusal::Overloaded | Refusal::OutsideWindow) => RequestError::Overloaded { waited },
            Some(Refusal::NoPrimary | Refusal::TooLarge | Refusal::Behind) | None => {
                RequestError::NoPrimary { waited, hint: self.hint }
            }
        }
    }
}

impl<R> Default for Released<R> {
    fn default() -> Self {
        Self { errors: Vec::new(), woken: Vec::new(), outdated: Vec::new() }
    }
}

impl<R> Released<R> {
    pub(super) fn and(mut self, more: Self) -> Self {
        self.errors.extend(more.errors);
        self.woken.extend(more.woken);
        self.outdated.extend(more.outdated);
        self
    }
}

impl<R> Waiter<R> {
    fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Request(request) => request.deadline,
            Self::Submit { deadline, .. } => Some(*deadline),
        }
    }

    fn request(&mut self) -> Option<&mut QueuedRequest<R>> {
        match self {
            Self::Request(request) => Some(request),
            Self::Submit { .. } => None,
        }
    }
}

impl<R> RequestQueue<R> {
    pub(super) fn new(client: u64, window_max: usize) -> Self {
        Self {
            client,
            last_serial: 0,
            unshared_through: 0,
            base: 1,
            window: VecDeque::new(),
            window_max,
            backlog: BTreeMap::new(),
            late_replies: LateReplies::new(window_max),
            earliest_deadline: None,
        }
    }

    pub(super) fn client(&self) -> u64 {
        self.client
    }

    /// Returns the lowest number that is not answered.
    pub(super) fn base(&self) -> u64 {
        self.base
    }

    /// Returns the number of requests in the window.
    pub(super) fn len(&self) -> usize {
        self.window.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.window.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.window.len() >= self.window_max
    }

    pub(super) fn at(&mut self, index: usize) -> &mut QueuedRequest<R> {
        &mut self.window[index]
    }

    /// Returns when the oldest unanswered request was made.
    pub(super) fn oldest(&self) -> Option<Instant> {
        self.window.front().map(|request| request.submitted)
    }

    pub(super) fn earliest_deadline(&self) -> Option<Instant> {
        self.earliest_deadline
    }

    /// Adds a request to the window, or to the backlog if the window is full. Returns its serial.
    #[inline]
    pub(super) fn push(&mut self, mut request: QueuedRequest<R>) -> u64 {
        request.serial = self.next_serial(request.deadline);
        if self.is_full() {
            self.backlog.insert(request.serial, Waiter::Request(request));
        } else {
            self.window.push_back(request);
        }
        self.last_serial
    }

    /// Adds a call of `submit` to the backlog of a full window. Returns its serial.
    pub(super) fn push_submit(&mut self, deadline: Instant, wake: oneshot::Sender<()>) -> u64 {
        let serial = self.next_serial(Some(deadline));
        self.backlog.insert(serial, Waiter::Submit { deadline, wake });
        serial
    }

    fn next_serial(&mut self, deadline: Option<Instant>) -> u64 {
        self.earliest_deadline = earlier(self.earliest_deadline, deadline);
        self.last_serial += 1;
        self.last_serial
    }

    /// Removes an entry, if it is still in the backlog.
    pub(super) fn cancel(&mut self, serial: u64) -> Option<Waiter<R>> {
        self.backlog.remove(&serial)
    }

    /// Fills the window from the backlog. Every method that shrinks the window ends with this.
    fn refill(&mut self, mut released: Released<R>) -> Released<R> {
        while !self.is_full()
            && let Some((_, waiter)) = self.backlog.pop_first()
        {
            match waiter {
                Waiter::Request(request) => self.window.push_back(request),
                // No place is reserved for it, since its future may never be polled again.
                Waiter::Submit { wake, .. } => released.woken.push(wake),
            }
        }
        if self.window.is_empty() {
            self.earliest_deadline = None;
        }
        released
    }

    /// Gives each operation its own memory. Requests that may wait for long must not keep blocks alive
    /// that other sessions have filled.
    pub(super) fn unshare(&mut self) {
        let through = replace(&mut self.unshared_through, self.last_serial);
        let backlog = self.backlog.values_mut().rev().filter_map(Waiter::request);
        let newest_first = backlog.chain(self.window.iter_mut().rev());
        newest_first.take_while(|request| request.serial > through).for_each(QueuedRequest::unshare);
    }

    fn index(&self, number: u64) -> Option<usize> {
        let index = usize::try_from(number.checked_sub(self.base)?).ok()?;
        (index < self.window.len()).then_some(index)
    }

    fn request(&mut self, number: u64) -> Option<&mut QueuedRequest<R>> {
        let index = self.index(number)?;
        self.window.get_mut(index)
    }

    /// Marks a request as answered, and returns where its reply goes.
    pub(super) fn answer(&mut self, number: u64) -> Option<ReplyTo<R>> {
        let request = self.request(number)?;
        request.copies = request.copies.saturating_sub(1);
        request.answered = true;
        request.deadline = None;
        request.to.take()
    }

    /// Removes the answered requests at the front, and lowers `sent` by their count.
    pub(super) fn remove_answered(&mut self, sent: &mut usize) -> Released<R> {
        let count = self.window.iter().take_while(|request| request.answered).count();
        self.window.drain(..count);
        self.base += count as u64;
        *sent = sent.saturating_sub(count);
        self.refill(Released::default())
    }

    /// Records that a replica returned a copy without proposing it.
    pub(super) fn copy_returned(&mut self, number: u64, refusal: Option<Refusal>) {
        if let Some(request) = self.request(number) {
            request.copies = request.copies.saturating_sub(1);
            request.refusal = refusal.or(request.refusal);
        }
    }

    /// Records that a replica lost a copy that it may have proposed.
    pub(super) fn copy_lost(&mut self, number: u64) {
        if let Some(request) = self.request(number) {
            request.copies = request.copies.saturating_sub(1);
            request.maybe_proposed = true;
        }
    }

    /// Returns the index from which no request can have been proposed. Those requests can be renumbered.
    fn first_unsent(&self) -> usize {
        self.window.iter().rposition(QueuedRequest::may_be_proposed).map_or(0, |index| index + 1)
    }

    /// Removes a request that is too large for its replica, unless it may have been proposed, and lowers
    /// `sent` if the request was among the first `sent`. Also returns whether its number may be used again.
    pub(super) fn withdraw(
        &mut self,
        number: u64,
        bytes_max: usize,
        sent: &mut usize,
    ) -> (Released<R>, bool) {
        let mut released = Released::default();
        let index = self.index(number).filter(|index| !self.window[*index].may_be_proposed());
        let Some(index) = index else { return (released, false) };
        let number_is_free = index >= self.first_unsent();
        if let Some(mut request) = self.window.remove(index) {
            *sent -= usize::from(index < *sent);
            let error = RequestError::TooLarge { bytes: request.operation.len(), bytes_max };
            fail(&mut request, error, &mut self.late_replies, &mut released);
        }
        (self.refill(released), number_is_free)
    }

    /// Fails the requests whose deadline has passed.
    ///
    /// If neither a request nor any later one can have been proposed, it is removed: it was not executed,
    /// and its number is free again. Any other request is still sent until it is answered. Its caller
    /// learns that the outcome is unknown, and its reply is kept. `sent` is lowered by the removed
    /// requests that were among the first `sent`.
    pub(super) fn expire(&mut self, now: Instant, context: &TimeoutContext, sent: &mut usize) -> Released<R> {
        let mut released = Released::default();
        if self.earliest_deadline.is_none_or(|earliest| now < earliest) {
            return released;
        }
        let (unsent, was_sent) = (self.first_unsent(), *sent);
        let Self { client, window, backlog, late_replies, .. } = self;
        let (mut earliest, mut indices) = (None, 0..);
        let mut has_passed = |deadline: Option<Instant>| {
            earliest = earlier(earliest, deadline.filter(|deadline| now < *deadline));
            deadline.is_some_and(|deadline| deadline <= now)
        };
        window.retain_mut(|request| {
            let index = indices.next().unwrap_or(usize::MAX);
            if !has_passed(request.deadline) {
                return true;
            }
            request.deadline = None;
            let waited = now - request.submitted;
            if index >= unsent {
                fail(request, context.not_executed(waited, request.refusal), late_replies, &mut released);
                *sent -= usize::from(index < was_sent);
                return false;
            }
            if let Some(to) = request.to.take() {
                if to.is_caller() {
                    let (waiting, late) = Waiting::caller();
                    request.to = Some(ReplyTo::Waiter(waiting));
                    released.outdated.extend(late_replies.keep_reply(request.serial, late));
                }
                released.errors.push((to, context.unknown(waited, RequestId::new(*client, request.serial))));
            }
            true
        });
        let expired = backlog.iter().filter(|(_, waiter)| has_passed(waiter.deadline()));
        for serial in expired.map(|(serial, _)| *serial).collect::<Vec<_>>() {
            match backlog.remove(&serial) {
                Some(Waiter::Request(mut request)) => {
                    let error = RequestError::Overloaded { waited: now - request.submitted };
                    fail(&mut request, error, late_replies, &mut released);
                }
                Some(Waiter::Submit { wake, .. }) => released.woken.push(wake),
                None => {}
            }
        }
        self.earliest_deadline = earliest;
        self.refill(released)
    }

    /// Handles the eviction of the session. Requests that may have been executed in it fail with an
    /// unknown outcome. The others stay, and are numbered from 1.
    ///
    /// `witness` is the connection that reports the eviction, if its replica has applied every operation
    /// from the start of that connection up to the eviction. That replica would have answered every
    /// executed request. So a request that was sent only to it was not executed, and never will be.
    pub(super) fn evict(&mut self, witness: Option<u32>) -> Released<R> {
        let mut released = Released::default();
        let late_replies = &mut self.late_replies;
        // A session's requests are executed in order. All before an answered one were executed, and none
        // after one that was not.
        let mut executed = self.window.iter().rposition(|it| it.answered).map_or(0, |index| index + 1);
        let mut was_not_executed = false;
        self.window.retain_mut(|request| {
            let is_open = executed == 0;
            executed = executed.saturating_sub(1);
            let witnessed = witness.is_some_and(|connection| request.was_sent_only_on(connection));
            was_not_executed |= is_open && (witnessed || !request.may_be_proposed());
            if was_not_executed {
                request.start_over();
            } else if !request.answered {
                fail(request, RequestError::SessionEvicted, late_replies, &mut released);
            }
            was_not_executed
        });
        self.base = 1;
        self.refill(released)
    }

    /// Returns where the reply to an unanswered request goes.
    pub(super) fn caller_of(&mut self, serial: u64) -> Option<&mut Option<ReplyTo<R>>> {
        let request = match self.window.binary_search_by_key(&serial, |request| request.serial) {
            Ok(index) => &mut self.window[index],
            Err(_) => self.backlog.get_mut(&serial)?.request()?,
        };
        (!request.answered).then_some(&mut request.to)
    }

    /// Removes everything.
    pub(super) fn close(&mut self) -> Released<R> {
        let mut released = Released::default();
        self.earliest_deadline = None;
        let window = take(&mut self.window).into_iter().map(Waiter::Request);
        for waiter in window.chain(take(&mut self.backlog).into_values()) {
            match waiter {
                Waiter::Request(request) => {
                    let outcome =
                        if request.may_be_proposed() { Outcome::Unknown } else { Outcome::NotExecuted };
                    released.errors.extend(request.to.map(|to| (to, RequestError::Stopped { outcome })));
                }
                Waiter::Submit { wake, .. } => released.woken.push(wake),
            }
        }
        released
    }
}

/// Gives a request that leaves the queue its error, and keeps the error for `resolve`.
fn fail<R>(
    request: &mut QueuedRequest<R>,
    error: RequestError,
    late_replies: &mut LateReplies<R>,
    released: &mut Released<R>,
) {
    released.outdated.extend(late_replies.keep_error(request.serial, error.clone()));
    released.errors.extend(request.to.take().map(|to| (to, error)));
}

/// Returns the earlier of two times. `None` means never.
pub(super) fn earlier(a: Option<Instant>, b: Option<Instant>) -> Option<Instant> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}
