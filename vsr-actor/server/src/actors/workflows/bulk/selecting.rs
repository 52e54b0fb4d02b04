//! Collects the workflows that a change would apply to, one page at a time.

use super::rules::{ENDED, GONE};
use crate::actors::{
    json,
    protocol::{
        Answer, Outcome, Request as ActorRequest,
        bulk::{BulkAction, BulkChange, Selection, Target},
        workflows::{Message, Place, Request},
    },
    send::Types,
    table::time,
    workflows::{changes::prepare_signal, list},
};
use vsr_actor::actors::{ActorSystem, workflows::WorkflowInfo};

/// The workflows of one batch are changed concurrently.
pub(super) const BATCH_MAX: usize = 50;

/// The keys of a batch leave most of a request's 64 KiB to the signal or the note.
const BATCH_KEY_BYTES: usize = 8 << 10;

pub(in crate::actors::workflows) async fn select(
    system: &ActorSystem,
    types: Types,
    change: BulkChange,
    after: Option<Place>,
) -> Outcome {
    check_signal(system, types, &change)?;
    let (matches, after) = list::matches(system, &change.name, &change.filter, after).await?;

    let mut selection = Selection { consequence: change.consequence(), ..Selection::default() };
    let mut targets = Vec::new();
    for info in matches {
        match target_of(system, &change, &info).await? {
            Ok(target) => targets.push(target),
            Err(reason) => selection.skipped.entry(reason.into()).or_default().push(info.key),
        }
    }
    selection.batches = batches(targets);

    let output = serde_json::to_string(&selection)?;
    let next = after.is_some().then_some(Request::Select { change, after });
    Ok(Answer { output, note: None, next: next.map(ActorRequest::Workflows) })
}

/// Refuses an invalid signal before the operator is asked.
fn check_signal(system: &ActorSystem, types: Types, change: &BulkChange) -> Outcome<()> {
    let BulkAction::Signal { value, idempotency_key } = &change.action else { return Ok(()) };
    if idempotency_key.is_empty() {
        return Err(
            "the idempotency key is empty: give a name for this signal, such as a ticket's number"
                .into(),
        );
    }

    let message = Message {
        name: change.name.clone(),
        key: String::new(),
        value: value.clone(),
        idempotency_key: None,
    };
    Ok(prepare_signal(system, types, message).map(drop)?)
}

/// The inner error is the reason to skip the workflow.
async fn target_of(
    system: &ActorSystem,
    BulkChange { name, action, .. }: &BulkChange,
    info: &WorkflowInfo,
) -> Outcome<Result<Target, &'static str>> {
    if info.ended_at.is_some() {
        return Ok(Err(ENDED));
    }
    let Some(timeline) = system.workflow_timeline(name, &info.key).await? else {
        return Ok(Err(GONE));
    };
    if let Some(reason) = action.reason_to_skip(&timeline) {
        return Ok(Err(reason));
    }

    Ok(Ok(Target {
        key: timeline.info.key,
        started_at: time(info.started_at),
        question: timeline.info.question,
        signal_wait: timeline.signal_wait,
    }))
}

fn batches(targets: Vec<Target>) -> Vec<Vec<Target>> {
    let mut batches: Vec<Vec<Target>> = Vec::new();
    let mut key_bytes = 0;
    for target in targets {
        let size = json::string(&target.key).len();
        key_bytes += size;
        match batches.last_mut() {
            Some(batch) if batch.len() < BATCH_MAX && key_bytes <= BATCH_KEY_BYTES => {
                batch.push(target)
            }
            _ => {
                batches.push(vec![target]);
                key_bytes = size;
            }
        }
    }
    batches
}
