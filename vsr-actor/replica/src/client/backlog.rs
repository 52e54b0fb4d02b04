//! The calls that wait for a place in a session's window, in the order of their arrival.

use super::{queued_request::QueuedRequest, serial_map::SerialMap};
use crate::ReplyTo;
use std::collections::BTreeSet;
use tokio::{sync::oneshot, time::Instant};

pub(super) enum Waiter<R> {
    /// A call of `request`. The queue moves it into the window, whether or not its future is polled.
    Request(QueuedRequest<R>),
    /// A call of `submit`, which queues its request itself so that it can be cancelled until it returns.
    /// Dropping the sender wakes it.
    Submit(oneshot::Sender<()>),
}

impl<R> Waiter<R> {
    fn is_detached(&self) -> bool {
        matches!(self, Self::Request(QueuedRequest { to: Some(ReplyTo::Nobody), .. }))
    }
}

/// A server handles no further message while this many of its requests wait.
const CROWD: usize = 1 << 16;

pub(super) struct Backlog<R> {
    /// By serial, each with its deadline.
    waiters: SerialMap<(Instant, Waiter<R>)>,
    /// The same entries by deadline, so that expiring one does not visit the others.
    deadlines: BTreeSet<(Instant, u64)>,
    /// How many of them have no caller, and therefore no deadline.
    detached: usize,
}

impl<R> Backlog<R> {
    pub(super) fn new() -> Self {
        Self { waiters: SerialMap::new(), deadlines: BTreeSet::new(), detached: 0 }
    }

    pub(super) fn insert(&mut self, serial: u64, deadline: Instant, waiter: Waiter<R>) {
        self.detached += usize::from(waiter.is_detached());
        self.waiters.insert(serial, (deadline, waiter));
        self.deadlines.insert((deadline, serial));
    }

    pub(super) fn remove(&mut self, serial: u64) -> Option<Waiter<R>> {
        let (deadline, waiter) = self.waiters.remove(serial)?;
        self.deadlines.remove(&(deadline, serial));
        self.detached -= usize::from(waiter.is_detached());
        Some(waiter)
    }

    /// Removes the waiter that came first, and returns it with its serial.
    pub(super) fn pop_first(&mut self) -> Option<(u64, Waiter<R>)> {
        let serial = self.waiters.oldest()?;
        Some((serial, self.remove(serial)?))
    }

    /// Removes a waiter whose deadline has passed.
    pub(super) fn pop_expired(&mut self, now: Instant) -> Option<Waiter<R>> {
        let (_, serial) = *self.deadlines.first().filter(|(deadline, _)| *deadline <= now)?;
        self.remove(serial)
    }

    pub(super) fn earliest_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Returns whether it could grow without bound, unless the source of the requests waits.
    pub(super) fn needs_backpressure(&self) -> bool {
        self.detached > 0 || self.deadlines.len() >= CROWD
    }

    /// Unshares the requests that have arrived since the last call.
    pub(super) fn unshare(&mut self) {
        self.waiters.visit_newest_first(|(_, waiter)| match waiter {
            Waiter::Request(request) if request.is_unshared => false,
            Waiter::Request(request) => {
                request.unshare();
                true
            }
            Waiter::Submit(_) => true,
        });
    }
}
