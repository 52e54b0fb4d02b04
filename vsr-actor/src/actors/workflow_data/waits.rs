//! Finds the waits for signals and conditions in a journal.
//!
//! The journal says when the timer of such a wait has fired or was stopped, but not what the code has got. Only a replay
//! knows that, so a timeline does not guess it.

use super::journal::{Entry, Kind};
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Waits {
    pub(super) all: Vec<u32>,
    /// The open waits for which no signal has arrived.
    pub(super) without_signal: BTreeSet<u32>,
}

impl Waits {
    pub(super) fn read(&mut self, entry: &Entry) {
        match entry {
            Entry::Issued(label) if label.kind == Kind::Signal => {
                self.all.push(label.id);
                self.without_signal.insert(label.id);
            }
            Entry::Issued(label) if label.is_condition() => self.all.push(label.id),
            Entry::Signal(_) => _ = self.without_signal.pop_first(),
            Entry::Stopped(id) | Entry::Done(id, ..) => _ = self.without_signal.remove(id),
            _ => {}
        }
    }
}
