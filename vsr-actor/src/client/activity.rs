//! What a remote client's connection is doing. A slow connection must not be taken for a stalled one.

use std::{
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::time::Instant;

#[derive(Default)]
pub(crate) struct Activity {
    pub(crate) unanswered: Unanswered,
    /// A reply has arrived since requests were last sent.
    has_replied: AtomicBool,
    times: Mutex<Times>,
}

#[derive(Default)]
struct Times {
    moved: Option<Instant>,
    reply_moved: Option<Instant>,
    /// When requests were last sent, not counting those that joined others without any reply in between.
    sent: Option<Instant>,
    /// When the latest answered query was sent.
    answered: Option<Instant>,
}

impl Activity {
    fn times(&self) -> MutexGuard<'_, Times> {
        // No user code runs under this lock.
        self.times.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a part of a frame was read or written, and that the rest is still to come.
    pub(crate) fn moved(&self, is_reply: bool) {
        let (times, now) = (&mut *self.times(), Some(Instant::now()));
        times.moved = now;
        times.reply_moved = if is_reply { now } else { times.reply_moved };
    }

    pub(crate) fn sent(&self, requests: usize) {
        if self.has_replied.swap(false, Ordering::Relaxed) || self.unanswered.is_zero() {
            self.times().sent = Some(Instant::now());
        }
        self.unanswered.add(requests);
    }

    pub(crate) fn replied(&self) {
        self.unanswered.remove(1);
        self.has_replied.store(true, Ordering::Relaxed);
    }

    pub(crate) fn answered_query_of(&self, sent: Instant) {
        let times = &mut *self.times();
        times.answered = times.answered.max(Some(sent));
    }

    /// Returns the last progress of a transfer that may hold up the requests that were sent by `since`. Once a
    /// later query is answered, only a reply can.
    pub(super) fn moved_for_requests(&self, since: Instant) -> Option<Instant> {
        let times = self.times();
        if times.answered > Some(since) { times.reply_moved } else { times.moved }
    }

    /// Returns the last progress of a transfer, or `since` if that is later.
    pub(super) fn quiet_since(&self, since: Instant) -> Instant {
        self.times().moved.map_or(since, |moved| moved.max(since))
    }

    /// Returns whether it has unanswered requests, and has sent one or moved bytes within `time`.
    pub(crate) fn may_answer(&self, time: Duration) -> bool {
        let times = self.times();
        !self.unanswered.is_zero() && times.moved.max(times.sent).is_some_and(|at| at.elapsed() < time)
    }
}

/// Counts the copies of requests on a connection that have no outcome yet. It is an estimate that decides
/// only how long to wait, because an eviction ends any number of them.
#[derive(Default)]
pub(crate) struct Unanswered(AtomicUsize);

impl Unanswered {
    pub(crate) fn add(&self, count: usize) {
        self.0.fetch_add(count, Ordering::SeqCst);
    }

    pub(crate) fn remove(&self, count: usize) {
        let _ = self.0.fetch_update(Ordering::SeqCst, Ordering::SeqCst, |it| Some(it.saturating_sub(count)));
    }

    pub(crate) fn is_zero(&self) -> bool {
        self.0.load(Ordering::SeqCst) == 0
    }
}
