//! The unanswered requests of one session: their order, their numbers and their deadlines.
//!
//! At most `window_max` requests have numbers and may be sent. Further calls wait in the backlog. A place
//! that becomes free goes to the first of them: a `request` moves in at once, and a `submit` gets a
//! reservation. If a reservation stays unused, the calls behind it stop waiting for it. So a future that is
//! not polled delays the others only briefly.

use super::{
    backlog::{Backlog, Waiter},
    late_replies::LateReplies,
    queued_request::QueuedRequest,
    source::Rejection,
};
use crate::{
    Outcome, PrimaryHint, ReplyTo, RequestError, RequestId, state_machine::replies::ReplyReceiver,
};
use std::{
    collections::{BTreeSet, VecDeque},
    mem::take,
    sync::Arc,
    time::Duration,
};
use tokio::{sync::oneshot, time::Instant};
use vsr_core::{Refusal, ReplicaId};

const PATIENCE_MIN: Duration = Duration::from_millis(10);
const PATIENCE_MAX: Duration = Duration::from_millis(640);

pub(super) struct RequestQueue<R> {
    /// The client part of request ids.
    client: u64,
    /// Counts entries from 1. Unlike request numbers, it does not start over in a new session.
    last_serial: u64,
    /// The number of the first request in `window`.
    base: u64,
    /// Requests with consecutive numbers, at most `window_max`.
    window: VecDeque<QueuedRequest<R>>,
    window_max: usize,
    /// Whether the window has a rejected request. Nothing behind that request is sent.
    has_rejected: bool,
    /// Empty unless all places are taken.
    backlog: Backlog<R>,
    /// The serials of `submit` calls that were woken for a place, and have not claimed it yet.
    reserved: BTreeSet<u64>,
    /// The reservation that the driver checks next, and when.
    watched: Option<(u64, Instant)>,
    /// How long a reservation may stay unused.
    patience: Duration,
    /// Places whose callers are encoding their requests right now.
    claimed: usize,
    /// Outcomes that `resolve` may still ask for.
    pub(super) late_replies: LateReplies<R>,
    /// No deadline in the window is earlier.
    earliest_deadline: Option<Instant>,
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
    /// Requests whose callers have left while they waited for the window.
    abandoned: Vec<QueuedRequest<R>>,
}

/// What the error of an expired request reports, besides the time waited.
#[derive(Clone, Debug, Default)]
pub(super) struct TimeoutContext {
    /// Applies to the requests that have no refusal of their own.
    pub(super) refusal: Option<Refusal>,
    /// Why a remote client has no connection, if it was refused.
    pub(super) refused: Option<String>,
    pub(super) hint: Option<PrimaryHint>,
    /// A replica that has failed, and the reason.
    pub(super) failure: Option<(ReplicaId, Arc<str>)>,
}

impl TimeoutContext {
    /// Returns the error for a request that may have been executed.
    fn unknown(&self, waited: Duration, request: RequestId) -> RequestError {
        match self.failure.clone() {
            Some((replica, reason)) => {
                RequestError::ReplicaFailed { waited, request, replica, reason }
            }
            None => RequestError::Deadline { waited, request },
        }
    }

    /// Returns the error for a request that no replica can have proposed.
    fn not_executed(&self, waited: Duration, refusal: Option<Refusal>) -> RequestError {
        if let Some(reason) = self.refused.clone() {
            return RequestError::Refused { reason };
        }
        match refusal.or(self.refusal) {
            Some(Refusal::Overloaded | Refusal::OutsideWindow) => {
                RequestError::Overloaded { waited }
            }
            Some(Refusal::NoPrimary | Refusal::TooLarge | Refusal::Behind) | None => {
                RequestError::NoPrimary { waited, hint: self.hint }
            }
        }
    }
}

impl<R> Default for Released<R> {
    fn default() -> Self {
        Self { errors: Vec::new(), woken: Vec::new(), outdated: Vec::new(), abandoned: Vec::new() }
    }
}

impl<R> Released<R> {
    /// Fails a request with `error`. A `submit` is only woken, and finds the reason itself.
    fn reject(&mut self, waiter: Waiter<R>, error: impl FnOnce(&QueuedRequest<R>) -> RequestError) {
        match waiter {
            Waiter::Request(mut request) => {
                self.errors.extend(request.to.take().map(|to| (to, error(&request))))
            }
            Waiter::Submit(wake) => self.woken.push(wake),
        }
    }

