//! Reads that bypass the log. Reads that arrive while a batch is in flight form the next batch. Only one
//! batch is in flight, so that a later read never sees an older state than an earlier one.

use crate::server::work::{Failure, ReadFuture};
use crate::store::{Operation, Reply};
use std::{
    collections::VecDeque,
    task::{Context, Poll, ready},
};

/// A batch blocks the replica, so it is closed once its keys have this many bytes.
const BATCH_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub(super) struct Reads {
    gathered: VecDeque<Operation>,
    /// With the number of its operations.
    running: Option<(ReadFuture, usize)>,
    ready: VecDeque<Result<Reply, Failure>>,
    op: Option<u64>,
}

impl Reads {
    pub(super) fn is_empty(&self) -> bool {
        self.gathered.is_empty() && self.running.is_none() && self.ready.is_empty()
    }

    pub(super) fn op(&self) -> Option<u64> {
        self.op
    }

    pub(super) fn gather(&mut self, operation: Operation) {
        self.gathered.push_back(operation);
    }

    pub(super) fn start(&mut self, read_batch: impl FnOnce(Vec<Operation>) -> ReadFuture) {
        if self.running.is_none() && !self.gathered.is_empty() {
            let operations: Vec<Operation> = self.gathered.drain(..self.next_batch()).collect();
            let count = operations.len();
            self.running = Some((read_batch(operations), count));
        }
    }

    /// Returns the size of the next batch. An operation that visits many keys forms a batch by itself.
    fn next_batch(&self) -> usize {
        let mut bytes = 0;
        let short = self.gathered.iter().take_while(|operation| {
            let fits = bytes < BATCH_BYTES_MAX && !operation.is_walk();
            bytes += operation.size();
            fits
        });
        short.count().max(1)
    }

    /// Polls for the next reply. Stays pending if no batch was started.
    pub(super) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Reply, Failure>> {
        if self.ready.is_empty()
            && let Some((read_batch, count)) = &mut self.running
        {
            let count = *count;
            let seen = ready!(read_batch.as_mut().poll(context));
            self.running = None;
            match seen {
                Ok((replies, op)) => {
                    self.op = Some(op);
                    self.ready.extend(replies.into_iter().map(Ok));
                }
                Err(error) => self.ready.extend((0..count).map(|_| Err(error.clone()))),
            }
        }
        self.ready.pop_front().map_or(Poll::Pending, Poll::Ready)
    }
}
