//! Formats workflows and their operations. Scripts read the cells and the JSON, so only the JSON gets new fields.

use crate::actors::{
    json,
    protocol::filter::STATUSES,
    table::{Row, id_object, or_null, short, time},
};
use std::time::Duration;
use vsr_actor::actors::workflows::{TimelineEntry, TimelineStatus, WorkflowCounts, WorkflowInfo};

pub(super) const WORKFLOW_HEADER: &[&str] = &["key", "status", "version", "started", "reason"];
pub(super) const ENTRY_HEADER: &[&str] =
    &["started", "operation", "status", "took or due", "attempts", "value", "last error", "effect"];

pub(super) fn counts(name: &str, counts: &WorkflowCounts) -> Row {
    let WorkflowCounts { running, stuck, undo_failed, completed, failed, cancelled, .. } = *counts;
    let numbers =
        [running, stuck, undo_failed, completed, failed, cancelled].map(|count| count.to_string());
    let fields: Vec<_> = [("type", json::string(name))]
        .into_iter()
        .chain(STATUSES.into_iter().zip(numbers.clone()))
        .collect();
    Row {
        cells: [json::word(name)].into_iter().chain(numbers).collect(),
        json: json::object(&fields),
    }
}

pub(super) fn reason(info: &WorkflowInfo) -> Option<String> {
    info.stuck.clone().or_else(|| info.error.as_ref().map(ToString::to_string))
}

pub(in crate::actors) fn json_text(text: Option<impl ToString>) -> String {
    or_null(text.map(|text| json::string(&text.to_string())))
}

pub(super) fn cell(text: Option<String>) -> String {
    text.as_deref().map_or("-".into(), short)
}

/// `more` has further fields for the JSON.
pub(super) fn workflow(name: &str, info: &WorkflowInfo, more: &[(&str, String)]) -> Row {
    let cells = vec![
        json::word(&info.key),
        info.status.to_string(),
        info.version.to_string(),
        time(info.started_at),
        cell(reason(info).as_deref().map(json::string)),
    ];

    let fields = [
        ("type", json::string(name)),
        ("key", json::string(&info.key)),
        ("status", json::string(&info.status.to_string())),
        ("version", info.version.to_string()),
        ("started_at", json::string(&time(info.started_at))),
        ("ended_at", json_text(info.ended_at.map(time))),
        ("reason", json_text(reason(info))),
        ("committed", info.committed.to_string()),
        ("unread_signals", info.unread_signals.to_string()),
        ("undoing", is_undoing(info).to_string()),
        ("cancel_requested", info.cancel_requested.to_string()),
        ("cause", json_text(info.cause.as_ref())),
        ("saga", info.is_saga.to_string()),
        ("possible_loss", json_text(info.possible_loss.as_ref())),
        ("needs_decision", info.needs_decision.to_string()),
        ("needs_operator_since", json_text(info.needs_operator_since.map(time))),
        ("waits_for", or_null(info.waits_for.as_ref().map(|wait| entry(wait, &[]).json))),
    ];
    Row { cells, json: json::object(&[&fields, more].concat()) }
}

pub(super) fn is_undoing(info: &WorkflowInfo) -> bool {
    info.undoing && info.ended_at.is_none()
}

/// `more` has further fields for the JSON.
pub(super) fn entry(entry: &TimelineEntry, more: &[(&str, String)]) -> Row {
    let operation = entry.to_string();
    let value = entry.value.as_ref().map(json::value);
    let took = entry.ended_at.map(|end| {
        humantime::format_duration(Duration::from_nanos(end.saturating_sub(entry.started_at)))
            .to_string()
    });
    let status = entry.status.to_string();
    let error = match entry.error.as_deref().map(json::string) {
        // The receiver's own words come last, and an operator needs them to find the outcome.
        Some(error) if entry.status == TimelineStatus::Unknown => error,
        error => cell(error),
    };

    let cells = vec![
        time(entry.started_at),
        json::harmless(&operation),
        status.clone(),
        cell(took.or(entry.due.map(|due| format!("due {}", time(due))))),
        cell((entry.attempts > 0).then(|| entry.attempts.to_string())),
        cell(value.clone()),
        error,
        cell(entry.effect.map(|id| id.to_string())),
    ];

    // Scripts know a wait that is over as `done`.
    let is_ended_wait = entry.status == TimelineStatus::Ended;
    let fields = [
        ("operation", json::string(&operation)),
        ("status", json::string(if is_ended_wait { "done" } else { &status })),
        ("started_at", json::string(&time(entry.started_at))),
        ("ended_at", json_text(entry.ended_at.map(time))),
        ("due", json_text(entry.due.map(time))),
        ("attempts", entry.attempts.to_string()),
        ("value", or_null(value)),
        ("error", json_text(entry.error.as_ref())),
        ("effect", json_text(entry.effect)),
        ("input", or_null(entry.input.as_ref().map(json::value))),
        ("key", json_text(entry.key.as_ref())),
        ("role", json_text(entry.role)),
        ("stands", entry.stands.to_string()),
        ("undo", entry.is_undo.to_string()),
        ("child", or_null(entry.child.as_ref().map(id_object))),
        ("retry_until", json_text(entry.retry_until.map(time))),
        ("author", json_text(entry.author.as_ref())),
        ("ended_wait", is_ended_wait.to_string()),
    ];
    Row { cells, json: json::object(&[&fields, more].concat()) }
}
