//! Runs one operation until it is done or may fail, and asks an operator where the rules say so.

use super::work::Decisive;
use crate::{
    actors::{
        model::{Encoded, clauses::Clause},
        state::resident::shortened,
        workflow_data::{
            control::Command,
            journal::{Kind, is_err, step_key},
            question::{Doubt, QuestionKind, Ruling},
            terms::{Role, Terms},
        },
        workflows::{
            Pending, WorkflowError,
            pending::decoded,
            replay::{LoadedWorkflow, Recorded, Signature},
            stated_value::{CheckValue, check_value},
        },
    },
    util::mix,
};
use serde::{Serialize, de::DeserializeOwned};
use std::sync::Arc;

const CORRECTED: &str = "the code now gives this operation another input: answer retry. If you have done it by hand, \
    guard the change with `cx.version()`, and answer done then";

/// The characters of a refusal that the journal keeps beside its value.
const REFUSAL_CHARS: usize = 150;

pub(super) enum Verdict<T> {
    Done(T),
    NotDone(WorkflowError),
    Unknown(WorkflowError),
}

pub(super) struct Running<T> {
    work: Decisive<T>,
    terms: Terms,
    /// The number of its first try, by which the code knows it.
    pub(super) first_id: u32,
    /// The latest try.
    pub(super) pending: Pending<Encoded>,
}

