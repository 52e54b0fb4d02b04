//! A session as its home sees it: where requests are taken from, and where to tell what became of them.

use super::{Pumped, Session, State};
use crate::{client::queue::Deferred, hint::unlikely, replies::Callers};
use std::{
    ops::Range,
    sync::{Arc, MutexGuard, atomic::Ordering},
};
use vsr_core::{OpNumber, Refusal, Request, Run, SessionId};

/// A notification: a session has requests that were not sent yet. The replica takes them from the session itself, as many as it has room
/// for, so a session waits in the queue once, however many requests it has. One that is dropped tells the session that nobody took them.
pub(crate) struct SessionReady<R> {
    /// Nothing once all is taken.
    session: Option<Arc<Session<R>>>,
    /// Which of the client's homes was notified.
    home: u32,
}

impl<R> SessionReady<R> {
    pub(in crate::client) fn new(session: &Arc<Session<R>>, home: u32) -> Self {
        Self { session: Some(session.clone()), home }
    }

    /// Takes up to `max` requests: as a run, or else `into` the list. Each is a copy that the replica answers for from now on, to the session that is
    /// returned.
    pub(crate) fn take(
        &mut self,
        max: usize,
        into: &mut Vec<Request>,
    ) -> Option<(SessionRef<R>, Option<Run>)> {
        let session = self.session.take()?;
        let (generation, run, more) = {
            let mut state = session.state_with_batches();
            if state.home_number == self.home {
                let run = session.hand_out_batch(&mut state, max);
                state.hand_out(max, into);
                session.note_load(&mut state);
                state.notified = false;
                // What came while the run was made is no backlog: it is announced like anything new.
                let more = if run.is_some() {
                    state.pump(&session, None) != Pumped::All
                } else {
                    state.has_unsent()
                };
                state.notified |= more;
                (state.generation, run, more)
            } else {
                (state.generation, None, false)
            }
        };
        self.session = more.then(|| session.clone());
        Some((SessionRef { session, generation, home: self.home }, run))
    }

    /// Whether there are more requests, for another time.
    pub(crate) fn has_more(&self) -> bool {
        self.session.is_some()
    }
}

impl<R> Drop for SessionReady<R> {
    fn drop(&mut self) {
        let Some(session) = self.session.take() else { return };
        unlikely();
        {
            let mut state = session.state();
            if state.home_number != self.home {
                return;
            }
            state.notified = false;
        }
        session.nudge.notify_one();
    }
}

/// Whose requests a replica has: a client's, in one of its sessions. For each copy of a request that was [taken](SessionReady::take) the
/// replica says once what became of it. Until then the request may be executed, for all that the client knows.
pub(crate) struct SessionRef<R> {
    session: Arc<Session<R>>,
    generation: u32,
    /// Which of the client's homes the replica is.
    home: u32,
}

impl<R> SessionRef<R> {
    /// The client's state, unless it has begun another session since.
    fn state(&self) -> Option<MutexGuard<'_, State<R>>> {
        Some(self.session.state()).filter(|state| state.generation == self.generation)
    }

    /// Whether the client is still there.
    pub(crate) fn is_open(&self) -> bool {
        !self.session.state().closed
    }

    /// The session is open.
    pub(crate) fn registered(&self, id: SessionId) {
        {
            let Some(mut state) = self.state().filter(|state| state.id.is_none()) else { return };
            (state.id, state.registering) = (Some(id), false);
            state.register_refusal = None;
            state.progress = true;
        }
        self.session.nudge.notify_one();
    }

    /// The replica did not register the session. The driver tries again later.
    pub(crate) fn refuse_registration(&self, refusal: Refusal) {
        if let Some(mut state) = self.state() {
            state.register_refusal = Some(refusal);
        }
    }

    /// Requests are executed, at `op` or before. Whom to tell of each; nobody, if another copy brought the reply or the caller was told
    /// something else.
    pub(crate) fn complete(
        &self,
        numbers: Range<u64>,
        op: OpNumber,
        is_alone: bool,
        callers: &mut Vec<Callers<R>>,
    ) {
        let freed = {
            let mut state = self.session.state_with_batches();
            if state.generation != self.generation {
                unlikely();
                return callers.extend(numbers.map(|_| Callers::One(None)));
            }
            state.progress = true;
            let behind = state.queue.end().clamp(numbers.start, numbers.end);
            let mut freed = state.answer(numbers.start..behind, callers);
            if behind < numbers.end {
                freed += self.session.answer_batched(&mut state, behind..numbers.end, callers);
            }
            freed
        };
        self.session.saw(op);
        if self.session.is_alone() != is_alone {
            self.session.is_alone.store(is_alone, Ordering::Relaxed);
        }
        if freed > 0 {
            self.session.room.add_permits(freed);
        }
    }

    /// The replica did not take the copy, and might take another one later.
    pub(crate) fn refuse(&self, number: u64, refusal: Refusal) {
        if let Some(mut state) = self.state() {
            state.queue.came_back(number, Some(refusal));
        }
    }

    /// The replica will never take the request: it takes `bytes_max` at most, as it is configured with a smaller limit than the client was.
    pub(crate) fn too_large(&self, number: u64, bytes_max: usize) -> Deferred<R> {
        let deferred = {
            let Some(mut state) = self.state() else { return Deferred::default() };
            let state = &mut *state;
            state.queue.came_back(number, None);
            let (deferred, number_is_free) = state.queue.withdraw(number, bytes_max, &mut state.sent);
            // A number cannot be skipped, and this one will never be taken here: the session has come to its end.
            if number_is_free { deferred } else { deferred.and(state.start_over(None)) }
        };
        self.session.nudge.notify_one();
        self.session.make_room(deferred)
    }

    /// Copies are gone that may have been proposed. So is a registration, of which nobody need be told: the next attempt registers again; at
    /// once would be for ever, if this one was replaced by that attempt.
    pub(crate) fn lose(&self, numbers: impl Iterator<Item = u64>) {
        {
            let Some(mut state) = self.state() else { return };
            numbers.for_each(|number| state.queue.vanished(number));
        }
        self.session.nudge.notify_one();
    }

    /// The session is gone: what may have been executed is unknown, the rest goes to a new session (P7). `saw_all`: the replica has applied
    /// every operation since it took the requests, up to the eviction. Copies of `unheard` were taken just now, and go no further.
    pub(crate) fn evict(&self, saw_all: bool, unheard: impl Iterator<Item = u64>) -> Deferred<R> {
        let deferred = {
            let Some(mut state) = self.state() else { return Deferred::default() };
            unheard.for_each(|number| state.queue.came_back(number, None));
            state.start_over(saw_all.then_some(self.home))
        };
        self.session.nudge.notify_one();
        self.session.make_room(deferred)
    }
}
