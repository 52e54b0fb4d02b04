//! `archive history`.

use super::{Outcome, Output};
use crate::{
    actors::{json, table},
    archive::moment::exact,
};
use std::{
    mem,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};
use vsr_actor::{
    actors::{
        inquiry::{History, Revision},
        workflows::WorkflowInfo,
    },
    archive::{Archive, Catalog, Cut, Range, scan},
};

pub(super) async fn print(
    archive: &Archive,
    catalog: &Catalog,
    (type_name, key): (&str, &str),
    since: Option<Cut>,
    output: Output,
) -> Outcome {
    let has_existed = Arc::new(AtomicBool::new(false));
    let report = {
        let has_existed = has_existed.clone();
        let output = output.clone();
        let mut last_summary = None;
        move |mut revision: Revision| {
            has_existed.fetch_or(revision.state.is_some(), Relaxed);

            // Most versions of a workflow differ only in its journal, and its messages are the library's own.
            let summary = revision.workflow.as_ref().map(summary);
            if summary.is_some() {
                revision.message = None;
            }
            if mem::replace(&mut last_summary, summary.clone()) == summary && summary.is_some() {
                return;
            }
            output.row(&if output.is_json { as_json(&revision) } else { as_text(&revision) });
        }
    };

    for range in ranges_since(catalog, since)? {
        let start = start_in(range, since);
        let history = History::new(type_name, key, start, report.clone());
        scan(archive, catalog, start, history).await?.finish()?;

        if catalog.end() != Some(range.end) {
            output.note(&format!(
                "The archive has a gap after {}, so versions may be missing.",
                range.end
            ));
        }
    }

    if !has_existed.load(Relaxed) {
        let name = format!("{} {}", json::word(type_name), json::word(key));
        output.note(&format!(
            "The actor {name} had no state in that time: check its type and its key."
        ));
    }
    Ok(())
}

/// Returns the range that `since` is in or behind, and the later ones.
fn ranges_since(
    catalog: &Catalog,
    since: Option<Cut>,
) -> Result<Vec<Range>, vsr_actor::archive::ArchiveError> {
    let mut ranges = catalog.ranges();
    if ranges.is_empty() {
        catalog.resolve(since)?;
    }

    let begun =
        ranges.partition_point(|range| since.is_some_and(|since| since.follows(range.start)));
    Ok(ranges.split_off(begun.saturating_sub(1)))
}

/// Returns the moment of a range that is nearest to `since`.
fn start_in(range: Range, since: Option<Cut>) -> Cut {
    match since.filter(|since| since.follows(range.start)) {
        Some(since) if since.is_reached_at(range.end) => since,
        Some(_) => Cut::Op(range.end.op),
        None => Cut::Op(range.start.op),
    }
}

fn state_of(revision: &Revision) -> Option<String> {
    revision.workflow.as_ref().map(summary).or_else(|| revision.state.as_ref().map(json::value))
}

fn summary(workflow: &WorkflowInfo) -> String {
    let error = workflow.error.as_ref().map(ToString::to_string);
    let fields = [
        ("status", Some(json::string(&workflow.status.to_string()))),
        ("state", workflow.state.as_ref().filter(|state| !state.is_empty()).map(json::value)),
        ("output", workflow.output.as_ref().map(json::value)),
        ("reason", workflow.stuck.as_ref().or(error.as_ref()).map(|reason| json::string(reason))),
    ];
    let known: Vec<_> =
        fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
    json::object(&known)
}

fn as_text(revision: &Revision) -> String {
    let absent = if revision.is_start { "does not exist" } else { "deleted" };
    let state = state_of(revision).unwrap_or_else(|| absent.into());
    let mut text = format!("{:>9}  {}  {state}", revision.op, exact(revision.time));

    if revision.is_start {
        text += "  (at the start)";
    }
    if let Some(message) = &revision.message {
        text += &format!("  after {}", json::value(message));
    }
    if let Some(sender) = &revision.sender {
        text += &format!(" from {}", table::name(sender));
    }
    if let Some(key) = &revision.idempotency_key {
        text += &format!("  idempotency key {}", json::word(key));
    }
    text
}

fn as_json(revision: &Revision) -> String {
    json::object(&[
        ("op", revision.op.to_string()),
        ("time", json::string(&exact(revision.time))),
        ("is_start", revision.is_start.to_string()),
        ("exists", revision.state.is_some().to_string()),
        ("state", table::or_null(state_of(revision))),
        ("message", table::or_null(revision.message.as_ref().map(json::value))),
        ("sender", table::or_null(revision.sender.as_ref().map(table::id_object))),
        ("idempotency_key", table::or_null(revision.idempotency_key.as_deref().map(json::string))),
    ])
}