    /// Logs the errors that no caller receives.
    pub(crate) fn warn_of_detached(&self) {
        let mut detached = self.errors.iter().filter(|(to, _)| matches!(to, ReplyTo::Nobody));
        if let Some((_, error)) = detached.next() {
            warn_of_detached(1 + detached.count(), error);
        }
    }

    pub(super) fn and(mut self, more: Self) -> Self {
        self.errors.extend(more.errors);
        self.woken.extend(more.woken);
        self.outdated.extend(more.outdated);
        self.abandoned.extend(more.abandoned);
        self
    }
}

impl<R> RequestQueue<R> {
    pub(super) fn new(client: u64, window_max: usize) -> Self {
        Self {
            client,
            last_serial: 0,
            base: 1,
            window: VecDeque::new(),
            window_max,
            has_rejected: false,
            backlog: Backlog::new(),
            reserved: BTreeSet::new(),
            watched: None,
            patience: PATIENCE_MIN,
            claimed: 0,
            late_replies: LateReplies::new(window_max),
            earliest_deadline: None,
        }
    }

    /// Changes the size of the window, once a remote client has learned its group's.
    pub(super) fn resize(&mut self, window_max: usize) -> Released<R> {
        (self.window_max, self.late_replies.max) = (window_max, window_max);
        self.refill(Released::default())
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

    pub(super) fn needs_backpressure(&self) -> bool {
        self.backlog.needs_backpressure()
    }

    pub(super) fn is_full(&self) -> bool {
        self.window.len() + self.reserved.len() + self.claimed >= self.window_max
    }

    pub(super) fn at(&mut self, index: usize) -> &mut QueuedRequest<R> {
        &mut self.window[index]
    }

    /// Returns when the oldest unanswered request was made.
    pub(super) fn oldest(&self) -> Option<Instant> {
        self.window.front().map(|request| request.submitted)
    }

    pub(super) fn earliest_deadline(&self) -> Option<Instant> {
        earlier(self.earliest_deadline, self.backlog.earliest_deadline())
    }

    pub(super) fn next_serial(&mut self) -> u64 {
        self.last_serial += 1;
        self.last_serial
    }

    /// Adds a request to the window if there is a place, and to the backlog otherwise. Returns whether it
    /// has to wait.
    #[inline]
    pub(super) fn push(&mut self, request: QueuedRequest<R>, has_claimed: bool) -> bool {
        self.claimed -= usize::from(has_claimed);
        let must_wait = !has_claimed && self.is_full();
        match request.deadline {
            Some(deadline) if must_wait => {
                self.backlog.insert(request.serial, deadline, Waiter::Request(request))
            }
            _ => self.enter_window(request),
        }
        must_wait
    }

    #[inline]
    fn enter_window(&mut self, request: QueuedRequest<R>) {
        self.earliest_deadline = earlier(self.earliest_deadline, request.deadline);
        self.window.push_back(request);
    }

    /// Claims a place for a new call, unless it would overtake a waiting one.
    pub(super) fn claim_free(&mut self) -> bool {
        let has_place = !self.is_full();
        self.claimed += usize::from(has_place);
        has_place
    }

    /// Claims a place for a call that has waited. It may take one that is reserved for another call, so
    /// that calls on a slow executor cannot keep each other out of an empty window.
    pub(super) fn claim_after_waiting(&mut self, serial: u64) -> bool {
        if self.reserved.remove(&serial) {
            self.patience = PATIENCE_MIN;
        }
        let has_place = self.window.len() + self.claimed < self.window_max;
        self.claimed += usize::from(has_place);
        has_place
    }

    /// Frees a claimed place that is not used after all.
    pub(super) fn unclaim(&mut self) -> Released<R> {
        self.claimed -= 1;
        self.refill(Released::default())
    }

    /// Adds a call of `submit` to the backlog.
    pub(super) fn wait(&mut self, serial: u64, deadline: Instant, wake: oneshot::Sender<()>) {
        self.backlog.insert(serial, deadline, Waiter::Submit(wake));
    }

    /// Removes a call from the backlog, or passes its reservation on. Also returns whether it had one.
    pub(super) fn cancel(&mut self, serial: u64) -> (Option<Waiter<R>>, Released<R>, bool) {
        let (waiter, had_place) = (self.backlog.remove(serial), self.reserved.remove(&serial));
        (waiter, self.refill(Released::default()), had_place)
    }

    /// Returns whether the driver must run to start watching a reservation.
    pub(super) fn has_unwatched_reservations(&self) -> bool {
        self.watched.is_none() && !self.reserved.is_empty()
    }

    /// Revokes all reservations if one has stayed unused for too long. Also returns when to check again.
    pub(super) fn check_reservations(&mut self, now: Instant) -> (Released<R>, Option<Instant>) {
        let mut released = Released::default();
        if self
            .watched
            .take_if(|(_, at)| *at <= now)
            .is_some_and(|(serial, _)| self.reserved.contains(&serial))
        {
            self.reserved.clear();
            // The call may only be slow, and must eventually get a place against a stream of requests.
            self.patience = (self.patience * 2).min(PATIENCE_MAX);
            // The next calls may be futures of the same task, so they are woken without reservations.
            released = self.refill_with(released, false);
        }
        self.watched =
            self.watched.or_else(|| Some((*self.reserved.first()?, now + self.patience)));
        (released, self.watched.map(|(_, at)| at))
    }

    /// Gives free places to the backlog. Every method that frees a place ends with this.
    fn refill(&mut self, released: Released<R>) -> Released<R> {
        self.refill_with(released, true)
    }

    fn refill_with(&mut self, mut released: Released<R>, reserves: bool) -> Released<R> {
        if self.window.is_empty() {
            self.earliest_deadline = None;
        }
        while !self.is_full()
            && let Some((serial, waiter)) = self.backlog.pop_first()
        {
            match waiter {
                Waiter::Request(request) if request.is_abandoned() => {
                    released.abandoned.push(request)
                }
                Waiter::Request(request) => self.enter_window(request),
                Waiter::Submit(wake) => {
                    self.reserved.extend(reserves.then_some(serial));
                    released.woken.push(wake);
                }
            }
        }
        released
    }

    /// Gives each operation its own memory. Requests that may wait for long must not keep blocks alive
    /// that other sessions have filled.
    pub(super) fn unshare(&mut self) {
        self.backlog.unshare();
        self.window.iter_mut().for_each(QueuedRequest::unshare);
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
            if refusal.is_some() && request.maybe_proposed {
                // The replica no longer waits for the request, so it would not answer if an earlier copy
                // were executed now.
                request.lose_witness();
            }
        }
    }

