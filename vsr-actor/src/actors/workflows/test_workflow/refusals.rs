//! Finds the refusals that a saga mistakes for done, and the failures that it forgets to catch.

use super::Driver;
use crate::{
    actors::{
        model::{Encoded, value::encoded_checked},
        workflow_data::{
            journal::{ERR_PREFIX, Kind, is_err},
            terms::Role,
        },
        workflows::{Workflow, WorkflowError},
    },
    codec,
};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeOwned, Error as _},
};

/// Returns an `Err` with this reason or with a generated one, if the type of an answer has such a value.
pub(super) type Refuse = fn(Option<&Encoded>) -> Option<Encoded>;

pub(super) fn refusal_of<T: Serialize + DeserializeOwned>(
    reason: Option<&Encoded>,
) -> Option<Encoded> {
    let OnlyErr::<T>(answer) = match reason {
        Some(reason) => Encoded([ERR_PREFIX, reason].concat().into()).decode().ok()?,
        None => codec::sample()?,
    };
    encoded_checked(&answer).ok()
}

/// Fails to decode any other value, so that the generator continues until it has an `Err`.
struct OnlyErr<T>(T);

impl<'de, T: Serialize + DeserializeOwned> Deserialize<'de> for OnlyErr<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let answer = T::deserialize(deserializer)?;
        let is_refusal = encoded_checked(&answer).is_ok_and(|bytes| is_err(&bytes));
        if is_refusal { Ok(Self(answer)) } else { Err(D::Error::custom("it is no `Err`")) }
    }
}

impl<W: Workflow> Driver<W> {
    /// Returns a planned refusal as the step's own answer, if the saga would take that for done.
    pub(super) fn hidden_refusal(&self, name: &str, id: u32) -> Option<Encoded> {
        // An undo action or a mail may ignore a refusal on purpose.
        if !self.faults.refuses(id) || !self.terms_of(id)?.role.is_binding() {
            return None;
        }

        let refuse = self.answer_types.get(name)?;
        let stated = match self.faults.refusals.get(name) {
            Some(WorkflowError::Rejected { value, .. }) => refuse(Some(value)),
            _ => None,
        };
        let mut replay = self.replay().ok()?;
        if replay.is_always_done(id) {
            return stated.or_else(|| refuse(None));
        }

        // A generated reason might be one such as "already paid", which `answer` rightly takes for done.
        let answer = stated?;
        replay.guess(id, answer.clone(), 0).ok()?;
        (!replay.is_refused(id)).then_some(answer)
    }

    /// Whether the operation of a question is an independent step that a refusal or a short outage makes fail.
    pub(super) fn lacks_catch(&self, id: u32) -> bool {
        let step = self.issued.get(&id).filter(|label| label.kind == Kind::Step);
        let Some((step, terms)) = step.zip(self.terms_of(id)) else { return false };

        let can_refuse = || {
            let refusal = self.answer_types.get(step.name.as_str()).and_then(|refuse| refuse(None));
            refusal.is_some() && self.replay().is_ok_and(|replay| !replay.is_always_done(id))
        };
        terms.role == Role::Independent && (terms.deadline.is_some() || can_refuse())
    }
}
