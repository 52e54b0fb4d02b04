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
pub(super) struct Declarations {
    /// The number of the operation that has started it or its topmost saga, which tells whether it is from before a restore.
    pub(super) start_op: u64,
    /// The hash of its fairness key.
    pub(super) customer: Option<u64>,
    /// Whether it is a child that no other parent may await.
    pub(super) is_exclusive: bool,
    /// Why a failed workflow may have left work half done.
    pub(super) possible_loss: Option<String>,
    pub(super) is_saga: bool,
    pub(super) in_flight: Vec<InFlight>,
    /// Only the first is shown. The saga stands still while there is one.
    pub(super) questions: VecDeque<OpenQuestion>,
    pub(super) last_question: u64,
    /// Whether the lost group may have taken it further. It then asks before each operation that is not independent.
    pub(super) may_have_run: bool,
    /// The operations that it has last asked about. It carries out exactly these after a retry.
    pub(super) planned: Vec<PlannedOperation>,
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct PlannedOperation {
    pub(super) label: Label,
    /// `None` for the saga's end, whose label has the result as its name.
    pub(super) role: Option<Role>,
    pub(super) number: u64,
    pub(super) input: Option<Encoded>,
}

impl PlannedOperation {
    /// The number covers the input, whose bytes may differ between replays.
    pub(super) fn identity(&self) -> (&Label, u64) {
        (&self.label, self.number)
    }
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct InFlight {
    pub(super) id: u32,
    pub(super) terms: Terms,
    pub(super) requested_at: u64,
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct OpenQuestion {
    pub(super) number: u64,
    /// The operation by which the code awaits the answer. The question after a restore has none.
    pub(super) id: Option<u32>,
    pub(super) since: u64,
    pub(super) doubt: Doubt,
    pub(super) proposal: Option<Proposal>,
}

/// The value that an operator has stated last. Only the code knows its type, so a turn checks it.
#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct Proposal {
    pub(super) value: Encoded,
    pub(super) checked: Option<Result<Encoded, String>>,
}

impl Declarations {
    pub(super) fn question(&self) -> Option<&OpenQuestion> {
        self.questions.front()
    }

    pub(super) fn question_mut(&mut self) -> Option<&mut OpenQuestion> {
        self.questions.front_mut()
    }

    pub(super) fn in_flight(&self, id: u32) -> Option<&InFlight> {
        self.in_flight.iter().rfind(|operation| operation.id == id)
    }

    pub(super) fn next_deadline(&self) -> Option<u64> {
        self.in_flight.iter().filter_map(InFlight::deadline).min()
    }

    /// Returns the operation of the question, and the value that the next turn must check.
    pub(super) fn unchecked_value(&self) -> Option<(u32, Encoded)> {
        let question = self.question()?;
        let proposal = question.proposal.as_ref().filter(|proposal| proposal.checked.is_none())?;
        Some((question.id?, proposal.value.clone()))
    }
}

impl InFlight {
    pub(super) fn deadline(&self) -> Option<u64> {
        Some(self.requested_at.saturating_add(self.terms.deadline?))
    }
}
