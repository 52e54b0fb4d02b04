//! Formats the rows of the actor commands, as a table or as JSON lines.

use super::json;
use std::time::{Duration, UNIX_EPOCH};
use vsr_actor::actors::{ActorId, DeadLetter, EffectStatus, PendingEffect, StoredActor};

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
    let line = |cells: &Vec<String>| {
        let pad = |(cell, width): (&String, &usize)| {
            console::pad_str(cell, *width, console::Alignment::Left, None).into_owned()
        };
        format!("{}\n", cells.iter().zip(&widths).map(pad).collect::<Vec<_>>().join("  ").trim_end())
    };
    lines.iter().map(line).collect()
}

pub(super) const TYPE_HEADER: &[&str] = &["type", "actors"];

pub(super) fn actor_type((name, count): (&String, &u64)) -> Row {
    let json = json::object(&[("type", json::string(name)), ("actors", count.to_string())]);
    Row { cells: vec![json::word(name), count.to_string()], json }
}

pub(super) fn key(key: &str) -> Row {
    Row { cells: vec![json::word(key)], json: json::object(&[("key", json::string(key))]) }
}

pub(super) const DEAD_LETTER_HEADER: &[&str] = &["id", "failed at", "to", "from", "message", "reason"];

pub(super) fn dead_letter(DeadLetter { id, to, from, message, reason, timestamp, .. }: &DeadLetter) -> Row {
    let (at, message, reason) = (time(*timestamp), json::value(message), json::string(reason));
    let sender = from.as_ref().map_or("-".into(), name);
    Row {
        cells: vec![id.to_string(), at.clone(), name(to), sender, short(&message), short(&reason)],
        json: json::object(&[
            ("id", id.to_string()),
            ("failed_at", json::string(&at)),
            ("to", id_object(to)),
            ("from", from.as_ref().map_or("null".into(), id_object)),
            ("message", message),
            ("reason", reason),
        ]),
    }
}

pub(super) const EFFECT_HEADER: &[&str] = &["id", "status", "name", "actor", "effect", "reason"];

pub(super) fn effect(effect: &PendingEffect, is_held: bool) -> Row {
    let (status, reason) = match &effect.status {
        EffectStatus::Failed(reason) => ("failed", Some(json::string(reason))),
        EffectStatus::Discarded => ("discarded", None),
        _ => (if is_held { "held" } else { "active" }, None),
    };
    let (id, value, actor) = (effect.id.to_string(), json::value(&effect.effect), &effect.actor);
    let why = reason.as_deref().map_or("-".into(), short);
    Row {
        cells: vec![id.clone(), status.into(), json::word(effect.name()), name(actor), short(&value), why],
        json: json::object(&[
            ("id", json::string(&id)),
            ("status", json::string(status)),
            ("name", json::string(effect.name())),
            ("actor", id_object(actor)),
            ("effect", value),
            ("reason", reason.unwrap_or("null".into())),
        ]),
    }
}

/// Returns an actor with its timers as JSON.
pub(super) fn actor(type_name: &str, key: &str, actor: &StoredActor) -> String {
    let timers = actor.timers.iter().map(|timer| {
        let (name, due) = (json::string(&timer.name), json::string(&time(timer.due)));
        json::object(&[("name", name), ("due", due), ("message", json::value(&timer.message))])
    });
    json::object(&[
        ("type", json::string(type_name)),
        ("key", json::string(key)),
        ("state", json::value(&actor.state)),
        ("timers", json::array(timers)),
    ])
}

fn name(actor: &ActorId) -> String {
    format!("{} {}", json::word(actor.type_name()), json::word(actor.key()))
}

fn id_object(actor: &ActorId) -> String {
    json::object(&[("type", json::string(actor.type_name())), ("key", json::string(actor.key()))])
}

fn time(nanoseconds: u64) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_nanos(nanoseconds)).to_string()
}

fn short(text: &str) -> String {
    match text.char_indices().nth(CELL_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
