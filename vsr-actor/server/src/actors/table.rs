//! Formats the rows of the actor commands, as a table or as JSON lines.

use super::json;
use serde::{Deserialize, de::IgnoredAny};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use vsr_actor::actors::{
    ActorId, ActorOverview, DeadLetter, EffectStatus, Encoded, Excerpt, PendingEffect, Stats,
};

/// A cell of a table is cut off after this many characters, unless it identifies something.
const CELL_CHARS_MAX: usize = 100;

/// One entry of a list.
pub(super) struct Row {
    pub(super) cells: Vec<String>,
    pub(super) json: String,
}

/// Aligns the cells of the lines in columns.
pub(super) fn columns(lines: &[Vec<String>]) -> String {
    let mut widths = Vec::new();
    for cells in lines {
        widths.resize(widths.len().max(cells.len()), 0);
        for (width, cell) in widths.iter_mut().zip(cells) {
            *width = console::measure_text_width(cell).min(CELL_CHARS_MAX + 1).max(*width);
        }
    }

    lines.iter().map(|cells| padded_line(cells, &widths)).collect()
}

fn padded_line(cells: &[String], widths: &[usize]) -> String {
    let padded: Vec<_> = cells
        .iter()
        .zip(widths)
        .map(|(cell, width)| console::pad_str(cell, *width, console::Alignment::Left, None))
        .collect();
    format!("{}\n", padded.join("  ").trim_end())
}

/// Returns the rows as JSON lines, or as a table below the header, which is empty for later pages.
pub(super) fn page_text(header: &[&str], rows: Vec<Row>, as_json: bool) -> String {
    if as_json {
        return rows.into_iter().map(|row| row.json + "\n").collect();
    }

    let mut lines = Vec::new();
    if !header.is_empty() {
        lines.push(header.iter().map(ToString::to_string).collect());
    }
    lines.extend(rows.into_iter().map(|row| row.cells));
    columns(&lines)
}

pub(super) const TYPE_HEADER: &[&str] = &["type", "actors"];

pub(super) fn actor_type(name: &str, count: u64) -> Row {
    let json = json::object(&[("type", json::string(name)), ("actors", count.to_string())]);
    Row { cells: vec![json::word(name), count.to_string()], json }
}

pub(super) fn key(key: &str) -> Row {
    Row { cells: vec![json::word(key)], json: json::object(&[("key", json::string(key))]) }
}

pub(super) const DEAD_LETTER_HEADER: &[&str] =
    &["id", "failed at", "to", "from", "message", "reason"];

pub(super) fn dead_letter(
    DeadLetter { id, to, from, message, reason, timestamp, .. }: &DeadLetter,
    stats: &Stats,
) -> Row {
    let summary = internal_summary(to, message, stats);
    let failed_at = time(*timestamp);
    let message = json::value(message);
    let reason = json::string(reason);
    let sender = from.as_ref().map_or("-".into(), name);

    Row {
        cells: vec![
            id.to_string(),
            failed_at.clone(),
            name(to),
            sender,
            short(summary.unwrap_or(&message)),
            short(&reason),
        ],
        json: json::object(&[
            ("id", id.to_string()),
            ("failed_at", json::string(&failed_at)),
            ("to", id_object(to)),
            ("from", from.as_ref().map_or("null".into(), id_object)),
            ("message", message),
            ("reason", reason),
            ("summary", or_null(summary.map(json::string))),
        ]),
    }
}

/// Describes a message of the library to a workflow, whose value is a private type.
fn internal_summary(to: &ActorId, message: &Encoded, stats: &Stats) -> Option<&'static str> {
    /// This variant of `WorkflowMessage`.
    #[derive(Deserialize)]
    enum Only {
        Internal(IgnoredAny),
    }

    let is_workflow = stats.workflows.contains_key(to.type_name());
    (is_workflow && message.decode::<Only>().is_ok()).then_some("a report for the workflow")
}

pub(super) const EFFECT_HEADER: &[&str] =
    &["id", "status", "name", "actor", "age", "attempts", "retry in", "effect", "reason"];

pub(super) fn effect(effect: &PendingEffect, stats: &Stats) -> Row {
    let PendingEffect { progress, actor, .. } = effect;
    let id = effect.id.to_string();
    let status = effect_status(effect, stats);
    let value = json::value(&effect.effect);
    let summary = workflow_summary(effect, stats);
    let age = progress.requested_at.map(seconds_since);
    let reason = match &effect.status {
        EffectStatus::Failed(reason) => Some(json::string(reason)),
        _ => progress.last_error.as_deref().map(json::string),
    };

    Row {
        cells: vec![
            id.clone(),
            status.into(),
            json::word(effect.name()),
            name(actor),
            age.map_or("-".into(), rounded),
            progress.attempts.to_string(),
            progress.retry_at.filter(|_| status == "active").map_or("-".into(), retry_in),
            short(summary.as_ref().unwrap_or(&value)),
            reason.as_deref().map_or("-".into(), short),
        ],
        json: json::object(&[
            ("id", json::string(&id)),
            ("status", json::string(status)),
            ("name", json::string(effect.name())),
            ("actor", id_object(actor)),
            ("effect", value),
            ("reason", or_null(reason)),
            ("age_seconds", or_null(age.map(|age| age.to_string()))),
            ("attempts", progress.attempts.to_string()),
            ("retry_at", or_null(progress.retry_at.map(|at| json::string(&time(at))))),
            ("trace", or_null(progress.trace.map(|trace| json::string(&trace.to_string())))),
            ("summary", or_null(summary.as_deref().map(json::string))),
        ]),
    }
}

