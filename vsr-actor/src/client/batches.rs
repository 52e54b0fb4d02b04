//! The latest requests of a busy session, as long as nothing unusual happens to them: each is sent once, and they are answered in order.
//!
//! They follow those of the [`Queue`], and have no place of their own there. Whatever else is to be done, be it a retry, a refusal or a look at the
//! deadlines, [moves them there](Batches::unpack) first. So the rules of a session are in the queue alone.

use super::{
    queue::{Queue, after},
    reply_slots::{SlotReceiver, SlotSenders},
    scratch::store,
    shards::{Call, Collector, NewCall, Shards},
};
use crate::replies::Callers;
use bytes::Bytes;
use std::{collections::VecDeque, task::Waker, time::Duration};
use vsr_core::{Batch, RequestNumber, Run, SessionId};

pub(super) struct Batches<R> {
    /// That of all calls, counted from the `since` of each.
    deadline: Duration,
    /// Given to the home of now, in order.
    sent: VecDeque<Call>,
    /// Who waits for those.
    callers: VecDeque<SlotSenders<R>>,
    /// Of each batch in `sent`: how many calls are left of it, and its body, which ends with their operations.
    bodies: VecDeque<(usize, Bytes)>,
    unsent: Collector<R>,
}

impl<R> Batches<R> {
    pub(super) fn new() -> Self {
        Self {
            deadline: Duration::ZERO,
            sent: VecDeque::new(),
            callers: VecDeque::new(),
            bodies: VecDeque::new(),
            unsent: Collector::new(),
        }
    }

    /// Whether no call came since the last were unpacked.
    pub(super) fn are_unused(&self) -> bool {
        self.unsent.is_unused()
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.unsent.has_open()
    }

    pub(super) fn sent(&self) -> usize {
        self.sent.len()
    }

    pub(super) fn accept(&self, deadline: Duration) -> bool {
        self.are_unused() || self.deadline == deadline
    }

    /// Takes a call whose deadline is [accepted](Self::accept), and lets this thread leave more in its shard. Where its reply will be.
    pub(super) fn open(&mut self, shards: &Shards<R>, call: NewCall<'_>, waker: Waker) -> SlotReceiver<R> {
        self.deadline = call.deadline;
        self.unsent.open(shards, call, waker)
    }

    /// Gives out all that is unsent, unless it is more than `max`.
    pub(super) fn hand_out(
        &mut self,
        shards: &Shards<R>,
        session: SessionId,
        queue: &Queue<R>,
        max: usize,
    ) -> Option<Run> {
        let (count, bytes) = self.unsent.collect(shards, max)?;
        let first = RequestNumber(queue.end() + self.sent.len() as u64);
        // No larger than they have to be: the log keeps them.
        let mut batch = Batch::new(session, first, RequestNumber(queue.base()), count);
        let mut body = Vec::with_capacity(bytes);
        self.unsent.merge(&mut self.callers, |calls, operations| {
            let mut end = body.len();
            for call in calls {
                self.sent.push_back(*call);
                end += call.bytes;
                batch.push(call.checksum, end as u32);
            }
            body.extend_from_slice(operations);
        });
        let run = Run::from_batch(batch, body.into()).expect("an open shard has a call");
        self.bodies.push_back((count, run.body().clone()));
        self.unsent.close_empty(shards);
        Some(run)
    }

    /// The first `count` of those that were sent are answered, and leave. Who waits for them is added to `callers`.
    pub(super) fn answer(&mut self, count: usize, callers: &mut Vec<Callers<R>>) {
        let mut left = count;
        while let Some((calls, _)) = self.bodies.front_mut() {
            if left < *calls {
                *calls -= left;
                break;
            }
            left -= *calls;
            self.bodies.pop_front();
        }
        self.sent.drain(..count);
        SlotSenders::split_off(&mut self.callers, count, |senders| callers.push(Callers::Batched(senders)));
    }

    /// Moves all calls to the end of `queue`. How many of them were sent, to `home`.
    pub(super) fn unpack(&mut self, shards: &Shards<R>, queue: &mut Queue<R>, home: u32) -> usize {
        let (before, sent) = (queue.len(), self.sent.len());
        let mut calls = Vec::new();
        for (count, body) in self.bodies.drain(..) {
            let bytes: usize = self.sent.range(..count).map(|call| call.bytes).sum();
            let mut operations = body.slice(body.len() - bytes..);
            calls.extend(self.sent.drain(..count).map(|call| (call, operations.split_to(call.bytes))));
        }
        self.unsent.close(shards, &mut self.callers, |unsent, mut operations| {
            for call in unsent {
                let operation = operations.split_off(..call.bytes).expect("each call has its operation");
                calls.push((*call, store(operation)));
            }
        });
        for (caller, (Call { checksum, since, .. }, operation)) in self.callers.drain(..).flatten().zip(calls)
        {
            queue.push(operation, checksum, caller.into(), since, after(since, self.deadline), None);
        }
        (before..before + sent).for_each(|index| queue.at(index).went_out(home));
        sent
    }
}
