//! The timers of a server. The server's contexts own them, so they are cancelled when it stops.

use super::role::Owner;
use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};
use vsr_core::Time;

/// Identifies a timer that was started by [`Context::send_after`](super::Context::send_after) or
/// [`send_interval`](super::Context::send_interval). Pass it to [`Context::cancel`](super::Context::cancel)
/// to cancel the timer. Dropping it does not cancel the timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Timer(u64);

pub(super) enum Tick<T> {
    Once(T),
    Every(Duration, Box<dyn FnMut() -> T + Send>),
}

/// Pending timers. Each yields a `T` when it is due.
pub(super) struct Timers<T> {
    due: BTreeMap<(Time, u64), (Owner, Tick<T>)>,
    at: HashMap<u64, Time>,
    last: u64,
}

impl<T> Timers<T> {
    pub(super) fn new() -> Self {
        Self { due: BTreeMap::new(), at: HashMap::new(), last: 0 }
    }

    pub(super) fn start(&mut self, at: Time, owner: Owner, tick: Tick<T>) -> Timer {
        self.last += 1;
        self.arm(self.last, at, owner, tick);
        Timer(self.last)
    }

    fn arm(&mut self, id: u64, at: Time, owner: Owner, tick: Tick<T>) {
        self.due.insert((at, id), (owner, tick));
        self.at.insert(id, at);
    }

    /// Returns `true` if the timer was still pending.
    pub(super) fn cancel(&mut self, Timer(id): Timer) -> bool {
        let at = self.at.remove(&id);
        at.is_some_and(|at| self.due.remove(&(at, id)).is_some())
    }

    pub(super) fn cancel_those_of_role(&mut self) {
        self.due.retain(|(_, id), (owner, _)| {
            if *owner == Owner::Role {
                self.at.remove(id);
            }
            *owner == Owner::Server
        });
    }

    pub(super) fn next(&self) -> Option<Time> {
        self.due.first_key_value().map(|((at, _), _)| *at)
    }

    pub(super) fn len(&self) -> usize {
        self.due.len()
    }

    /// Takes the next timer that is due. An interval is rearmed from its due time, or from now if a whole
    /// period was missed, so that a late server gets no burst of infos.
    pub(super) fn take_due(&mut self, now: Time) -> Option<(Owner, T)> {
        let entry = self.due.first_entry().filter(|entry| entry.key().0 <= now)?;
        let ((at, id), (owner, tick)) = entry.remove_entry();
        self.at.remove(&id);
        match tick {
            Tick::Once(turn) => Some((owner, turn)),
            Tick::Every(period, mut make) => {
                let turn = make();
                let next = at.after(period);
                let next = if next > now { next } else { now.after(period) };
                self.arm(id, next, owner, Tick::Every(period, make));
                Some((owner, turn))
            }
        }
    }
}