impl<T: Serialize + DeserializeOwned + 'static> Running<T> {
    pub(super) fn start(
        workflow: &Arc<LoadedWorkflow>,
        work: Decisive<T>,
        terms: Terms,
        number: Option<u64>,
    ) -> Self {
        let pending = work.start(workflow, terms.clone(), number);
        Self { work, terms, first_id: pending.id, pending }
    }

    pub(super) fn workflow(&self) -> &Arc<LoadedWorkflow> {
        &self.pending.workflow
    }

    fn recorded(&self) -> Recorded {
        self.workflow().lock().recorded(self.pending.id)
    }

    pub(super) async fn settle(&mut self) -> Verdict<T> {
        let mut verdict = self.read_outcome().await;
        loop {
            let is_not_done = matches!(verdict, Verdict::NotDone(_));
            self.workflow().lock().note_verdict(self.pending.id, is_not_done);
            let Some(doubt) = self.doubt_about(&verdict) else { return verdict };

            let is_unknown = doubt.kind == QuestionKind::Unknown;
            verdict = match ask(self.workflow(), doubt, self.check_of_done()).await {
                Ok(Ruling::Retry) => {
                    self.retry(is_unknown);
                    self.read_outcome().await
                }
                Ok(Ruling::Done(value)) => Verdict::Done(decoded(value, self.workflow())),
                Ok(Ruling::NotDone) => Verdict::NotDone(
                    format!("an operator has found that {} was not done", self.work.signature)
                        .into(),
                ),
                Err(error) => unreachable!("only an answer ends a question, but not: {error}"),
            };
        }
    }

    /// After a deploy has corrected the input, nothing would tell which of the two inputs an operator has carried out.
    fn check_of_done(&self) -> CheckValue {
        if self.workflow().lock().is_mismatched(self.pending.id) {
            |_| Err(CORRECTED.into())
        } else {
            check_value::<T>
        }
    }

    /// Rule 2.
    async fn read_outcome(&mut self) -> Verdict<T> {
        let outcome = (&mut self.pending).await;
        let signature = &self.work.signature;
        let needs_saga = signature.kind == Kind::Child && self.terms.role != Role::Independent;

        match outcome {
            Ok(output) if needs_saga && is_err(&output) => {
                Verdict::Unknown("it is no saga, and has completed with `Err`".into())
            }
            Ok(value) => (self.work.read)(value, self.workflow())
                .map_or_else(|error| self.refused(error), Verdict::Done),
            Err(error) if self.recorded().is_unknown => Verdict::Unknown(error),
            // After an abort, the code never sees this error.
            Err(WorkflowError::Cancelled) => Verdict::NotDone(
                format!("{signature} has reached its deadline before its first attempt").into(),
            ),
            Err(error) => Verdict::NotDone(error),
        }
    }

    /// Only the code can read an answer, so it tells the journal.
    fn refused(&self, error: WorkflowError) -> Verdict<T> {
        let reason = error.to_string().chars().take(REFUSAL_CHARS).collect();
        self.workflow().lock().note(Kind::Refusal, Command::Refusal(self.pending.id, reason));
        if Clause::TrustRefusals.holds() {
            Verdict::NotDone(error)
        } else {
            Verdict::Unknown(error)
        }
    }

    /// Rules 4 and 6.
    fn may_fail(&self) -> bool {
        if self.terms.role == Role::Undo {
            return !Clause::AskIfUndoFails.holds();
        }

        let operations = self.workflow().lock();
        let goes_forward = operations.is_committed()
            && !operations.has_aborted()
            && Clause::AskAfterCommit.holds();
        !goes_forward || operations.is_caught(self.first_id)
    }

    /// Returns the question that keeps this verdict from the code.
    fn doubt_about(&self, verdict: &Verdict<T>) -> Option<Doubt> {
        let asks_if_unknown = self.terms.asks_if_unknown() && Clause::AskIfUnknown.holds();
        let must_ask =
            |kind| !self.may_fail() || self.workflow().lock().has_asked(self.pending.id, kind);
        match verdict {
            // The code would take it for a failure even of an independent child, and might pay a second time.
            Verdict::Unknown(error @ WorkflowError::Unknown { .. })
                if Clause::AskIfChildIsGone.holds() =>
            {
                Some(self.unknown(error))
            }
            Verdict::Unknown(error) if asks_if_unknown || must_ask(QuestionKind::Unknown) => {
                Some(self.unknown(error))
            }
            Verdict::NotDone(error) if must_ask(QuestionKind::NotDone) => {
                Some(self.not_done(error))
            }
            _ => None,
        }
    }

    fn unknown(&self, error: &WorkflowError) -> Doubt {
        let recorded = self.recorded();
        let cause = match error {
            WorkflowError::GaveUp { reason, .. } if recorded.child.is_none() => reason.clone(),
            WorkflowError::Unknown { reason } => reason.clone(),
            _ => error.to_string(),
        };
        Doubt {
            kind: QuestionKind::Unknown,
            subject: Some(recorded.id),
            text: shortened(&format!("{} may or may not have been done: {cause}", self.subject()))
                .into(),
            error: None,
            // A child has no key by which its receivers would recognise a repeat.
            retry_until: if recorded.child.is_some() {
                0
            } else {
                self.terms.key_expiry(recorded.issued_at)
            },
        }
    }

    fn not_done(&self, error: &WorkflowError) -> Doubt {
        let when = if self.terms.role == Role::Undo { "" } else { " after the commit" };
        Doubt {
            kind: QuestionKind::NotDone,
            subject: Some(self.pending.id),
            text: shortened(&format!("{} was not done{when}: {error}", self.subject())).into(),
            error: Some(error.clone().shortened()),
            retry_until: u64::MAX,
        }
    }

    fn subject(&self) -> String {
        let key =
            key_of(self.workflow(), &self.recorded()).map(|key| format!(" with the key {key}"));
        format!("the {} {}{}", self.terms.role, self.work.signature, key.unwrap_or_default())
    }

    /// Rule 7. The new key follows from the old one, so a retry changes the key of no other step.
    fn retry(&mut self, is_unknown: bool) {
        let Recorded { number, issued_at, .. } = self.recorded();
        let keeps_key = if is_unknown {
            Clause::RepeatWithSameKey.holds()
        } else {
            !Clause::RetryWithNewKey.holds()
        };
        let number = if keeps_key { number } else { mix(!number) };

        self.terms.first_requested_at =
            is_unknown.then(|| self.terms.first_requested_at.unwrap_or(issued_at));
        self.pending = self.work.start(self.workflow(), self.terms.clone(), Some(number));
    }
}

/// Returns `None` unless the operation is a step.
pub(super) fn key_of(
    workflow: &LoadedWorkflow,
    Recorded { signature, number, .. }: &Recorded,
) -> Option<String> {
    let seed = workflow.seed.filter(|_| signature.kind == Kind::Step)?;
    Some(step_key(seed, &signature.name, *number))
}

pub(super) fn ask(
    workflow: &Arc<LoadedWorkflow>,
    doubt: Doubt,
    check: CheckValue,
) -> Pending<Ruling> {
    let ticket = workflow.lock().prepare(Signature::unnamed(Kind::Question));
    workflow.lock().note_question(ticket.id, check);
    Pending::start(workflow, &ticket, Command::Ask(Box::new(doubt)), decoded)
}
