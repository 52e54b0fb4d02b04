//! What format 3 adds to a stored workflow. Times are in milliseconds since the Unix epoch.

use super::{
    journal::Label,
    question::Doubt,
    terms::{Role, Terms},
};
use crate::actors::model::Encoded;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct Declarations {
    /// The number of the operation that has started it or its topmost saga, which tells whether it is from before a restore.
    pub(in crate::actors) start_op: u64,
    /// The hash of its fairness key.
    pub(in crate::actors) customer: Option<u64>,
    /// Whether it is a child that no other parent may await.
    pub(in crate::actors) is_exclusive: bool,
    /// Why a failed workflow may have left work half done.
    pub(in crate::actors) possible_loss: Option<String>,
    pub(in crate::actors) is_saga: bool,
    pub(in crate::actors) in_flight: Vec<InFlight>,
    /// Only the first is shown. The saga stands still while there is one.
    pub(in crate::actors) questions: VecDeque<OpenQuestion>,
    pub(in crate::actors) last_question: u64,
    /// Whether the lost group may have taken it further. It then asks before each operation that is not independent.
    pub(in crate::actors) may_have_run: bool,
    /// The operations that it has last asked about. It carries out exactly these after a retry.
    pub(in crate::actors) planned: Vec<PlannedOperation>,
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct PlannedOperation {
    pub(in crate::actors) label: Label,
    /// `None` for the saga's end, whose label has the result as its name.
    pub(in crate::actors) role: Option<Role>,
    pub(in crate::actors) number: u64,
    pub(in crate::actors) input: Option<Encoded>,
}

impl PlannedOperation {
    /// The number covers the input, whose bytes may differ between replays.
    pub(in crate::actors) fn identity(&self) -> (&Label, u64) {
        (&self.label, self.number)
    }
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct InFlight {
    pub(in crate::actors) id: u32,
    pub(in crate::actors) terms: Terms,
    pub(in crate::actors) requested_at: u64,
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct OpenQuestion {
    pub(in crate::actors) number: u64,
    /// The operation by which the code awaits the answer. The question after a restore has none.
    pub(in crate::actors) id: Option<u32>,
    pub(in crate::actors) since: u64,
    pub(in crate::actors) doubt: Doubt,
    pub(in crate::actors) proposal: Option<Proposal>,
}

/// The value that an operator has stated last. Only the code knows its type, so a turn checks it.
#[derive(PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct Proposal {
    pub(in crate::actors) value: Encoded,
    pub(in crate::actors) checked: Option<Result<Encoded, String>>,
}

impl Declarations {
    pub(in crate::actors) fn question(&self) -> Option<&OpenQuestion> {
        self.questions.front()
    }

    pub(in crate::actors) fn question_mut(&mut self) -> Option<&mut OpenQuestion> {
        self.questions.front_mut()
    }

    pub(in crate::actors) fn in_flight(&self, id: u32) -> Option<&InFlight> {
        self.in_flight.iter().rfind(|operation| operation.id == id)
    }

    pub(in crate::actors) fn next_deadline(&self) -> Option<u64> {
        self.in_flight.iter().filter_map(InFlight::deadline).min()
    }

    /// Returns the operation of the question, and the value that the next turn must check.
    pub(in crate::actors) fn unchecked_value(&self) -> Option<(u32, Encoded)> {
        let question = self.question()?;
        let proposal = question.proposal.as_ref().filter(|proposal| proposal.checked.is_none())?;
        Some((question.id?, proposal.value.clone()))
    }
}

impl InFlight {
    pub(in crate::actors) fn deadline(&self) -> Option<u64> {
        Some(self.requested_at.saturating_add(self.terms.deadline?))
    }

    /// Returns when the retries of a step end.
    pub(in crate::actors) fn retry_until(&self) -> u64 {
        let key_expiry = self.terms.key_expiry(self.requested_at);
        self.deadline().map_or(key_expiry, |deadline| deadline.min(key_expiry))
    }
}
