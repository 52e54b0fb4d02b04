//! Answers `workflows show`.

use super::{
    questions,
    rows::{self, cell, json_text},
};
use crate::actors::{
    json,
    protocol::Outcome,
    table::{self, Row, columns, id_object, or_null, page_text, time},
};
use std::collections::BTreeMap;
use vsr_actor::actors::{
    ActorId, ActorSystem, Failure, Stats,
    workflows::{Timeline, TimelineEntry, WorkflowStatus},
};

/// Each descendant costs a read, so only this many pending children are asked for their errors, down to this depth.
const CHILDREN_MAX: usize = 50;
const DEPTH_MAX: usize = 4;

const OPERATION_COLUMN: usize = 1;

pub(super) struct Details {
    timeline: Timeline,
    child_errors: BTreeMap<ActorId, String>,
}

impl Details {
    pub(super) async fn read(system: &ActorSystem, name: &str, key: &str) -> Outcome<Self> {
        let timeline = system.workflow_timeline(name, key).await?.ok_or(Failure::NoWorkflow)?;
        let pending = timeline.entries.iter().filter(|entry| entry.ended_at.is_none());
        let children: Vec<_> =
            pending.filter_map(|entry| entry.child.clone()).take(CHILDREN_MAX).collect();

        let mut child_errors = BTreeMap::new();
        for child in children {
            if let Some(error) = obstacle(system, child.clone()).await {
                child_errors.insert(child, error);
            }
        }
        Ok(Self { timeline, child_errors })
    }

    fn child_error(&self, entry: &TimelineEntry) -> Option<&String> {
        self.child_errors.get(entry.child.as_ref()?)
    }

    pub(super) fn json(&self, name: &str, stats: &Stats) -> String {
        let Timeline { info, input, entries, parents, question, .. } = &self.timeline;
        let entries = entries.iter().map(|entry| {
            rows::entry(entry, &[("child_error", json_text(self.child_error(entry)))]).json
        });
        let updates = stats.workflow_updates.get(name).into_iter().flatten();
        let state = info.state.as_ref();

        let fields = [
            ("input", or_null(input.as_ref().map(json::value))),
            ("output", or_null(info.output.as_ref().map(json::value))),
            ("question", or_null(question.as_ref().map(questions::as_json))),
            ("timeline", json::array(entries)),
            ("state", or_null(state.filter(|state| !state.is_empty()).map(json::value))),
            ("has_default_state", state.is_some_and(|state| state.is_empty()).to_string()),
            ("parents", json::array(parents.iter().map(id_object))),
            ("updates", json::array(updates.map(|update| json::string(update)))),
        ];
        rows::workflow(name, info, &fields).json + "\n"
    }

    pub(super) fn text(&self, is_wide: bool) -> String {
        let header = [rows::ENTRY_HEADER, if is_wide { &["key"] } else { &[] }].concat();
        let row = |entry| if is_wide { self.wide_row(entry) } else { rows::entry(entry, &[]) };
        let rows = self.timeline.entries.iter().map(row).collect();
        let question = self.timeline.question.as_ref().map(questions::as_text).unwrap_or_default();
        format!("{}\n{}{question}", columns(&self.facts(is_wide)), page_text(&header, rows, false))
    }

    fn wide_row(&self, entry: &TimelineEntry) -> Row {
        let mut entry = entry.clone();
        entry.error = self.child_error(&entry).cloned().or(entry.error);

        let mut row = rows::entry(&entry, &[]);
        // The input of a call names its method.
        if let Some(input) = entry.input.as_ref().map(json::value).filter(|input| input != "null") {
            row.cells[OPERATION_COLUMN] += &format!(" {}", table::short(&input));
        }
        row.cells.push(cell(entry.key.as_deref().map(json::word)));
        row
    }

    fn facts(&self, is_wide: bool) -> Vec<Vec<String>> {
        let Timeline { info, input, entries, parents, .. } = &self.timeline;
        let state = info
            .state
            .as_ref()
            .map(|state| if state.is_empty() { "the default".into() } else { json::value(state) });
        let is_known = info.status != WorkflowStatus::Unknown;
        let mut facts = vec![
            ("status", Some(info.status.to_string())),
            ("reason", rows::reason(info).as_deref().map(json::string)),
            ("possible loss", info.possible_loss.clone()),
            ("version", is_known.then(|| info.version.to_string())),
            ("started", is_known.then(|| time(info.started_at))),
            ("ended", info.ended_at.map(time)),
            ("input", input.as_ref().map(json::value)),
            ("state", state),
            ("output", info.output.as_ref().map(json::value)),
            ("committed", info.committed.then(|| "yes".into())),
            (
                "unread",
                (info.unread_signals > 0)
                    .then(|| format!("{} of its signals", info.unread_signals)),
            ),
        ];
        facts.extend(entries.iter().map(|entry| ("retrying", retries(entry))));
        facts.extend(entries.iter().map(|entry| ("answered", authorship(entry))));

        if is_wide {
            facts.extend([
                ("cancel", info.cancel_requested.then(|| "requested".into())),
                ("undoing", rows::is_undoing(info).then(|| "yes".into())),
                ("cause", info.cause.as_ref().map(|cause| json::string(&cause.to_string()))),
            ]);
            facts.extend(parents.iter().map(|parent| ("parent", Some(table::name(parent)))));
        }
        facts.into_iter().filter_map(|(name, text)| Some(vec![name.into(), text?])).collect()
    }
}

/// Says how long a failing step is retried.
fn retries(entry: &TimelineEntry) -> Option<String> {
    let limit = match entry.retry_until {
        Some(until) => format!("until {} at the latest", time(until)),
        None => entry.effect.and(entry.due).map(|_| "without a time limit".into())?,
    };
    entry.error.is_some().then(|| json::harmless(&format!("{entry} {limit}")))
}

fn authorship(entry: &TimelineEntry) -> Option<String> {
    let author = json::harmless(entry.author.as_ref()?);
    Some(format!("{} by {author}", time(entry.started_at)))
}

/// Describes the error that holds up a child, or the descendant for which it waits.
async fn obstacle(system: &ActorSystem, mut child: ActorId) -> Option<String> {
    let mut path = String::new();
    for _ in 0..DEPTH_MAX {
        let info = match system.workflow_timeline(child.type_name(), child.key()).await {
            Ok(timeline) => timeline?.info,
            // The parent is still worth showing.
            Err(error) => return Some(format!("{path}cannot be read: {error}")),
        };
        if let Some(reason) = rows::reason(&info) {
            return Some(format!("{path}{}: {reason}", info.status));
        }

        let wait = info.waits_for?;
        if let Some(error) = &wait.error {
            return Some(format!("{path}{wait}, attempt {}: {error}", wait.attempts));
        }
        path += &format!("{wait}: ");
        child = wait.child?;
    }
    None
}