/// Describes the effect of a workflow, whose value is a private type of the library.
fn workflow_summary(effect: &PendingEffect, stats: &Stats) -> Option<String> {
    stats.workflows.contains_key(effect.actor.type_name()).then(|| match effect.workflow_step() {
        Some(step) if step.is_undo => format!("undo step with the key {}", step.key),
        Some(step) => format!("step with the key {}", step.key),
        None => "runs the workflow's code".into(),
    })
}

fn effect_status(effect: &PendingEffect, stats: &Stats) -> &'static str {
    let is_held =
        stats.effects_held || stats.held_effect_types.iter().any(|name| name == effect.name());
    match effect.status {
        EffectStatus::Failed(_) => "failed",
        EffectStatus::Discarded => "discarded",
        _ if is_held => "held",
        _ => "active",
    }
}

fn seconds_since(timestamp: u64) -> u64 {
    (UNIX_EPOCH + Duration::from_nanos(timestamp)).elapsed().unwrap_or_default().as_secs()
}

fn retry_in(due: u64) -> String {
    match (UNIX_EPOCH + Duration::from_nanos(due)).duration_since(SystemTime::now()) {
        Ok(left) => rounded(left.as_secs() + 1),
        // Once the backoff has ended, an attempt is in flight or waits for capacity.
        Err(_) => "now".into(),
    }
}

/// Returns an actor with all its pending work as JSON.
pub(super) fn actor(type_name: &str, key: &str, overview: &ActorOverview, stats: &Stats) -> String {
    let ActorOverview { actor, waits_for, messages, dead_letters, effects, events, .. } = overview;

    let timers = actor.iter().flat_map(|actor| &actor.timers).map(|timer| {
        let period = timer
            .period
            .map(|period| json::string(&humantime::format_duration(period).to_string()));
        json::object(&[
            ("name", json::string(&timer.name)),
            ("due", json::string(&time(timer.due))),
            ("period", or_null(period)),
            ("message", json::value(&timer.message)),
        ])
    });
    let messages = excerpt(messages, |queued| {
        json::object(&[
            ("from", or_null(queued.from.as_ref().map(id_object))),
            ("message", json::value(&queued.message)),
        ])
    });
    let events = events.iter().map(|emitted| {
        json::object(&[
            ("position", json::string(&emitted.position.to_string())),
            ("event", json::value(&emitted.event)),
        ])
    });

    json::object(&[
        ("type", json::string(type_name)),
        ("key", json::string(key)),
        ("exists", actor.is_some().to_string()),
        ("state", or_null(actor.as_ref().map(|actor| json::value(&actor.state)))),
        ("timers", json::array(timers)),
        ("waits_for", or_null(waits_for.as_deref().map(json::string))),
        ("messages", messages),
        ("dead_letters", excerpt(dead_letters, |letter| dead_letter(letter, stats).json)),
        ("effects", excerpt(effects, |pending| effect(pending, stats).json)),
        ("events", json::array(events)),
    ])
}

fn excerpt<T>(Excerpt { first, total, .. }: &Excerpt<T>, show: impl Fn(&T) -> String) -> String {
    json::object(&[("total", total.to_string()), ("first", json::array(first.iter().map(show)))])
}

pub(super) fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

pub(super) fn or_null(json: Option<String>) -> String {
    json.unwrap_or_else(|| "null".into())
}

/// Shows seconds in the largest unit of which there are at least two.
pub(crate) fn rounded(seconds: u64) -> String {
    let units = [(86_400, "d"), (3600, "h"), (60, "m")];
    let (size, unit) = units.into_iter().find(|(size, _)| seconds >= 2 * size).unwrap_or((1, "s"));
    format!("{}{unit}", seconds / size)
}

pub(super) fn name(actor: &ActorId) -> String {
    format!("{} {}", json::word(actor.type_name()), json::word(actor.key()))
}

pub(super) fn id_object(actor: &ActorId) -> String {
    json::object(&[("type", json::string(actor.type_name())), ("key", json::string(actor.key()))])
}

pub(super) fn time(nanoseconds: u64) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_nanos(nanoseconds)).to_string()
}

pub(super) fn short(text: &str) -> String {
    at_most(text, CELL_CHARS_MAX)
}

pub(super) fn at_most(text: &str, chars: usize) -> String {
    match text.char_indices().nth(chars) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
