//! Carries out an operator's changes to workflows, and says what follows from them.

use super::{
    list::{candidates, is_unfinished, needs_operator},
    questions, rows,
};
use crate::actors::{
    json,
    plain::Plain,
    protocol::{
        Answer, Outcome, Request as ActorRequest,
        workflows::{Change, Message, Reply, Request},
    },
    send::{Call, Sending, Types, failed},
};
use crate::auth::Record;
use serde_json::Value;
use std::time::Duration;
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};
use vsr_actor::actors::{
    ActorSystem, Failure, Stats,
    workflows::{Timeline, TimelineEntry, TimelineStatus, WorkflowStatus, saga::OperatorAnswer},
};

/// How long a retry waits for the workflow's code, which does not run while effects are held.
const TURN_TIMEOUT: Duration = Duration::from_secs(3);
const TURN_POLL: Duration = Duration::from_millis(20);

/// The most operations that one sentence names.
const NAMES_MAX: usize = 20;

const UNCHANGED: &str =
    "the workflow has ended, has committed, or was cancelled before: see `workflows show`";
const ASKS: &str =
    "the saga asks a question, which only `workflows answer` ends: see `workflows show`";
const NOT_UNDO_FAILED: &str = "only a workflow that is undo-failed, is stuck while it undoes its work, or has a possible loss can be resolved: see `workflows show`";

pub(super) async fn change(
    system: &ActorSystem,
    record: &Record,
    name: &str,
    key: &str,
    change: Change,
) -> Outcome {
    let before = system.workflow_timeline(name, key).await?.ok_or(Failure::NoWorkflow)?;
    let (verb, note) = match change {
        Change::Cancel => {
            if !system.cancel_workflow(name, key).await? {
                return Err(UNCHANGED.into());
            }
            ("requested the cancellation of", cancellation_note(&before).map(Into::into))
        }
        Change::Question => return questions::raise(system, name, key).await,
        Change::Answer(reply) => {
            let answer = answer_of(reply)?.with_author(record.operator.to_string());
            system.answer_saga(name, key, answer).await?;
            ("answered the question of", Some(next_status(system, name, key).await))
        }
        Change::Resolve { .. } if before.question.is_some() => return Err(ASKS.into()),
        Change::Retry => ("retried", Some(retry(system, name, &before).await?)),
        Change::Resolve { note } => {
            if !system.resolve_workflow(name, key, &note).await? {
                return Err(NOT_UNDO_FAILED.into());
            }
            ("resolved", None)
        }
        Change::Delete => {
            system.delete_workflow(name, key).await?;
            ("deleted", deletion_note(&before))
        }
    };

    Ok(Answer {
        output: format!("{verb} {} {}\n", json::word(name), json::word(key)),
        note,
        next: None,
    })
}

fn cancellation_note(timeline: &Timeline) -> Option<&'static str> {
    if timeline.question.is_some() {
        return Some("It asks a question, and the cancellation waits for `workflows answer`.");
    }
    if timeline.info.status == WorkflowStatus::Stuck {
        return Some(
            "It was stuck. If its code does not match its journal, it undoes its work once that is fixed.",
        );
    }

    let is_failing =
        timeline.entries.iter().any(|entry| entry.effect.is_some() && entry.error.is_some());
    is_failing.then_some(
        "It waits for a step that is being retried, and that may have reached its receiver.",
    )
}

/// Names what a deleted workflow leaves behind. The journal does not say which operation an undo action reverses.
fn deletion_note(timeline: &Timeline) -> Option<String> {
    let operations = timeline.entries.iter().filter(|entry| entry.has_effect);
    let (done, uncertain): (Vec<_>, Vec<_>) =
        operations.partition(|entry| entry.status == TimelineStatus::Done);
    let (undone, done): (Vec<_>, Vec<_>) = done.into_iter().partition(|entry| entry.is_undo);

    let lines = [
        sentence("Done, and not undone by the deletion", &done),
        sentence("Undo actions that had run", &undone),
        sentence("Pending or failed, and may have taken effect", &uncertain),
    ];
    let lines: Vec<_> = lines.into_iter().flatten().collect();
    (is_unfinished(&timeline.info) && !lines.is_empty()).then(|| lines.join("\n"))
}

fn sentence(title: &str, entries: &[&TimelineEntry]) -> Option<String> {
    let name = |entry: &&TimelineEntry| match &entry.key {
        Some(key) => format!("{entry} (key {key})"),
        None => entry.to_string(),
    };
    let mut names: Vec<_> = entries.iter().take(NAMES_MAX).map(name).collect();
    if entries.len() > NAMES_MAX {
        names.push(format!("and {} more", entries.len() - NAMES_MAX));
    }

    (!names.is_empty()).then(|| json::harmless(&format!("{title}: {}.", names.join(", "))))
}

/// Returns a description of the workflow afterwards.
async fn retry(system: &ActorSystem, name: &str, before: &Timeline) -> Outcome<String> {
    let key = &before.info.key;
    if !system.retry_workflow(name, key).await? {
        return Err(UNCHANGED.into());
    }

    for entry in &before.entries {
        if let (Some(effect), Some(_)) = (entry.effect, entry.due) {
            system.retry_effects(Some(effect)).await?;
        }
    }

    let status = next_status(system, name, key).await;
    if before.question.is_some() { Err(ASKS.into()) } else { Ok(status) }
}

