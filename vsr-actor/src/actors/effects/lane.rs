//! The effects of one kind that wait for an attempt. Customers share the attempts fairly.
//!
//! First attempts and retries wait in separate lines. First attempts go ahead, but leave retries a share.

use super::EffectConfig;
use crate::actors::{
    model::{ActorId, Position},
    state::effects::PendingEffect,
};
use foldhash::HashMap;
use std::{
    collections::{BTreeMap, VecDeque},
    hash::{Hash, Hasher},
    time::Duration,
};

/// How long a failed attempt keeps its place. This bounds the work for a receiver that fails at once.
const REST: Duration = Duration::from_millis(100);

/// One place in this many is for customers without an attempt in flight.
const RESERVED_SHARE: usize = 8;

/// While both lines wait, first attempts get this many starts and places for each one of a retry.
const FIRSTS_PER_RETRY: usize = 7;

/// A rate limit makes up for a start that is this late, because timers have a resolution of a millisecond.
const LATENESS: Duration = Duration::from_millis(2);

/// Which line an attempt waits in.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Round {
    First,
    Retry,
}

impl Round {
    pub(super) fn after(failed_attempts: u32) -> Self {
        if failed_attempts == 0 { Self::First } else { Self::Retry }
    }
}

/// An effect's place in a lane.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket {
    pub(super) effect: Position,
    /// A later ticket of the same effect outdates this one, so no queue has to be searched.
    pub(super) number: u64,
    pub(super) round: Round,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) enum Customer {
    /// The hash of a fairness key.
    Named(u64),
    Actor(ActorId),
}

impl Customer {
    pub(super) fn of(effect: &PendingEffect) -> Self {
        effect.facts.customer.map_or_else(|| Self::Actor(effect.actor.clone()), Self::Named)
    }
}

/// Leaves out an actor's type, which is the same for all effects of a kind.
impl Hash for Customer {
    #[inline]
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        match self {
            Self::Named(hash) => hash.hash(hasher),
            Self::Actor(actor) => actor.key.as_str().hash(hasher),
        }
    }
}

/// One customer's part of a lane.
#[derive(Default)]
struct Share {
    /// By their round.
    ready: [VecDeque<Ticket>; 2],
    running: usize,
    turn: u64,
}

impl Share {
    fn waiting(&self) -> usize {
        self.ready.iter().map(VecDeque::len).sum()
    }
}

/// One round's part of a lane.
#[derive(Default)]
struct Line {
    /// The customers with an effect that is due, by their attempts in flight and their turn.
    order: BTreeMap<(usize, u64), Customer>,
    /// Its attempts that run or rest.
    places: usize,
}

#[derive(Default)]
pub(super) struct Lane {
    pub(super) config: EffectConfig,
    pub(super) is_held: bool,
    delayed: BTreeMap<(Duration, Ticket), Customer>,
    shares: HashMap<Customer, Share>,
    /// By their round.
    lines: [Line; 2],
    /// The first attempts that have started since the last retry.
    firsts_in_a_row: usize,
    turns: u64,
    running: usize,
    /// When the places of failed attempts become free.
    resting: VecDeque<(Duration, Round)>,
    next_start: Duration,
}

impl Lane {
    pub(super) fn new(config: EffectConfig) -> Self {
        Self { config, ..Self::default() }
    }

    /// Changes a customer's share, and keeps its places in the lines up to date.
    fn change<R>(&mut self, customer: &Customer, change: impl FnOnce(&mut Share) -> R) -> R {
        let share = self.shares.entry(customer.clone()).or_default();
        let waiting = share.waiting();
        if waiting > 0 {
            for line in &mut self.lines {
                line.order.remove(&(share.running, share.turn));
            }
        }

        let result = change(share);

        // A customer that is new, or has just been served, goes behind the others.
        if waiting == 0 || share.waiting() < waiting {
            self.turns += 1;
            share.turn = self.turns;
        }
        for (line, ready) in self.lines.iter_mut().zip(&share.ready) {
            if !ready.is_empty() {
                line.order.insert((share.running, share.turn), customer.clone());
            }
        }
        if share.waiting() == 0 && share.running == 0 {
            self.shares.remove(customer);
        }
        result
    }

