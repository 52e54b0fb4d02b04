//! Collects the workflows that a change would apply to, one page at a time.

use super::rules::{ENDED, GONE, MISSING};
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
use futures_util::future::try_join_all;
use vsr_actor::actors::{
    ActorSystem,
    workflows::{Timeline, WorkflowInfo},
};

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

/// Answers [`Request::SelectKeys`].
pub(in crate::actors::workflows) async fn select_keys(
    system: &ActorSystem,
    types: Types,
    change: BulkChange,
    keys: Vec<String>,
) -> Outcome {
    check_signal(system, types, &change)?;
    if keys.len() > BATCH_MAX {
        return Err(format!("a request has at most {BATCH_MAX} keys").into());
    }
    let reads = keys.iter().map(|key| system.workflow_timeline(&change.name, key));
    let timelines = try_join_all(reads).await?;

    let mut selection = Selection { consequence: change.consequence(), ..Selection::default() };
    let mut targets = Vec::new();
    for (key, timeline) in keys.into_iter().zip(timelines) {
        let target = match timeline {
            None => Err(MISSING),
            Some(timeline) if !change.filter.takes(&timeline.info) => {
                Err("does not match the filter")
            }
            Some(timeline) => as_target(&change.action, timeline),
        };
        match target {
            Ok(target) => targets.push(target),
            Err(reason) => selection.skipped.entry(reason.into()).or_default().push(key),
        }
    }

    selection.batches = batches(targets);
    Ok(serde_json::to_string(&selection)?.into())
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
    // The key may belong to a later workflow by now, which the filter has not seen.
    if timeline.info.started_at != info.started_at {
        return Ok(Err(GONE));
    }
    Ok(as_target(action, timeline))
}

fn as_target(action: &BulkAction, timeline: Timeline) -> Result<Target, &'static str> {
    if let Some(reason) = action.reason_to_skip(&timeline) {
        return Err(reason);
    }

    Ok(Target {
        started_at: time(timeline.info.started_at),
        question: timeline.info.question,
        signal_wait: timeline.signal_wait,
        key: timeline.info.key,
    })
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