    /// Marks a request that the current replica has refused.
    pub(super) fn mark_returned(&mut self, number: u64) {
        self.request(number).into_iter().for_each(|request| request.is_returned = true);
    }

    /// Returns the index of the first of the `sent` requests that the current replica has refused.
    pub(super) fn first_returned(&self, sent: usize) -> Option<usize> {
        // A port refuses all that is behind a request that it has rejected.
        let sent = self.window.iter().take(sent.min(self.sendable()));
        sent.take_while(|it| !it.is_contested).position(|it| it.is_returned && !it.answered)
    }

    /// Records that a request was executed, although its outcome is ignored.
    pub(super) fn ignore_outcome(&mut self, number: u64) {
        self.copy_lost(number);
        self.request(number).into_iter().for_each(QueuedRequest::lose_witness);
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

    /// Returns how many requests at the front of the window may be sent.
    pub(super) fn sendable(&self) -> usize {
        self.first_rejected().unwrap_or(self.window.len()).min(self.window_max)
    }

    fn first_rejected(&self) -> Option<usize> {
        self.has_rejected
            .then(|| self.window.iter().position(|request| request.is_rejected))
            .flatten()
    }

    /// Returns whether a rejected request is the next one of the session.
    pub(super) fn is_blocked(&self) -> bool {
        self.window.front().is_some_and(|it| it.is_rejected || it.is_in_doubt())
    }

    /// Fails a request whose copy a replica has rejected, unless another copy may have been proposed. Then it
    /// waits for the outcome of that one.
    pub(super) fn reject(&mut self, number: u64, rejection: Rejection) -> Released<R> {
        let mut released = Released::default();
        let Some(request) = self.index(number).map(|index| &mut self.window[index]) else {
            return released;
        };
        if request.may_be_proposed() {
            request.is_contested = !request.answered;
            return released;
        }
        (request.is_rejected, request.deadline, self.has_rejected) = (true, None, true);
        let error = rejection.into_error(request.operation.len());
        fail(request, error, &mut self.late_replies, &mut released);
        released
    }

    /// Removes the rejected requests and renumbers those behind them, if none of those can have been
    /// proposed. Lowers `sent`, so that they are sent again.
    pub(super) fn remove_rejected(&mut self, sent: &mut usize) -> Option<Released<R>> {
        let index = self.first_rejected().filter(|index| *index >= self.first_unsent())?;
        self.window.retain(|request| !request.is_rejected);
        (self.has_rejected, *sent) = (false, index.min(*sent));
        Some(self.refill(Released::default()))
    }

    /// Fails the requests whose deadline has passed.
    ///
    /// If neither a request nor any later one can have been proposed, it is removed: it was not executed,
    /// and its number is free again. Any other request is still sent until it is answered. Its caller
    /// learns that the outcome is unknown, and its reply is kept. `sent` is lowered by the removed
    /// requests that were among the first `sent`.
    pub(super) fn expire(
        &mut self,
        now: Instant,
        context: &TimeoutContext,
        sent: &mut usize,
    ) -> Released<R> {
        let mut released = Released::default();
        while let Some(waiter) = self.backlog.pop_expired(now) {
            released.reject(waiter, |request| RequestError::Overloaded {
                waited: now - request.submitted,
            });
        }
        if self.earliest_deadline.is_none_or(|earliest| now < earliest) {
            return released;
        }
        let (unsent, was_sent) = (self.first_unsent(), *sent);
        let Self { client, window, late_replies, .. } = self;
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
                fail(
                    request,
                    context.not_executed(waited, request.refusal),
                    late_replies,
                    &mut released,
                );
                *sent -= usize::from(index < was_sent);
                return false;
            }
            if let Some(to) = request.to.take() {
                if let Some((waiting, late)) = to.late_recipient() {
                    request.to = Some(ReplyTo::Waiter(waiting));
                    released.outdated.extend(late_replies.keep_reply(request.serial, late));
                }
                released
                    .errors
                    .push((to, context.unknown(waited, RequestId::new(*client, request.serial))));
            }
            true
        });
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
        let mut executed =
            self.window.iter().rposition(|it| it.answered).map_or(0, |index| index + 1);
        let mut was_not_executed = false;
        self.window.retain_mut(|request| {
            let is_open = executed == 0;
            executed = executed.saturating_sub(1);
            let witnessed = witness.is_some_and(|connection| request.was_sent_only_on(connection));
            was_not_executed |= is_open && (witnessed || !request.may_be_proposed());
            if was_not_executed {
                request.start_over();
            } else if !request.answered && !request.is_rejected {
                fail(request, RequestError::SessionEvicted, late_replies, &mut released);
            }
            was_not_executed && !request.is_rejected
        });
        (self.base, self.has_rejected) = (1, false);
        self.refill(released)
    }

    /// Returns where the reply to an unanswered request goes.
    pub(super) fn caller_of(&mut self, serial: u64) -> Option<&mut Option<ReplyTo<R>>> {
        let request = self.window.iter_mut().find(|request| request.serial == serial)?;
        (!request.answered).then_some(&mut request.to)
    }

    /// Removes everything.
    pub(super) fn close(&mut self) -> Released<R> {
        let mut released = Released::default();
        self.earliest_deadline = None;
        // From now on no call waits, so that each one reaches the error of the closed session.
        self.window_max = usize::MAX;
        let window = take(&mut self.window).into_iter().map(Waiter::Request);
        for waiter in window.chain(std::iter::from_fn(|| Some(self.backlog.pop_first()?.1))) {
            released.reject(waiter, |request| RequestError::Stopped {
                outcome: if request.may_be_proposed() {
                    Outcome::Unknown
                } else {
                    Outcome::NotExecuted
                },
            });
        }
        released
    }
}

pub(super) fn warn_of_detached(count: usize, error: &RequestError) {
    tracing::warn!(target: "vsr::client", count, %error, "requests without a caller have failed");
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
