//! The faults that `check_saga` adds to one run, and the memory of the receivers behind the mocks.

use crate::actors::{
    model::Encoded,
    workflow_data::{
        control::{Step, encoded},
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
    /// The step succeeds with a generated value, without reaching its mock.
    Skipped,
    /// The step's mock receives the next number in place of its input.
    OtherNumber,
    /// The step loses its answer, and the mock of its void receives the number in two parts: all but 1, and then 1.
    VoidInParts,
}

/// What a run has seen of a step.
#[derive(Clone, PartialEq)]
pub(super) enum Sighting {
    /// It is independent, and has asked an operator after a failure that is to be expected.
    Uncaught,
    /// This step has undone it.
    Undo(String),
    /// This step has voided it, with the same number as the only input.
    VoidWithNumber(String),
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
            Self::Skipped => "a skipped request",
            Self::OtherNumber => "another number",
            Self::VoidInParts => "a void in two parts",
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
    pub(super) sightings: Vec<(Label, Sighting)>,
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

    pub(super) fn only(label: &Label, fault: Fault) -> Self {
        Self { planned: vec![(label.clone(), fault)], ..Self::default() }
    }

    pub(super) fn note(&mut self, id: u32, sighting: Sighting) {
        self.sightings.push((self.issued[&id].clone(), sighting));
    }

    pub(super) fn name_of(&self, id: u32) -> &str {
        &self.issued[&id].name
    }

    pub(super) fn has_issued(&self, label: &Label) -> bool {
        self.issued.get(&label.id) == Some(label)
    }

    /// Returns the input for the mock of the step `id`, which may take back the step `undone`.
    pub(super) fn input_for(&self, id: u32, undone: Option<u32>, input: Encoded) -> Encoded {
        let change = match (self.at(id), undone.and_then(|step| self.at(step))) {
            (Some(Fault::OtherNumber), _) => 1,
            (_, Some(Fault::VoidInParts)) => -1,
            _ => return input,
        };
        input.decode::<i64>().map_or(input, |number| encoded(&number.wrapping_add(change)))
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

    /// `generated` is the answer that the planned fault needs. The outer error gives the step up.
    pub(super) fn attempt(
        &mut self,
        name: &str,
        step: &Step,
        generated: Option<Encoded>,
        mock: impl FnOnce() -> Result<Outcome, String>,
    ) -> Result<Outcome, String> {
        let fault = self.at(step.operation.id);
        let answer = match (self.answers.get(&step.key), fault) {
            (_, Some(Fault::LostRequest | Fault::LateRequest)) => {
                return Err("the test has lost its request".into());
            }
            (Some(stored), _) => stored.clone(),
            (None, Some(Fault::Refusal)) => generated.ok_or_else(|| {
                self.refusals.get(name).cloned().unwrap_or("the test has refused it".into())
            }),
            (None, Some(Fault::Skipped)) => Ok(generated.ok_or("its answer cannot be generated")?),
            (None, _) => match mock()? {
                Err(rejection) if step.is_repeat && self.planned.is_empty() => {
                    return Err(rejection.to_string());
                }
                answer => answer,
            },
        };

        self.answers.insert(step.key.clone(), answer.clone());
        if matches!(fault, Some(Fault::LostAnswer | Fault::VoidInParts)) {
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
