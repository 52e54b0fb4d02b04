//! The lines of an export. Each has all its fields, so that a reader which samples a file learns all columns.

use crate::actors::{
    json,
    table::{id_object, or_null, time},
    workflows::rows::json_text,
};
use vsr_actor::actors::{
    ActorId, Encoded,
    export::{Answer, Step, Undelivered, Value, Workflow},
    workflows::{WorkflowError, WorkflowStatus},
};

#[derive(Default)]
pub(super) struct Line {
    pub(super) text: String,
    /// The values that are null in the text.
    pub(super) unreadable: Vec<Unreadable>,
}

pub(super) struct Unreadable {
    pub(super) field: &'static str,
    pub(super) reason: String,
    stored: Option<Encoded>,
}

impl Unreadable {
    pub(super) fn line(&self, actor: &ActorId) -> String {
        json::object(&[
            ("type", json::string(actor.type_name())),
            ("key", json::string(actor.key())),
            ("field", json::string(self.field)),
            ("error", json::string(&self.reason)),
            ("stored", stored(self.stored.as_ref())),
        ])
    }
}

impl Line {
    fn field(&mut self, field: &'static str, value: Option<Value>) -> (&'static str, String) {
        let text = match value {
            Some(Value::Json(text)) => Some(text),
            Some(Value::Stored(value)) => (!value.is_empty()).then(|| json::value(&value)),
            Some(Value::Unreadable { stored, reason }) => {
                self.unreadable.push(Unreadable { field, reason, stored: Some(stored) });
                None
            }
            None => None,
        };
        (field, or_null(text))
    }

    fn with(self, fields: &[(&str, String)]) -> Self {
        Self { text: json::object(fields), ..self }
    }
}

fn stored(value: Option<&Encoded>) -> String {
    or_null(value.map(json::value))
}

pub(super) fn actor(key: &str, state: Value) -> Line {
    let mut line = Line::default();
    let state = line.field("state", Some(state));
    line.with(&[("key", json::string(key)), state])
}

pub(super) fn undelivered(undelivered: Undelivered<'_>) -> Line {
    let Undelivered { to, from, message, answer, failure } = undelivered;
    let answer = answer.map(|outcome| match outcome {
        Ok(reply) => json::object(&[("Ok", json::value(&reply))]),
        Err(failure) => json::object(&[("Err", json_text(Some(failure)))]),
    });

    let mut line = Line::default();
    let message = line.field("message", Some(message));
    line.with(&[
        ("type", json::string(to.type_name())),
        ("key", json::string(to.key())),
        ("from", or_null(from.map(id_object))),
        message,
        ("answer", or_null(answer)),
        ("dead_letter", json_text(failure)),
    ])
}

pub(super) fn workflow(key: &str, workflow: Result<Workflow, String>) -> Line {
    match workflow {
        Ok(workflow) => readable_workflow(workflow),
        Err(reason) => {
            let unreadable = vec![Unreadable { field: "status", reason, stored: None }];
            let fields = [("key", json::string(key)), ("status", or_null(None))];
            Line { text: json::object(&fields), unreadable }
        }
    }
}

fn readable_workflow(workflow: Workflow) -> Line {
    let Workflow { info, is_expired, input, state, output, steps, has_all_steps, answers } =
        workflow;
    let is_known = info.status != WorkflowStatus::Unknown;
    // A key that never expires may have lost the time of its end.
    let ended_at = info.ended_at.filter(|time| *time > 0);
    let reason = match info.cause.as_ref().or(info.error.as_ref()) {
        Some(WorkflowError::Rejected { value, .. }) => Some(value),
        _ => None,
    };

    let mut line = Line::default();
    let fields = [
        ("key", json::string(&info.key)),
        ("status", json_text(Some(info.status))),
        ("started_at", json_text(is_known.then(|| time(info.started_at)))),
        ("ended_at", json_text(ended_at.map(time))),
        ("version", or_null(is_known.then(|| info.version.to_string()))),
        ("committed", info.committed.to_string()),
        ("expired", is_expired.to_string()),
        line.field("input", input),
        line.field("state", state),
        line.field("result", output),
        ("error", json_text(info.error.as_ref())),
        ("reason", stored(reason)),
        ("waits_for", json_text(info.waits_for.as_ref())),
        ("stuck", json_text(info.stuck.as_ref())),
        ("possible_loss", json_text(info.possible_loss.as_ref())),
        ("steps", json::array(steps.iter().map(step))),
        ("answers", json::array(answers.iter().map(answer))),
        ("has_all_steps", has_all_steps.to_string()),
    ];
    line.with(&fields)
}

fn step(Step { entry, has_changed }: &Step) -> String {
    json::object(&[
        ("operation", json_text(Some(entry))),
        ("status", json_text(Some(entry.status))),
        ("started_at", json::string(&time(entry.started_at))),
        ("ended_at", json_text(entry.ended_at.map(time))),
        ("attempts", entry.attempts.to_string()),
        ("key", json_text(entry.key.as_ref())),
        ("undo", entry.is_undo.to_string()),
        ("changed", or_null(has_changed.map(|has_changed| has_changed.to_string()))),
        ("input", stored(entry.input.as_ref())),
        ("value", stored(entry.value.as_ref())),
        ("error", json_text(entry.error.as_ref())),
    ])
}

fn answer(answer: &Answer) -> String {
    let choice = answer.choice.map_or("resolved".into(), |choice| choice.to_string());
    json::object(&[
        ("time", json::string(&time(answer.time))),
        ("answer", json::string(&choice)),
        ("value", stored(answer.value.as_ref())),
        ("note", json::string(&answer.note)),
        ("author", json_text(answer.author.as_ref())),
    ])
}
