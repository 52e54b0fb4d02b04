//! The faults that `check_saga` adds to one run, and the memory of the receivers behind the mocks.

use super::late_requests::Reversal;
use crate::actors::{
    model::Encoded,
    workflow_data::{
        control::Step,
        journal::{Kind, Label, Outcome},
        question::{Choice, Doubt, QuestionKind},
    },
    workflows::WorkflowError,
};
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum Fault {
    Cancellation,
    Refusal,
    LostRequest,
    LostAnswer,
    LateRequest,
}

impl Fault {
    fn all_for(label: &Label) -> impl Iterator<Item = Self> {
        let is_step = label.kind == Kind::Step;
        let faults = [
            (Self::Cancellation, !label.uses_reserve()),
            (Self::Refusal, label.kind.has_effect()),
            (Self::LostRequest, is_step),
            (Self::LostAnswer, is_step),
        ];
        faults.into_iter().filter_map(|(fault, fits)| fits.then_some(fault))
    }

    fn name(self) -> &'static str {
        match self {
            Self::Cancellation => "a cancellation",
            Self::Refusal => "a refusal",
            Self::LostRequest => "a lost request",
            Self::LostAnswer => "a lost answer",
            Self::LateRequest => "a request that arrives after its void",
        }
    }
}

#[derive(Default)]
pub(super) struct SagaFaults {
    /// In the order of their operations.
    planned: Vec<(Label, Fault)>,
    issued: BTreeMap<u32, Label>,
    pub(super) has_cancelled: bool,
    /// By the names of steps.
    pub(super) refusals: BTreeMap<&'static str, WorkflowError>,
    /// What the receivers have answered for each key.
    answers: BTreeMap<String, Outcome>,
    /// The undo actions that this run has seen.
    pub(super) undo_actions: Vec<Reversal>,
    /// A step whose request was lost, and whose void has only repeated its amount.
    pub(super) blind_void: Option<(u32, Reversal)>,
}

impl SagaFaults {
    pub(super) fn count(&self) -> usize {
        self.planned.len()
    }

    pub(super) fn describe(&self) -> String {
        let faults = self.planned.iter().map(|(label, fault)| {
            format!("{} at `{label}` (operation {})", fault.name(), label.id)
        });
        faults.reduce(|first, second| format!("{first} and {second}")).unwrap_or("no fault".into())
    }

    /// Returns the runs that have one more fault, behind the last of this one.
    pub(super) fn successors(&self) -> impl Iterator<Item = Self> {
        let last = self.planned.last().map(|(label, fault)| (label.id, *fault));
        let all = self
            .issued
            .values()
            .flat_map(|label| Fault::all_for(label).map(|fault| (label.clone(), fault)));
        all.filter(move |(label, fault)| {
            let is_taken = match fault {
                Fault::Cancellation => self.has_cancelled,
                _ => self.at(label.id).is_some(),
            };
            Some((label.id, *fault)) > last && !is_taken
        })
        .map(|next| Self { planned: [&self.planned[..], &[next]].concat(), ..Self::default() })
    }

    /// Returns a run in which the request of the [blind void](Self::blind_void) is late, and not lost.
    pub(super) fn with_late_request(&self) -> Option<(Reversal, Self)> {
        let (id, void) = self.blind_void.clone()?;
        let mut planned = self.planned.clone();
        let (_, fault) = planned.last_mut().filter(|(label, _)| label.id == id)?;
        *fault = Fault::LateRequest;
        Some((void, Self { planned, ..Self::default() }))
    }

    pub(super) fn has_late_request(&self) -> bool {
        matches!(self.planned.last(), Some((_, Fault::LateRequest)))
    }

    pub(super) fn note_issued<'a>(&mut self, labels: impl Iterator<Item = &'a Label>) {
        self.issued.extend(labels.map(|label| (label.id, label.clone())));
    }

    /// Returns the fault of the operation's receiver.
    pub(super) fn at(&self, id: u32) -> Option<Fault> {
        let mut faults =
            self.planned.iter().filter(|(label, _)| label.id == id).map(|(_, fault)| *fault);
        faults.find(|fault| *fault != Fault::Cancellation)
    }

    pub(super) fn refuses(&self, id: u32) -> bool {
        self.at(id) == Some(Fault::Refusal)
    }

    pub(super) fn take_cancellation(&mut self) -> bool {
        let is_due = self.planned.iter().any(|(label, fault)| {
            *fault == Fault::Cancellation && self.issued.contains_key(&label.id)
        });
        is_due && !std::mem::replace(&mut self.has_cancelled, true)
    }

    /// The outer error gives the step up.
    pub(super) fn attempt(
        &mut self,
        name: &str,
        step: &Step,
        hidden_refusal: Option<Encoded>,
        mock: impl FnOnce() -> Result<Outcome, String>,
    ) -> Result<Outcome, String> {
        let fault = self.at(step.operation.id);
        let answer = match (self.answers.get(&step.key), fault) {
            (_, Some(Fault::LostRequest | Fault::LateRequest)) => {
                return Err("the test has lost its request".into());
            }
            (Some(stored), _) => stored.clone(),
            (None, Some(Fault::Refusal)) => hidden_refusal.ok_or_else(|| {
                self.refusals.get(name).cloned().unwrap_or("the test has refused it".into())
            }),
            (None, _) => match mock()? {
                Err(rejection) if step.is_repeat && self.planned.is_empty() => {
                    return Err(rejection.to_string());
                }
                answer => answer,
            },
        };

        self.answers.insert(step.key.clone(), answer.clone());
        if fault == Some(Fault::LostAnswer) {
            Err("the test has lost its answer".into())
        } else {
            Ok(answer)
        }
    }

    /// Returns what a truthful operator answers, if one of these faults has caused the question.
    pub(super) fn choice_for(&self, doubt: &Doubt, key: Option<&str>) -> Option<Choice> {
        self.at(doubt.subject?)?;

        let has_arrived = key.is_some_and(|key| self.answers.contains_key(key));
        Some(if doubt.kind == QuestionKind::Unknown && !has_arrived {
            Choice::NotDone
        } else {
            Choice::Retry
        })
    }
}