fn answer_of(Reply { question, choice, value, note }: Reply) -> Outcome<OperatorAnswer> {
    let answer = OperatorAnswer::new(question, choice).with_note(note.unwrap_or_default());
    match value {
        Some(value) => Ok(answer.with_value(Plain(&parse(&value)?))?),
        None => Ok(answer),
    }
}

/// The change has happened, so a read that fails must not fail the command.
async fn next_status(system: &ActorSystem, name: &str, key: &str) -> String {
    match timeout(TURN_TIMEOUT, status_after_turn(system, name, key)).await {
        Ok(Ok(status)) => json::harmless(&status),
        Ok(Err(error)) => format!("Its new status cannot be read: {error}."),
        Err(_) => {
            "Its code has not finished its turn yet: see `workflows show` and `effects list`."
                .into()
        }
    }
}

async fn status_after_turn(system: &ActorSystem, name: &str, key: &str) -> Outcome<String> {
    loop {
        let overview = system.overview(name, key).await?;
        let has_turn = overview.effects.first.iter().any(|effect| effect.workflow_step().is_none());
        if !has_turn && overview.messages.total == 0 {
            break;
        }
        sleep(TURN_POLL).await;
    }

    let info = system.workflow_timeline(name, key).await?.ok_or(Failure::NoWorkflow)?.info;
    let status = info.status;
    Ok(match (rows::reason(&info), info.waits_for) {
        (Some(reason), _) => format!("Its status is now {status}: {reason}"),
        (None, Some(wait)) => format!("Its status is now {status}, at: {wait}."),
        (None, None) => format!("Its status is now {status}."),
    })
}

/// Answers [`Request::RetryAll`].
pub(super) async fn retry_page(
    system: &ActorSystem,
    record: &Record,
    name: String,
    after: Option<String>,
    mut count: usize,
) -> Outcome {
    let (page, last) = candidates(system, &name, after.as_deref(), true).await?;

    let mut output = String::new();
    let mut keys = Vec::new();
    for info in page {
        if info.question.is_some() {
            output += &format!("skipped {}: it asks a question\n", json::word(&info.key));
        } else if info.needs_decision {
            output += &format!(
                "skipped {}: read its reason, and retry it by its key\n",
                json::word(&info.key)
            );
        } else if needs_operator(&info) {
            keys.push(info.key);
        }
    }
    record.announce(keys.iter().map(|key| (name.as_str(), key.as_str())));

    let mut retries = JoinSet::new();
    for key in keys {
        let system = system.clone();
        let name = name.clone();
        retries.spawn(async move { system.retry_workflow(&name, &key).await });
    }
    for retried in retries.join_all().await {
        count += usize::from(retried?);
    }

    if last.is_none() {
        output += &format!("retried {count} workflow{}\n", if count == 1 { "" } else { "s" });
    }
    let next = last.map(|last| Request::RetryAll { name, after: Some(last), count });
    Ok(Answer { output, note: None, next: next.map(ActorRequest::Workflows) })
}

pub(super) async fn signal(system: &ActorSystem, types: Types, message: Message) -> Outcome {
    let output = format!(
        "queued the signal for {} {}\n",
        json::word(&message.name),
        json::word(&message.key)
    );
    prepare_signal(system, types, message)?.await?;
    Ok(output.into())
}

/// Checks a signal, and returns the future that sends it.
pub(super) fn prepare_signal(
    system: &ActorSystem,
    types: Types,
    message: Message,
) -> Result<Sending, String> {
    let Message { name, key, value, idempotency_key } = message;

    // The text is passed on, because a parsed value would round the largest numbers.
    parse(&value)?;
    let value = value.trim_start_matches(BYTE_ORDER_MARK).to_owned();
    let call =
        Call { type_name: name, key, message: json::object(&[("Signal", value)]), idempotency_key };
    (types.send)(system, &call).ok_or("this binary does not have that workflow type")?
}

pub(super) async fn update(
    system: &ActorSystem,
    types: Types,
    stats: &Stats,
    update: &str,
    message: Message,
) -> Outcome {
    let Message { name, key, value, idempotency_key } = message;
    let Some(parsed) = (types.parse_update)(&name, update, &value) else {
        let known = stats.workflow_updates.get(&name).map_or(&[][..], Vec::as_slice);
        let known = if known.is_empty() { "none".into() } else { known.join(", ") };
        return Err(
            format!("there is no update {}: this type has {known}", json::string(update)).into()
        );
    };

    parse(&value)?;
    let value = parsed.map_err(|reason| format!("the update is invalid: {reason}"))?;
    match system.update_encoded(&name, &key, update, value, idempotency_key.as_deref()).await {
        Ok(Ok(reply)) => Ok(format!("{}\n", json::value(&reply)).into()),
        Ok(Err(refusal)) => {
            Err(format!("the workflow has refused the update: {}", json::value(&refusal)).into())
        }
        Err(error) => Err(failed(&error, error.outcome()).into()),
    }
}

/// Windows tools put it into the files that they save.
const BYTE_ORDER_MARK: char = '\u{feff}';

fn parse(value: &str) -> Result<Value, String> {
    serde_json::from_str(value.trim_start_matches(BYTE_ORDER_MARK))
        .map_err(|error| format!("the value is not JSON ({error}): a text needs double quotes"))
}
