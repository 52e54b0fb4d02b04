//! The operations of a journal, and how those of a restored saga correspond to those of its lost run.

use super::{
    journal::{Details, Entry, Kind, Label, Outcome, entries},
    terms::Role,
};
use std::collections::{BTreeMap, BTreeSet};

pub(in crate::actors) struct Operation {
    pub(in crate::actors) label: Label,
    /// For a step, this and its name make its key.
    pub(in crate::actors) number: u64,
    hash: Option<u64>,
    /// Whether it is an independent step, which moves no money. The code after a rewind may lack it.
    is_optional: bool,
}

impl Operation {
    pub(in crate::actors) fn new(label: &Label, details: Option<&Details>) -> Self {
        // An ended journal keeps no details for most other kinds.
        let details = details.filter(|_| label.kind.has_effect());
        let (number, hash) = details.map_or((0, None), |details| (details.number, details.hash));
        Self { label: label.clone(), number, hash, is_optional: false }
    }

    /// The ids may differ, because they only count the earlier operations.
    fn is_same_as(&self, other: &Self) -> bool {
        let label = Label { id: other.label.id, ..self.label.clone() };
        (&label, self.number, self.hash) == (&other.label, other.number, other.hash)
    }
}

#[derive(Default)]
pub(in crate::actors) struct Trail {
    /// In the order of their ids.
    pub(in crate::actors) operations: Vec<Operation>,
    pub(in crate::actors) outcomes: BTreeMap<u32, Outcome>,
    /// Whether each call that has its reply has changed something.
    pub(in crate::actors) has_changed: BTreeMap<u32, bool>,
    /// The operations whose value the code has taken for a refusal.
    refused: BTreeSet<u32>,
    pub(in crate::actors) signals: usize,
    pub(in crate::actors) updates: usize,
    pub(in crate::actors) cancellations: usize,
    /// Whether no operation has begun, stopped or ended since the last cancellation.
    pub(in crate::actors) ends_with_cancellation: bool,
}

/// Pairs the operations of a restored saga with those of its lost run.
#[derive(Default)]
pub(in crate::actors) struct Alignment {
    /// The saga's own id for each recorded operation that it has reached, or `None` if it has left that out.
    pub(in crate::actors) own_ids: BTreeMap<u32, Option<u32>>,
    /// Its first operation that the record lacks.
    pub(in crate::actors) unrecorded: Option<Label>,
    /// Whether it may leave out all recorded operations that it has not reached.
    pub(in crate::actors) is_rest_optional: bool,
}

impl Trail {
    pub(in crate::actors) fn of(journal: &[u8]) -> Self {
        let mut trail = Self::default();
        let mut next_details = None;
        let mut next_role = None;

        for (_, entry) in entries(journal).flatten() {
            if matches!(
                entry,
                Entry::Cancel | Entry::Issued(_) | Entry::Stopped(_) | Entry::Done(..)
            ) {
                trail.ends_with_cancellation = matches!(entry, Entry::Cancel);
            }

            match entry {
                Entry::Details(details) => next_details = Some(details),
                Entry::Terms(terms) => next_role = Some(terms.role),
                Entry::Issued(label) => {
                    let is_optional =
                        next_role.take() == Some(Role::Independent) && label.kind == Kind::Step;
                    let operation = Operation::new(&label, next_details.take().as_ref());
                    trail.operations.push(Operation { is_optional, ..operation });
                }
                Entry::Done(id, outcome, _) => _ = trail.outcomes.insert(id, outcome),
                Entry::Repeatable(id, is_unchanged) => {
                    _ = trail.has_changed.insert(id, !is_unchanged)
                }
                Entry::Refusal(id, _) => _ = trail.refused.insert(id),
                Entry::Signal(_) | Entry::LateSignal(..) => trail.signals += 1,
                Entry::Update(..) | Entry::UpdateDifference(..) => trail.updates += 1,
                Entry::Cancel => trail.cancellations += 1,
                _ => {}
            }
        }

        trail.operations.sort_by_key(|operation| operation.label.id);
        trail
    }

    /// Whether an actor has refused this call, and has changed nothing.
    pub(in crate::actors) fn is_refused_call(&self, id: u32) -> bool {
        let has_failed = self.outcomes.get(&id).is_some_and(Result::is_err);
        self.has_changed.get(&id) == Some(&false) && (has_failed || self.refused.contains(&id))
    }

    /// Returns an operation if a later step or child may have moved money according to its result.
    pub(in crate::actors) fn relied_on(&self, id: u32) -> Option<&Label> {
        let mut from_there =
            self.operations.iter().skip_while(|operation| operation.label.id != id);
        let label = &from_there.next()?.label;
        let may_move_money = |later: &Operation| {
            matches!(later.label.kind, Kind::Step | Kind::Child) && !later.is_optional
        };
        from_there.any(may_move_money).then_some(label)
    }

    /// Aligns a saga's `own` operations with this record, up to the first that differs.
    pub(in crate::actors) fn align(&self, own: &[Operation]) -> Alignment {
        let mut alignment = Alignment::default();
        let mut rest = &self.operations[..];

        for operation in own {
            let optional = rest.iter().take_while(|recorded| recorded.is_optional).count();
            let mut candidates = rest.iter().take(optional + 1);
            let Some(place) = candidates.position(|recorded| recorded.is_same_as(operation)) else {
                alignment.unrecorded = Some(operation.label.clone());
                break;
            };

            alignment
                .own_ids
                .extend(rest[..place].iter().map(|left_out| (left_out.label.id, None)));
            alignment.own_ids.insert(rest[place].label.id, Some(operation.label.id));
            rest = &rest[place + 1..];
        }

        alignment.is_rest_optional = rest.iter().all(|recorded| recorded.is_optional);
        alignment
    }
}

impl Alignment {
    pub(in crate::actors) fn own_id(&self, recorded: u32) -> Option<u32> {
        *self.own_ids.get(&recorded)?
    }

    pub(in crate::actors) fn recorded_id(&self, own: u32) -> Option<u32> {
        self.own_ids.iter().find(|(_, id)| **id == Some(own)).map(|(recorded, _)| *recorded)
    }
}
