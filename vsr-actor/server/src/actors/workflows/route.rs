//! Answers the requests of the command `workflows`, and of the live page.

use crate::actors::{
    json,
    route::{Answer, Outcome, Request as ActorRequest},
    table::{Row, columns, or_null, page_text, short, time},
};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::task::JoinSet;
use vsr_actor::actors::{
    ActorSystem, Failure, Stats,
    workflows::{Timeline, TimelineEntry, WorkflowCounts, WorkflowInfo, WorkflowStatus},
};

pub(super) const STATUSES: [&str; 6] =
    ["running", "stuck", "undo-failed", "completed", "failed", "cancelled"];

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(in crate::actors) enum Request {
    Counts {
        json: bool,
    },
    List {
        name: String,
        after: Option<String>,
        filter: Filter,
        json: bool,
    },
    Show {
        name: String,
        key: String,
        json: bool,
    },
    Change {
        name: String,
        key: String,
        change: Change,
    },
    /// Retries the workflows of one page. `count` is that of the earlier pages.
    RetryAll {
        name: String,
        after: Option<String>,
        count: usize,
    },
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::actors) struct Filter {
    /// Empty for any.
    pub(super) status: Vec<String>,
    pub(super) version: Option<u32>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) committed: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) unread: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::actors) enum Change {
    Cancel,
    Retry,
    Delete,
}

impl Request {
    pub(in crate::actors) fn is_change(&self) -> bool {
        matches!(self, Self::Change { .. } | Self::RetryAll { .. })
    }
}

impl Filter {
    fn takes(&self, info: &WorkflowInfo) -> bool {
        let is_unfinished = info.ended_at.is_none() || needs_retry(info);
        (self.status.is_empty() || self.status.contains(&info.status.to_string()))
            && self.version.is_none_or(|version| is_unfinished && info.version <= version)
            && (info.committed || !self.committed)
            && (info.unread_signals > 0 || !self.unread)
    }
}

fn needs_retry(info: &WorkflowInfo) -> bool {
    matches!(info.status, WorkflowStatus::Stuck | WorkflowStatus::UndoFailed)
}

pub(in crate::actors) async fn answer(system: &ActorSystem, stats: &Stats, request: Request) -> Outcome {
    if let Request::List { name, .. }
    | Request::Show { name, .. }
    | Request::Change { name, .. }
    | Request::RetryAll { name, .. } = &request
        && !stats.workflows.contains_key(name)
    {
        let known: Vec<_> = stats.workflows.keys().map(|name| json::word(name)).collect();
        return Err(format!(
            "there is no workflow type {}: use one of {}",
            json::string(name),
            known.join(", ")
        )
        .into());
    }
    let mut note = None;
    let (output, next) = match request {
        Request::Counts { json } => (
            page_text(
                &[&["type"][..], &STATUSES].concat(),
                stats.workflows.iter().map(counts).collect(),
                json,
            ),
            None,
        ),
        Request::List { name, after, filter, json } => {
            let mut page = system.workflows(&name, after.as_deref()).await?;
            let header = ["key", "status", "version", "started", "reason"];
            let rows =
                page.iter().filter(|it| filter.takes(it)).map(|it| summary(&name, it, Vec::new())).collect();
            let output = page_text(if after.is_none() { &header } else { &[] }, rows, json);
            (output, page.pop().map(|last| Request::List { name, after: Some(last.key), filter, json }))
        }
        Request::Show { name, key, json } => (
            show(&name, &system.workflow_timeline(&name, &key).await?.ok_or(Failure::NoWorkflow)?, json),
            None,
        ),
        Request::Change { name, key, change } => {
            let timeline = system.workflow_timeline(&name, &key).await?.ok_or(Failure::NoWorkflow)?;
            let is_failing = timeline.entries.iter().any(|it| it.effect.is_some() && it.error.is_some());
            note = match (&change, timeline.info.status) {
                (Change::Cancel, WorkflowStatus::Stuck) => Some(
                    "It was stuck. If its code does not match its journal, it undoes its work once that is fixed.",
                ),
                (Change::Cancel, _) if is_failing => Some(
                    "It waits for a step that is being retried. If that cannot succeed, `workflows show` has its effect for `effects discard`.",
                ),
                (Change::Retry, WorkflowStatus::Running) => {
                    Some("It was not stuck. To end the backoff of a step, use `effects retry`.")
                }
                _ => None,
            };
            let (is_changed, verb) = match change {
                Change::Cancel => {
                    (system.cancel_workflow(&name, &key).await?, "requested the cancellation of")
                }
                Change::Retry => (system.retry_workflow(&name, &key).await?, "retried"),
                Change::Delete => (system.delete_workflow(&name, &key).await.map(|()| true)?, "deleted"),
            };
            if !is_changed {
                return Err(
                    "the workflow has ended, has committed, or was cancelled before: see `workflows show`"
                        .into(),
                );
            }
            (format!("{verb} {} {}\n", json::word(&name), json::word(&key)), None)
        }
        Request::RetryAll { name, after, mut count } => {
            let mut page = system.workflows(&name, after.as_deref()).await?;
            let retry = |info: &WorkflowInfo| {
                let (system, name, key) = (system.clone(), name.clone(), info.key.clone());
                async move { system.retry_workflow(&name, &key).await }
            };
            let skipped = page.iter().filter(|info| info.needs_decision);
            let skipped: String = skipped
                .map(|info| {
                    format!("skipped {}: read its reason, and retry it by its key\n", json::word(&info.key))
                })
                .collect();
            for retried in page
                .iter()
                .filter(|info| needs_retry(info) && !info.needs_decision)
                .map(retry)
                .collect::<JoinSet<_>>()
                .join_all()
                .await
            {
                count += usize::from(retried?);
            }
            match page.pop() {
                Some(last) => (skipped, Some(Request::RetryAll { name, after: Some(last.key), count })),
                None => (format!("retried {count} workflow{}\n", if count == 1 { "" } else { "s" }), None),
            }
        }
    };
    Ok(Answer { output, note: note.map(Into::into), next: next.map(ActorRequest::Workflows) })
}

