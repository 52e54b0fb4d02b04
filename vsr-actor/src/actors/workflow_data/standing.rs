//! Reads from a saga's journal which of its operations stand.

use super::{
    error::WorkflowError,
    journal::Entry,
    question::Choice,
    terms::{Role, Terms},
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(in crate::actors) struct Standing {
    /// Those of the next operation.
    next: Option<Terms>,
    terms: BTreeMap<u32, Terms>,
    /// The operations that were done, or that await their voids.
    done: BTreeSet<u32>,
}

impl Standing {
    pub(in crate::actors) fn read(&mut self, entry: &Entry) {
        match entry {
            Entry::Terms(terms) => self.next = Some(terms.clone()),
            Entry::Issued(label) => {
                self.terms.extend(self.next.take().map(|terms| (label.id, terms)))
            }
            Entry::Done(id, outcome, _) => {
                let Some(terms) = self.terms.get(id) else { return };
                let awaits_void =
                    terms.has_void && matches!(outcome, Err(WorkflowError::GaveUp { .. }));
                if outcome.is_ok() || awaits_void {
                    self.done.insert(*id);
                }
            }
            Entry::Answered(Some(id), answer) if answer.choice == Choice::Done => {
                _ = self.done.insert(*id)
            }
            Entry::Answered(Some(id), _) | Entry::Refusal(id, _) => _ = self.done.remove(id),
            Entry::Answered(None, answer) if answer.choice == Choice::Failed => self.done.clear(),
            _ => {}
        }
    }

    /// Returns the number and the role of each operation, and whether it stands.
    pub(in crate::actors) fn operations(&self) -> impl Iterator<Item = (u32, Role, bool)> {
        let undone: BTreeSet<_> =
            self.done.iter().filter_map(|id| self.terms.get(id)?.undoes).collect();
        self.terms.iter().map(move |(id, Terms { role, .. })| {
            let counts = matches!(role, Role::Undoable | Role::Irreversible);
            (*id, *role, counts && self.done.contains(id) && !undone.contains(id))
        })
    }
}
