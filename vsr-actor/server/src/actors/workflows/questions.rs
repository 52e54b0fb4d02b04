//! Shows the questions of sagas, and carries out the commands after a restore.

use super::rows::{self, json_text};
use crate::actors::{
    json,
    monitor::held,
    protocol::{Answer, Outcome},
    table::{self, columns, or_null, time},
};
use std::time::{Duration, UNIX_EPOCH};
use vsr_actor::actors::{
    ActorSystem, Stats,
    workflows::{
        TimelineEntry, TimelineStatus,
        saga::{Choice, Question, QuestionKind},
    },
};

fn meaning(choice: Choice, kind: QuestionKind) -> &'static str {
    match (choice, kind) {
        (Choice::Retry, QuestionKind::Unknown) => "Sends it again, with the same key.",
        (Choice::Retry, QuestionKind::Restored) => {
            "Runs what is in flight or next, and asks again. That must match what its receivers have done."
        }
        (Choice::Resume, _) => {
            "Its timeline has all that its receivers have done. It goes on without asking."
        }
        (Choice::CatchUp, _) => {
            "Takes the recorded outcomes of its steps, and continues. It asks again if it differs from the record."
        }
        (Choice::Retry, _) => "Runs it again, with a new key.",
        (Choice::Done, _) => {
            "It was done, by its receiver or by hand. The saga continues with the value that you give."
        }
        (Choice::NotDone, _) => "It was not done, and no late request can still do it.",
        (Choice::Completed, _) => {
            "You have done all the rest by hand. The saga completes with the output that you give."
        }
        (Choice::Failed, _) => {
            "You have taken back all that stands. The saga fails, and runs no undo action."
        }
        _ => "",
    }
}

/// Whether the time for a retry has not passed since the saga asked.
pub(super) fn takes_retry(question: &Question) -> bool {
    let is_past = |time| (UNIX_EPOCH + Duration::from_nanos(time)).elapsed().is_ok();
    question.choices.contains(&Choice::Retry) && !question.retry_until.is_some_and(is_past)
}

fn choices(question: &Question) -> impl Iterator<Item = (String, &'static str)> {
    let possible = question
        .choices
        .iter()
        .filter(move |choice| **choice != Choice::Retry || takes_retry(question));
    possible.map(|choice| (choice.to_string(), meaning(*choice, question.kind)))
}

pub(super) fn as_json(question: &Question) -> String {
    let entry = |entry| rows::entry(entry, &[]).json;
    let answers = choices(question).map(|(choice, meaning)| {
        json::object(&[("choice", json::string(&choice)), ("meaning", json::string(meaning))])
    });
    json::object(&[
        ("number", question.number.to_string()),
        ("text", json::string(&question.text)),
        ("operation", or_null(question.operation.as_ref().map(entry))),
        ("standing", json::array(question.standing.iter().map(entry))),
        ("planned", json::array(question.planned.iter().map(entry))),
        ("recorded", json::array(question.recorded.iter().map(entry))),
        ("answers", json::array(answers)),
        ("retry_until", json_text(question.retry_until.map(time))),
    ])
}

pub(super) fn as_text(question: &Question) -> String {
    let mut facts = vec![vec!["question".into(), question.number.to_string()]];
    facts.extend(question.operation.iter().map(|entry| vec!["about".into(), describe(entry)]));
    facts.extend(question.standing.iter().map(|entry| vec!["stands".into(), describe(entry)]));
    facts.extend(
        question.recorded.iter().map(|entry| vec!["recorded".into(), describe_recorded(entry)]),
    );
    facts.extend(question.planned.iter().map(|entry| vec!["next".into(), describe(entry)]));
    facts.extend(question.retry_until.map(|until| vec!["retry until".into(), time(until)]));

    let answers: Vec<_> =
        choices(question).map(|(choice, meaning)| vec![choice, meaning.into()]).collect();
    format!(
        "\n{}\nAnswer with `workflows answer TYPE KEY {} CHOICE [--value JSON]`:\n{}",
        columns(&facts),
        question.number,
        columns(&answers)
    )
}

fn describe(entry: &TimelineEntry) -> String {
    let parts = [
        Some(json::harmless(&entry.to_string())),
        entry.input.as_ref().map(|input| format!("input {}", json::value(input))),
        entry.key.as_ref().map(|key| format!("key {key}")),
        (entry.status == TimelineStatus::Unknown).then(|| "outcome unknown".into()),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn describe_recorded(entry: &TimelineEntry) -> String {
    let outcome = match (&entry.error, &entry.value) {
        (Some(error), _) if entry.has_failed => format!(" ({})", json::harmless(error)),
        (_, Some(value)) => format!(" {}", table::short(&json::value(value))),
        _ => String::new(),
    };
    format!("{}: {}{outcome}", describe(entry), entry.status)
}

pub(super) async fn raise(system: &ActorSystem, name: &str, key: &str) -> Outcome {
    let asking = system.question_saga(name, key).await?;
    if asking.is_empty() {
        return Err("neither this workflow nor a child of it is an unfinished saga from before a restore: see `workflows show`".into());
    }
    Ok(asking.iter().map(|saga| format!("{} asks\n", table::name(saga))).collect::<String>().into())
}

pub(super) async fn release(system: &ActorSystem, stats: &Stats) -> Outcome {
    let output =
        if system.release_sagas().await? { "released the sagas\n" } else { "no sagas are held\n" };
    Ok(Answer { output: output.into(), note: held(stats), next: None })
}
