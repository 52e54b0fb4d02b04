//! Reads from a saga's journal which of its operations stand.

use super::{
    error::WorkflowError,
    journal::{Entry, Kind, Label, Outcome, is_err},
    question::{Choice, QuestionKind},
    terms::{Role, Terms},
};
use crate::actors::model::clauses::Clause;
use smol_str::SmolStr;
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

#[derive(Default)]
pub(in crate::actors) struct Standing {
    /// The terms of the next operation, and the number of its key.
    next_terms: Option<Terms>,
    next_number: u64,
    operations: BTreeMap<u32, (Kind, Terms)>,
    /// The last step with each key.
    by_key: BTreeMap<(SmolStr, u64), u32>,
    done: BTreeSet<u32>,
    unknown: BTreeSet<u32>,
    /// Those with the answer `Err`, until the code has had a turn to say whether that is a refusal.
    unread: BTreeSet<u32>,
}

impl Standing {
    pub(in crate::actors) fn read(&mut self, entry: &Entry) {
        match entry {
            Entry::Terms(terms) => self.next_terms = Some(terms.clone()),
            Entry::Details(details) => self.next_number = details.number,
            Entry::Issued(label) => self.issue(label),
            Entry::Done(id, outcome, _) => self.finish(*id, outcome),
            Entry::ChildCommitted(id) => _ = self.unknown.insert(*id),
            Entry::Asked(doubt) if doubt.kind == QuestionKind::Unknown => {
                self.unknown.extend(doubt.subject)
            }
            Entry::Refusal(id, _) => _ = self.done.remove(id),
            Entry::Answered(Some(id), answer) => self.answer(*id, answer.choice),
            Entry::Answered(None, answer) if answer.choice == Choice::Failed => {
                self.done.clear();
                self.unknown.clear();
            }
            _ => {}
        }
    }

    fn issue(&mut self, label: &Label) {
        self.done.extend(mem::take(&mut self.unread));
        let number = mem::take(&mut self.next_number);
        let Some(terms) = self.next_terms.take() else { return };
        self.operations.insert(label.id, (label.kind, terms));

        // A repeat with the same key takes the place of the unknown step.
        if label.kind == Kind::Step
            && let Some(earlier) = self.by_key.insert((label.name.clone(), number), label.id)
        {
            self.unknown.remove(&earlier);
        }
    }

    fn finish(&mut self, id: u32, outcome: &Outcome) {
        let Some((kind, _)) = self.operations.get(&id) else { return };
        let set = match outcome {
            Ok(value) if is_err(value) && *kind != Kind::Child => &mut self.unread,
            Ok(_) => &mut self.done,
            Err(WorkflowError::GaveUp { .. }) if *kind == Kind::Step => &mut self.unknown,
            Err(_) => return,
        };
        set.insert(id);
    }

    fn answer(&mut self, id: u32, choice: Choice) {
        if choice == Choice::Done {
            self.done.insert(id);
        } else {
            self.done.remove(&id);
        }
        // A retry may wait behind other questions, and the outcome stays unknown until then.
        if choice != Choice::Retry {
            self.unknown.remove(&id);
        }
    }

    /// Whether an operation of a saga may or may not have been done.
    pub(in crate::actors) fn is_unknown(&self, id: u32) -> bool {
        self.operations.contains_key(&id) && self.unknown.contains(&id)
    }

    /// Returns the number and the role of each operation, and whether it stands.
    pub(in crate::actors) fn operations(&self) -> impl Iterator<Item = (u32, Role, bool)> {
        let undone: BTreeSet<_> =
            self.done.iter().filter_map(|id| self.operations.get(id)?.1.undoes).collect();
        self.operations.iter().map(move |(id, (_, Terms { role, .. }))| {
            let counts = role.is_binding();
            let is_unknown = self.unknown.contains(id) && Clause::ListUnknownWork.holds();
            (*id, *role, counts && (self.done.contains(id) || is_unknown) && !undone.contains(id))
        })
    }
}