    pub(super) fn push(
        &mut self,
        ticket: Ticket,
        customer: &Customer,
        due: Duration,
        now: Duration,
    ) {
        if due <= now {
            self.change(customer, |share| share.ready[ticket.round as usize].push_back(ticket));
        } else {
            self.delayed.insert((due, ticket), customer.clone());
        }
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.lines.iter().any(|line| !line.order.is_empty()) && self.running > 0
    }

    fn free_places(&self) -> usize {
        self.config.concurrency.max(1).saturating_sub(self.running + self.resting.len())
    }

    /// Returns the line and the customer whose turn it is.
    fn next_customer(&self) -> Option<(Round, &Customer)> {
        let [firsts, retries] = &self.lines;
        let owes_retry = self.firsts_in_a_row >= FIRSTS_PER_RETRY
            && firsts.places >= FIRSTS_PER_RETRY * retries.places;

        let rounds =
            if owes_retry { [Round::Retry, Round::First] } else { [Round::First, Round::Retry] };
        rounds.into_iter().find_map(|round| Some((round, self.next_in_line(round)?)))
    }

    /// Returns the first customer of a line, if there is a place for it.
    fn next_in_line(&self, round: Round) -> Option<&Customer> {
        let line = &self.lines[round as usize];
        let ((running, _), customer) = line.order.first_key_value()?;
        let concurrency = self.config.concurrency;

        // Many customers with one retry each would otherwise keep the reserve filled.
        let may_use_reserve =
            *running == 0 && (round == Round::First || line.places < concurrency / 2);
        let least = usize::from(matches!(customer, Customer::Named(_)) && concurrency > 1);
        let reserved = if may_use_reserve { 0 } else { least.max(concurrency / RESERVED_SHARE) };
        (self.free_places() > reserved).then_some(customer)
    }

    /// Returns an effect that may start now. If it does, [`start`](Self::start) must follow.
    pub(super) fn pop(&mut self, now: Duration) -> Option<Ticket> {
        let rested = self.resting.partition_point(|(until, _)| *until <= now);
        for (_, round) in self.resting.drain(..rested) {
            self.lines[round as usize].places -= 1;
        }
        while let Some(entry) = self.delayed.first_entry().filter(|entry| entry.key().0 <= now) {
            let ((_, ticket), customer) = entry.remove_entry();
            self.push(ticket, &customer, now, now);
        }

        let (round, customer) =
            self.next_customer().filter(|_| !self.is_held && self.next_start <= now)?;
        self.change(&customer.clone(), |share| share.ready[round as usize].pop_front())
    }

    pub(super) fn start(&mut self, customer: &Customer, round: Round, now: Duration) {
        self.change(customer, |share| share.running += 1);
        self.running += 1;
        self.lines[round as usize].places += 1;
        self.firsts_in_a_row = match round {
            Round::First => self.firsts_in_a_row.saturating_add(1),
            Round::Retry => 0,
        };

        let is_on_time = now <= self.next_start.saturating_add(LATENESS);
        let started = if is_on_time { self.next_start } else { now };
        self.next_start = started.saturating_add(self.config.start_interval);
    }

    /// Keeps the rate limit across a failover, just before which the former primary may have started an attempt.
    pub(super) fn assume_start(&mut self, time: Duration) {
        self.next_start = self.next_start.max(time.saturating_add(self.config.start_interval));
    }

    pub(super) fn end(
        &mut self,
        customer: &Customer,
        round: Round,
        has_failed: bool,
        now: Duration,
    ) {
        self.change(customer, |share| share.running -= 1);
        self.running -= 1;
        if has_failed {
            self.resting.push_back((now + REST.min(self.config.backoff_min), round));
        } else {
            self.lines[round as usize].places -= 1;
        }
    }

    /// Returns when [`pop`](Self::pop) should be called again, unless an attempt ends earlier.
    pub(super) fn next_due(&self) -> Option<Duration> {
        if self.is_held {
            return None;
        }

        let ready = self.next_customer().map(|_| self.next_start);
        let delayed = self
            .delayed
            .first_key_value()
            .filter(|_| self.free_places() > 0)
            .map(|((due, _), _)| *due);
        let rested = self.resting.front().map(|(until, _)| *until);
        [ready, delayed, rested].into_iter().flatten().min()
    }
}
