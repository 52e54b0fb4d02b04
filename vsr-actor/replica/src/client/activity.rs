//! What a remote client's connection is doing. A slow connection must not be taken for a stalled one.

use super::source::Stamp;
use parking_lot::{Mutex, MutexGuard};
use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    time::Duration,
};
use tokio::time::Instant;

#[derive(Default)]
pub(crate) struct Activity {
    pub(crate) unanswered: Unanswered,
    /// A reply has arrived since requests were last sent.
    has_replied: AtomicBool,
    latest: Mutex<Latest>,
}

#[derive(Default)]
struct Latest {
    moved: Option<Instant>,
    reply_moved: Option<Instant>,
    /// When requests were last sent, not counting those that joined others without any reply in between.
    sent: Option<Instant>,
    /// When the latest answered query was sent.
    answered: Option<Instant>,
    /// The generation and the number of a request that the replica has rejected since it was last sent.
    rejected: Option<(u32, u64)>,
}

impl Activity {
    fn latest(&self) -> MutexGuard<'_, Latest> {
        // No user code runs under this lock.
        self.latest.lock()
    }

    /// Records that a part of a frame was read or written, and that the rest is still to come.
    pub(crate) fn moved(&self, is_reply: bool) {
        let (latest, now) = (&mut *self.latest(), Some(Instant::now()));
        latest.moved = now;
        latest.reply_moved = if is_reply { now } else { latest.reply_moved };
    }

    /// Records the first number of a batch of requests.
    pub(crate) fn sends_from(&self, number: u64) {
        self.latest().rejected.take_if(|(_, rejected)| number <= *rejected);
    }

    pub(crate) fn rejected(&self, stamp: Stamp, number: u64) {
        self.latest().rejected = Some((stamp.generation, number));
    }

    pub(crate) fn sent(&self, requests: usize) {
        if self.has_replied.swap(false, Ordering::Relaxed) || self.unanswered.is_zero() {
            self.latest().sent = Some(Instant::now());
        }
        self.unanswered.add(requests);
    }

    pub(crate) fn replied(&self) {
        self.unanswered.remove(1);
        self.has_replied.store(true, Ordering::Relaxed);
    }

    pub(crate) fn answered_query_of(&self, sent: Instant) {
        let latest = &mut *self.latest();
        latest.answered = latest.answered.max(Some(sent));
    }

    /// Returns the last progress of a transfer that may hold up the requests that were sent by `since`. Once a
    /// later query is answered, only a reply can.
    pub(super) fn moved_for_requests(&self, since: Instant) -> Option<Instant> {
        let latest = self.latest();
        if latest.answered > Some(since) { latest.reply_moved } else { latest.moved }
    }

    /// Returns the last progress of a transfer, or `since` if that is later.
    pub(super) fn quiet_since(&self, since: Instant) -> Instant {
        self.latest().moved.map_or(since, |moved| moved.max(since))
    }

    /// Returns whether it has unanswered requests, and has sent one or moved bytes within `time`. A request that
    /// it has rejected is excepted, even while those behind it are still being uploaded.
    pub(crate) fn may_answer(&self, stamp: Stamp, number: u64, time: Duration) -> bool {
        let latest = self.latest();
        !self.unanswered.is_zero()
            && latest.rejected != Some((stamp.generation, number))
            && latest.moved.max(latest.sent).is_some_and(|at| at.elapsed() < time)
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
        let _ = self
            .0
            .try_update(Ordering::SeqCst, Ordering::SeqCst, |it| Some(it.saturating_sub(count)));
    }

    pub(crate) fn is_zero(&self) -> bool {
        self.0.load(Ordering::SeqCst) == 0
    }
}
