//! The outcomes that the code has not taken yet.
//!
//! If two of them were visible at once, `select!` would choose at random. So polling an operation only asks for its
//! outcome. Once the future rests, the replay shows it the earliest outcome that it has asked for.

use crate::actors::workflow_data::journal::Outcome;
use std::{
    collections::{BTreeMap, BTreeSet},
    task::Waker,
};

/// The index of the journal's entry that has led to an outcome.
pub(super) type Arrival = usize;

#[derive(Default)]
pub(super) struct Outcomes {
    /// Journals of format 1 were written by code that saw all outcomes at once.
    pub(super) shows_all: bool,
    ready: BTreeMap<u32, (Arrival, Outcome)>,
    wakers: BTreeMap<u32, Waker>,
    /// The operations that have both an outcome and a waker.
    asked: BTreeSet<(Arrival, u32)>,
    shown: Option<u32>,
}

impl Outcomes {
    pub(super) fn insert(&mut self, id: u32, arrival: Arrival, outcome: Outcome) {
        self.discard(id);
        self.ready.insert(id, (arrival, outcome));
        if self.wakers.contains_key(&id) {
            self.asked.insert((arrival, id));
        }
    }

    /// Returns an outcome if it is visible, and otherwise asks for it.
    pub(super) fn take(&mut self, id: u32, waker: &Waker) -> Option<Outcome> {
        if let Some(&(arrival, _)) = self.ready.get(&id) {
            if self.shown.take_if(|shown| *shown == id).is_some() || self.shows_all {
                return self.remove(id);
            }
            self.asked.insert((arrival, id));
        }
        self.wakers.insert(id, waker.clone());
        None
    }

    /// Forgets an operation, and returns its outcome if it has one.
    pub(super) fn remove(&mut self, id: u32) -> Option<Outcome> {
        self.wakers.remove(&id);
        self.discard(id)
    }

    fn discard(&mut self, id: u32) -> Option<Outcome> {
        let (arrival, outcome) = self.ready.remove(&id)?;
        self.asked.remove(&(arrival, id));
        Some(outcome)
    }

    /// Shows the earliest outcome that was asked for, and returns the waker of its operation.
    pub(super) fn show_next(&mut self) -> Option<Waker> {
        let (_, id) = self.asked.pop_first()?;
        self.show(id)
    }

    pub(super) fn show(&mut self, id: u32) -> Option<Waker> {
        self.shown = Some(id);
        self.wakers.remove(&id)
    }

    /// Hides the outcome that was shown. Returns whether the code has left it, because it awaits something else.
    pub(super) fn hide(&mut self) -> bool {
        self.shown.take().is_some()
    }

    pub(super) fn are_awaited(&self) -> bool {
        !self.wakers.is_empty()
    }
}
