//! Changes one batch of the workflows that an operator has confirmed.
//!
//! A batch is safe to send again: an answer names its question, a signal has an idempotency key, and a workflow
//! accepts only one cancellation.

use super::{
    rules::{ENDED, GONE, NO_LOSS},
    selecting::BATCH_MAX,
};
use crate::{
    actors::{
        protocol::{
            Outcome,
            bulk::{BatchReport, BulkAction, BulkChange, Target},
            workflows::Message,
        },
        send::{Call, SendError, Types},
        table::time,
        workflows::changes::prepare_signal,
    },
    auth::Record,
};
use futures_util::future::join_all;
use vsr_actor::{
    ErrorChain,
    actors::{
        ActorError, ActorSystem, Failure,
        workflows::{
            Timeline,
            saga::{Choice, OperatorAnswer},
        },
    },
};

/// Why a target does not count as done.
enum Miss {
    Skipped(&'static str),
    Failed(String),
}

impl Miss {
    fn add_to(self, report: &mut BatchReport, key: String) {
        match self {
            Self::Skipped(reason) => report.skipped.entry(reason.into()).or_default().push(key),
            Self::Failed(error) => report.failed.entry(error).or_default().push(key),
        }
    }
}

impl From<ActorError> for Miss {
    fn from(error: ActorError) -> Self {
        let text = ErrorChain(&error).to_string();
        match error {
            ActorError::Failed(Failure::NoWorkflow) => Self::Skipped(GONE),
            ActorError::Failed(Failure::WorkflowEnded) => Self::Skipped(ENDED),
            _ if error.outcome() == vsr_actor::Outcome::NotExecuted => Self::Failed(text),
            _ => Self::Failed(format!("may have been changed: {text}")),
        }
    }
}

impl From<SendError> for Miss {
    fn from(error: SendError) -> Self {
        match error {
            SendError::Call(error) => error.into(),
            SendError::Reply { .. } => Self::Failed(error.to_string()),
        }
    }
}

struct Batch {
    system: ActorSystem,
    types: Types,
    author: String,
    change: BulkChange,
}

pub(in crate::actors::workflows) async fn apply(
    system: &ActorSystem,
    types: Types,
    record: &Record,
    change: BulkChange,
    targets: Vec<Target>,
) -> Outcome {
    if targets.len() > BATCH_MAX {
        return Err(format!(
            "a batch has at most {BATCH_MAX} workflows: send them in several requests"
        )
        .into());
    }

    let batch =
        Batch { system: system.clone(), types, author: record.operator.to_string(), change };
    let mut report = BatchReport::default();

    let checks = join_all(targets.iter().map(|target| batch.check(target))).await;
    let mut checked = Vec::new();
    for (target, check) in targets.into_iter().zip(checks) {
        match check {
            Ok(timeline) => checked.push((target, timeline)),
            Err(miss) => miss.add_to(&mut report, target.key),
        }
    }

    let name = batch.change.name.as_str();
    record.announce(checked.iter().map(|(target, _)| (name, target.key.as_str())));
    let changes = checked.iter().map(|(target, timeline)| batch.apply_to(target, timeline));
    let results = join_all(changes).await;

    for ((target, _), result) in checked.into_iter().zip(results) {
        match result {
            Ok(()) => report.done += 1,
            Err(miss) => miss.add_to(&mut report, target.key),
        }
    }
    Ok(serde_json::to_string(&report)?.into())
}

impl Batch {
    async fn apply_to(&self, target: &Target, timeline: &Timeline) -> Result<(), Miss> {
        match &self.change.action {
            BulkAction::AnswerRetry { note } => {
                self.answer(target, timeline, Choice::Retry, note).await
            }
            BulkAction::AnswerCatchUp { note } => {
                self.answer(target, timeline, Choice::CatchUp, note).await
            }
            BulkAction::Question => self.question(&target.key).await,
            BulkAction::Cancel => self.cancel(&target.key).await,
            BulkAction::Retry => {
                let is_retried = self.system.retry_workflow(&self.change.name, &target.key).await?;
                is_retried.then_some(()).ok_or(Miss::Skipped(ENDED))
            }
            BulkAction::Resolve { note } => {
                let name = &self.change.name;
                let is_resolved = self.system.resolve_workflow(name, &target.key, note).await?;
                is_resolved.then_some(()).ok_or(Miss::Skipped(NO_LOSS))
            }
            BulkAction::Signal { value, idempotency_key } => {
                self.signal(&target.key, value, idempotency_key).await
            }
        }
    }

    /// Checks that a workflow is still as it was counted, because a confirmation can take long.
    async fn check(&self, target: &Target) -> Result<Timeline, Miss> {
        let BulkChange { name, filter, action } = &self.change;
        let timeline = self.system.workflow_timeline(name, &target.key).await?;
        let counted =
            timeline.filter(|timeline| time(timeline.info.started_at) == target.started_at);
        let timeline = counted.ok_or(Miss::Skipped(GONE))?;

        if let Some(reason) = action.reason_to_skip(&timeline) {
            return Err(Miss::Skipped(reason));
        }
        if matches!(action, BulkAction::Signal { .. }) && target.signal_wait != timeline.signal_wait
        {
            return Err(Miss::Skipped("waits for another signal by now"));
        }
        if !filter.takes(&timeline.info) {
            return Err(Miss::Skipped("no longer matches the filter"));
        }
        Ok(timeline)
    }

    async fn answer(
        &self,
        target: &Target,
        timeline: &Timeline,
        choice: Choice,
        note: &str,
    ) -> Result<(), Miss> {
        let counted = target.question.filter(|_| target.question == timeline.info.question);
        let number = counted.ok_or(Miss::Skipped("asks another question by now"))?;

        let answer = OperatorAnswer::new(number, choice).with_note(note).with_author(&self.author);
        Ok(self.system.answer_saga(&self.change.name, &target.key, answer).await?)
    }

    async fn question(&self, key: &str) -> Result<(), Miss> {
        let asking = self.system.question_saga(&self.change.name, key).await?;
        if asking.is_empty() {
            Err(Miss::Skipped("is no saga that a restore can concern"))
        } else {
            Ok(())
        }
    }

    /// Unlike `cancel_workflow`, it gives up no step that may have succeeded. That is a decision about one workflow.
    async fn cancel(&self, key: &str) -> Result<(), Miss> {
        let call = Call {
            type_name: self.change.name.clone(),
            key: key.into(),
            message: r#""Cancel""#.into(),
            idempotency_key: None,
        };

        let sending = (self.types.send)(&self.system, &call);
        let sending = sending.ok_or(Miss::Skipped("has a type that this binary lacks"))?;
        let is_accepted = sending.map_err(Miss::Failed)?.await? == "true";
        is_accepted.then_some(()).ok_or(Miss::Skipped("can no longer be cancelled"))
    }

    async fn signal(&self, key: &str, value: &str, idempotency_key: &str) -> Result<(), Miss> {
        let message = Message {
            name: self.change.name.clone(),
            key: key.into(),
            value: value.into(),
            idempotency_key: Some(idempotency_key.into()),
        };

        prepare_signal(&self.system, self.types, message).map_err(Miss::Failed)?.await?;
        Ok(())
    }
}
