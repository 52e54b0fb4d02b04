//! The callers that wait for an event, and the reads that serve them all. It does no I/O.
//!
//! The events are read in *passes*. A pass begins at the earliest position that a waiter needs, and ends where the
//! history ended at its first read. Waiters that arrive during a pass join the next one, so they cannot hold it up.

use crate::actors::{
    model::{ActorError, ActorId, Encoded, Position},
    state::events::{BUCKETS, Batch, Filter, bucket_of},
    wire::read::Read,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};
use tokio::sync::oneshot;

/// An event and its position, or `None` if events may have been missed.
pub(in crate::actors) type Found = Result<Option<(Position, Encoded)>, ActorError>;

struct Waiter {
    actor: ActorId,
    after: Position,
    reply: oneshot::Sender<Found>,
}

#[derive(Default)]
pub(super) struct Waiters {
    /// By their numbers, which follow the order of arrival.
    waiters: BTreeMap<u64, Waiter>,
    by_actor: BTreeSet<(ActorId, u64)>,
    /// How many waiters each bucket of actors has.
    buckets: BTreeMap<usize, usize>,
    next_number: u64,
    /// The waiters from this number on have not joined a pass yet.
    first_new: u64,
    /// The end of the last pass, and the era of the history at that time.
    covered: Option<(Position, u64)>,
    pass: Option<Pass>,
}

struct Pass {
    /// The waiters that have joined with this pass.
    joined: Range<u64>,
    cursor: Position,
    /// `None` before the first read.
    end: Option<Position>,
}

impl Waiters {
    /// Adds a waiter for the first event of `actor` behind `after`, and returns its number.
    pub(super) fn add(
        &mut self,
        actor: ActorId,
        after: Position,
        reply: oneshot::Sender<Found>,
    ) -> u64 {
        let number = self.next_number;
        self.next_number += 1;

        *self.buckets.entry(bucket_of(&actor)).or_default() += 1;
        self.by_actor.insert((actor.clone(), number));
        self.waiters.insert(number, Waiter { actor, after, reply });
        number
    }

    /// Forgets a waiter, and returns where its answer goes unless it has had one.
    pub(super) fn remove(&mut self, number: u64) -> Option<oneshot::Sender<Found>> {
        let Waiter { actor, reply, .. } = self.waiters.remove(&number)?;

        let bucket = bucket_of(&actor);
        let count = self.buckets.entry(bucket).or_default();
        *count -= 1;
        if *count == 0 {
            self.buckets.remove(&bucket);
        }

        self.by_actor.remove(&(actor, number));
        Some(reply)
    }

    /// Returns whether a waiter has arrived since the last pass began.
    pub(super) fn has_new(&self) -> bool {
        self.waiters.range(self.first_new..).next().is_some()
    }

    pub(super) fn is_within_pass(&self) -> bool {
        self.pass.is_some()
    }

    /// Returns the next read, which must be linearizable, or `None` if there is no waiter.
    pub(super) fn next_read(&mut self) -> Option<Read> {
        if self.pass.is_none() {
            self.pass = self.begin_pass();
        }
        let after = Some(self.pass.as_ref()?.cursor);

        let mut bits = vec![0_u8; BUCKETS / 8];
        for bucket in self.buckets.keys() {
            bits[bucket / 8] |= 1 << (bucket % 8);
        }
        let filter = Filter::Many { types: Vec::new(), buckets: Encoded(bits.into()) };
        Some(Read::Events { after, filter })
    }

    fn begin_pass(&mut self) -> Option<Pass> {
        let joined = self.first_new..self.next_number;
        self.first_new = self.next_number;

        let has_earlier_waiters = self.waiters.range(..joined.start).next().is_some();
        let covered = self.covered.filter(|_| has_earlier_waiters).map(|(position, _)| position);
        let wanted = self.waiters.range(joined.clone()).map(|(_, waiter)| waiter.after);
        let cursor = wanted.chain(covered).min()?;
        Some(Pass { joined, cursor, end: None })
    }

    /// Takes the answer to the last read.
    pub(super) fn on_batch(&mut self, batch: Option<Batch>) {
        let Some(pass) = self.pass.take() else { return };
        let Some(Batch { events, through, head, .. }) = batch else {
            return self.give_up(pass);
        };

        // After a restore, a position of another era may not be part of the history.
        let is_same_era = self.covered.is_some_and(|(_, era)| era == head.era);
        let unchecked = if is_same_era { pass.joined.clone() } else { 0..pass.joined.end };
        self.answer(unchecked, &Ok(None), |waiter| waiter.after.era != head.era);

        for (position, event) in events {
            self.deliver(event.actor, position, &event.bytes);
        }

        let end = pass.end.unwrap_or(head);
        if through >= end || through == head {
            self.covered = Some((through, head.era));
        } else {
            self.pass = Some(Pass { cursor: through, end: Some(end), ..pass });
        }
    }

    /// Ends a pass whose events are no longer kept. The earlier waiters stay if they did not need those.
    fn give_up(&mut self, pass: Pass) {
        let is_covered = self.covered.is_some_and(|(position, _)| pass.cursor < position);
        let numbers = if is_covered { pass.joined } else { 0..pass.joined.end };
        self.answer(numbers, &Ok(None), |_| true);
    }