fn counts((name, counts): (&String, &WorkflowCounts)) -> Row {
    let WorkflowCounts { running, stuck, undo_failed, completed, failed, cancelled, .. } = *counts;
    let numbers = [running, stuck, undo_failed, completed, failed, cancelled].map(|count| count.to_string());
    let fields: Vec<_> =
        [("type", json::string(name))].into_iter().chain(STATUSES.into_iter().zip(numbers.clone())).collect();
    Row { cells: [json::word(name)].into_iter().chain(numbers).collect(), json: json::object(&fields) }
}

fn reason(info: &WorkflowInfo) -> Option<String> {
    info.stuck
        .clone()
        .or_else(|| info.error.as_ref().map(ToString::to_string))
        .map(|text| json::string(&text))
}

fn json_time(at: Option<u64>) -> String {
    or_null(at.map(|at| json::string(&time(at))))
}

/// `more` has further fields for the JSON.
fn summary(name: &str, info: &WorkflowInfo, more: Vec<(&str, String)>) -> Row {
    let (status, version) = (info.status.to_string(), info.version.to_string());
    let fields = vec![
        ("type", json::string(name)),
        ("key", json::string(&info.key)),
        ("status", json::string(&status)),
        ("version", version.clone()),
        ("started_at", json_time(Some(info.started_at))),
        ("ended_at", json_time(info.ended_at)),
        ("reason", or_null(reason(info))),
        ("committed", info.committed.to_string()),
        ("unread_signals", info.unread_signals.to_string()),
    ];
    let reason = reason(info).as_deref().map_or("-".into(), short);
    Row {
        cells: vec![json::word(&info.key), status, version, time(info.started_at), reason],
        json: json::object(&[fields, more].concat()),
    }
}

fn entry(it: &TimelineEntry) -> Row {
    let (text, value, error) =
        (it.to_string(), it.value.as_ref().map(json::value), it.error.as_deref().map(json::string));
    let status = match it.ended_at {
        None => "pending",
        Some(_) if it.is_dropped => "dropped",
        Some(_) if it.has_failed => "failed",
        Some(_) => "done",
    };
    let took = it
        .ended_at
        .map(|end| humantime::format_duration(Duration::from_nanos(end - it.started_at)).to_string());
    let cell = |text: &Option<String>| text.as_deref().map_or("-".into(), short);
    Row {
        cells: vec![
            time(it.started_at),
            json::harmless(&text),
            status.into(),
            cell(&took.or(it.due.map(|due| format!("due {}", time(due))))),
            cell(&(it.attempts > 0).then(|| it.attempts.to_string())),
            cell(&value),
            cell(&error),
            cell(&it.effect.map(|id| id.to_string())),
        ],
        json: json::object(&[
            ("operation", json::string(&text)),
            ("status", json::string(status)),
            ("started_at", json_time(Some(it.started_at))),
            ("ended_at", json_time(it.ended_at)),
            ("due", json_time(it.due)),
            ("attempts", it.attempts.to_string()),
            ("value", or_null(value)),
            ("error", or_null(error)),
            ("effect", or_null(it.effect.map(|id| json::string(&id.to_string())))),
            ("input", or_null(it.input.as_ref().map(json::value))),
        ]),
    }
}

fn show(name: &str, Timeline { info, input, entries, .. }: &Timeline, as_json: bool) -> String {
    let (input, output) = (input.as_ref().map(json::value), info.output.as_ref().map(json::value));
    let rows: Vec<_> = entries.iter().map(entry).collect();
    if as_json {
        let timeline = json::array(rows.into_iter().map(|row| row.json));
        return summary(
            name,
            info,
            vec![("input", or_null(input)), ("output", or_null(output)), ("timeline", timeline)],
        )
        .json
            + "\n";
    }
    let facts = [
        ("status", Some(info.status.to_string())),
        ("reason", reason(info)),
        ("version", Some(info.version.to_string())),
        ("started", Some(time(info.started_at))),
        ("ended", info.ended_at.map(time)),
        ("input", input),
        ("output", output),
        ("committed", info.committed.then(|| "yes".into())),
        ("unread", (info.unread_signals > 0).then(|| format!("{} of its signals", info.unread_signals))),
    ];
    let facts: Vec<_> = facts.into_iter().filter_map(|(name, text)| Some(vec![name.into(), text?])).collect();
    let header =
        ["started", "operation", "status", "took or due", "attempts", "value", "last error", "effect"];
    format!("{}\n{}", columns(&facts), page_text(&header, rows, false))
}
