//! A session with many requests under way keeps them in [`Batches`](crate::client::batches::Batches): when that begins and ends.

use super::{Pumped, Session, State};
use crate::{
    client::{
        queue::after,
        reply_slots::SlotReceiver,
        scratch::SHARED_BYTES_MAX,
        shards::{NewCall, Shards},
    },
    replies::Callers,
};
use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering},
    task::Waker,
    time::Duration,
};
use tokio::time::Instant;
use vsr_core::{Run, SessionId, checksum};

/// So many requests under way make a session busy. It stays so while the home comes a few more times: it may come for the first caller of many.
const BUSY_FROM: usize = 16;
const BUSY_FOR: u8 = 4;

impl<R> Session<R> {
    #[inline]
    pub(in crate::client) fn is_busy(&self) -> bool {
        self.is_busy.load(Ordering::Relaxed)
    }

    #[inline]
    fn shards(&self) -> &Shards<R> {
        self.shards.get_or_init(Shards::new)
    }

    /// The [order](NewCall::order) of a call that begins. To be asked right after its permit of `room` was taken, which is in the same cache line.
    #[inline]
    pub(in crate::client) fn next_call(&self) -> u64 {
        self.calls.fetch_add(1, Ordering::Relaxed)
    }

    /// [`submit`](Self::submit) for a request without a trace, whose name nobody needs. Nothing, if it cannot be part of a batch.
    /// The task of `waker` has to poll the result at once.
    #[inline(always)]
    pub(in crate::client) fn add_to_batch(
        self: &Arc<Self>,
        order: u64,
        operation: &[u8],
        since: Instant,
        deadline: Duration,
        waker: Waker,
    ) -> Option<SlotReceiver<R>> {
        // It would be copied under the lock.
        if operation.len() > SHARED_BYTES_MAX {
            return None;
        }
        let call = NewCall { order, operation, checksum: checksum(operation), since, deadline };
        self.shards().push(call, waker).map_or_else(|waker| self.open_shard(call, waker), Some)
    }

    #[inline(never)]
    fn open_shard(self: &Arc<Self>, call: NewCall<'_>, waker: Waker) -> Option<SlotReceiver<R>> {
        let mut state = self.state_with_batches();
        // Then also for the calls that follow it in the shard: the driver closes that when it looks.
        let driver_is_in_time = state.wake_at.is_some_and(|at| at <= after(call.since, call.deadline));
        if !(self.is_busy() && driver_is_in_time && state.batches.accept(call.deadline)) {
            return None;
        }
        let reply = state.batches.open(self.shards(), call, waker);
        let pumped = state.pump(self, None);
        drop(state);
        if pumped == Pumped::Full {
            self.nudge.notify_one();
        }
        Some(reply)
    }

    /// What is in the shards, as one run. If that would have more than `max` requests, they are in the queue afterwards.
    #[inline]
    pub(super) fn hand_out_batch(&self, state: &mut State<R>, max: usize) -> Option<Run> {
        let id = state.id.filter(|_| state.batches.has_unsent())?;
        self.hand_out_shards(state, id, max)
    }

    #[inline(never)]
    fn hand_out_shards(&self, state: &mut State<R>, id: SessionId, max: usize) -> Option<Run> {
        let run = state.batches.hand_out(self.shards(), id, &state.queue, max);
        if run.is_none() {
            self.unpack(state);
        }
        run
    }

    /// The home has taken requests: decides where the next ones go.
    #[inline]
    pub(super) fn note_load(&self, state: &mut State<R>) {
        let are_many = state.sent + state.batches.sent() >= BUSY_FROM;
        state.busy_for = if are_many { BUSY_FOR } else { state.busy_for.saturating_sub(1) };
        if self.is_busy() {
            if state.busy_for == 0 {
                self.unpack(state);
            }
        } else if are_many && state.sent == state.queue.len() {
            self.is_busy.store(true, Ordering::Relaxed);
        }
    }

    /// Answers requests that are behind the queue. How many requests have left.
    #[inline(never)]
    pub(super) fn answer_batched(
        &self,
        state: &mut State<R>,
        numbers: Range<u64>,
        callers: &mut Vec<Callers<R>>,
    ) -> usize {
        let count = (numbers.end - numbers.start) as usize;
        let are_the_oldest = numbers.start == state.queue.base() && count <= state.batches.sent();
        if !are_the_oldest {
            self.unpack(state);
            return state.answer(numbers, callers);
        }
        state.batches.answer(count, callers);
        state.queue.skip(count);
        count
    }

    /// Moves all requests to the queue. Later ones go there too, until the home has come again.
    #[inline(never)]
    pub(super) fn unpack(&self, state: &mut State<R>) {
        self.is_busy.store(false, Ordering::Relaxed);
        if !state.batches.are_unused() {
            state.sent += state.batches.unpack(self.shards(), &mut state.queue, state.home_number);
        }
    }
}