    fn deliver(&mut self, actor: ActorId, position: Position, event: &Encoded) {
        // A new waiter may need an earlier event than this pass has seen.
        let joined = self.by_actor.range((actor.clone(), 0)..(actor, self.first_new));
        let numbers = joined.map(|(_, number)| *number);
        let due = Vec::from_iter(numbers.filter(|number| self.waiters[number].after < position));
        self.send(due, &Ok(Some((position, event.clone()))));
    }

    /// Gives all waiters the same answer, because a read has failed.
    pub(super) fn answer_all(&mut self, found: &Found) {
        self.pass = None;
        self.answer(0..self.next_number, found, |_| true);
    }

    fn answer(&mut self, numbers: Range<u64>, found: &Found, is_due: impl Fn(&Waiter) -> bool) {
        let due = self.waiters.range(numbers).filter(|(_, waiter)| is_due(waiter));
        let numbers = Vec::from_iter(due.map(|(number, _)| *number));
        self.send(numbers, found);
    }

    fn send(&mut self, numbers: Vec<u64>, found: &Found) {
        for number in numbers {
            if let Some(reply) = self.remove(number) {
                _ = reply.send(found.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actors::{doc_example::Account, state::events::Event};

    const ERA: u64 = 7;

    fn at(op: u64) -> Position {
        Position { op, index: 0, era: ERA }
    }

    fn add(waiters: &mut Waiters, key: &str, after: Position) -> oneshot::Receiver<Found> {
        let (reply, found) = oneshot::channel();
        waiters.add(ActorId::of::<Account>(key), after, reply);
        found
    }

    /// Returns the op behind which the next read begins.
    fn read(waiters: &mut Waiters) -> u64 {
        let Some(Read::Events { after: Some(after), .. }) = waiters.next_read() else { panic!() };
        after.op
    }

    fn batch(events: &[(&str, u64)], through: u64, head: u64) -> Option<Batch> {
        let event = |key| Event::new(ActorId::of::<Account>(key), Encoded([1].into()), 0);
        let events = events.iter().map(|(key, op)| (at(*op), event(key)));
        Some(Batch::new(events.collect(), at(through), at(head)))
    }

    /// Returns `None` while it waits, and otherwise the op of its event if it has one.
    fn answer(found: &mut oneshot::Receiver<Found>) -> Option<Option<u64>> {
        let event = found.try_recv().ok()?.unwrap();
        Some(event.map(|(position, _)| position.op))
    }

    #[test]
    fn a_waiter_that_arrives_during_a_read_gets_its_first_event() {
        let mut waiters = Waiters::default();
        let mut early = add(&mut waiters, "ada", at(25));
        assert_eq!(read(&mut waiters), 25);

        let mut late = add(&mut waiters, "ada", at(10));
        waiters.on_batch(batch(&[("ada", 30)], 40, 40));
        assert_eq!((answer(&mut early), answer(&mut late)), (Some(Some(30)), None));

        assert_eq!(read(&mut waiters), 10);
        waiters.on_batch(batch(&[("ada", 20), ("ada", 30)], 40, 40));
        assert_eq!(answer(&mut late), Some(Some(20)));
    }

    #[test]
    fn new_waiters_and_a_growing_history_do_not_prolong_a_pass() {
        let mut waiters = Waiters::default();
        let _first = add(&mut waiters, "ada", at(10));
        assert_eq!(read(&mut waiters), 10);
        waiters.on_batch(batch(&[], 20, 30));

        let _second = add(&mut waiters, "bob", at(5));
        assert_eq!(read(&mut waiters), 20);
        waiters.on_batch(batch(&[], 30, 90));
        assert_eq!(read(&mut waiters), 5);
    }

    #[test]
    fn a_position_that_is_too_old_does_not_disturb_the_earlier_waiters() {
        let mut waiters = Waiters::default();
        let mut earlier = add(&mut waiters, "ada", at(10));
        read(&mut waiters);
        waiters.on_batch(batch(&[], 20, 20));

        let mut too_old = add(&mut waiters, "bob", at(5));
        read(&mut waiters);
        waiters.on_batch(None);
        assert_eq!((answer(&mut earlier), answer(&mut too_old)), (None, Some(None)));

        assert_eq!(read(&mut waiters), 20);
        waiters.on_batch(None);
        assert_eq!(answer(&mut earlier), Some(None));
    }

    #[test]
    fn a_position_of_another_era_gets_no_event() {
        let mut waiters = Waiters::default();
        let mut current = add(&mut waiters, "ada", at(10));
        let mut replaced = add(&mut waiters, "ada", Position { era: ERA + 1, ..at(15) });
        read(&mut waiters);
        waiters.on_batch(batch(&[("ada", 20)], 20, 20));
        assert_eq!((answer(&mut current), answer(&mut replaced)), (Some(Some(20)), Some(None)));
    }

    #[test]
    fn a_waiter_that_leaves_is_forgotten_at_once() {
        let mut waiters = Waiters::default();
        let _found = [add(&mut waiters, "ada", at(10)), add(&mut waiters, "ada", at(10))];
        waiters.remove(0);
        assert_eq!(waiters.buckets.len(), 1);

        waiters.remove(1);
        assert!(waiters.by_actor.is_empty() && waiters.buckets.is_empty());
        assert!(waiters.next_read().is_none());
    }
}
