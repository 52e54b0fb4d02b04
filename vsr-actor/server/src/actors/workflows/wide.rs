//! Prints the wide tables of `workflows list` and `workflows show`.

use super::rows::cell;
use crate::{
    AdminClient, Program,
    actors::{
        client::{ask, write},
        json,
        protocol::{Request as ActorRequest, filter::Filter, workflows::Request},
        table::{Row, page_text, rounded},
    },
    process::{self, Level},
};
use serde::Deserialize;
use std::{error::Error, process::ExitCode};

const HEADER: &[&str] =
    &["type", "key", "status", "version", "started", "waits for", "since", "attempts", "reason"];

/// One line of a list's JSON. A replica of an earlier release sends only some of the fields.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Listed {
    #[serde(rename = "type")]
    name: String,
    key: String,
    status: String,
    version: u32,
    started_at: String,
    ended_at: Option<String>,
    reason: Option<String>,
    undoing: bool,
    cancel_requested: bool,
    needs_operator_since: Option<String>,
    waits_for: Option<Wait>,
}

#[derive(Deserialize)]
struct Wait {
    operation: String,
    started_at: String,
    attempts: u32,
    error: Option<String>,
}

impl Listed {
    fn cells(&self) -> Vec<String> {
        let mut status = self.status.clone();
        if self.cancel_requested && self.ended_at.is_none() {
            status += ", cancel requested";
        }
        if self.undoing {
            status += ", undoing";
        }

        let wait = self.waits_for.as_ref();
        let (operation, since) = match &self.needs_operator_since {
            Some(since) => Some(("an operator".into(), since)),
            None => wait.map(|wait| (json::harmless(&wait.operation), &wait.started_at)),
        }
        .unzip();
        let waited = since.and_then(|since| humantime::parse_rfc3339(since).ok()?.elapsed().ok());
        let reason = self.reason.as_deref().or_else(|| wait?.error.as_deref());

        vec![
            json::word(&self.name),
            json::word(&self.key),
            status,
            self.version.to_string(),
            self.started_at.clone(),
            cell(operation),
            cell(waited.map(|waited| format!("{} ago", rounded(waited.as_secs())))),
            cell(wait.filter(|wait| wait.attempts > 0).map(|wait| wait.attempts.to_string())),
            cell(reason.map(json::string)),
        ]
    }
}

/// Lists the workflows of one type or of all, the oldest first. Pages have no order, so it reads all before it prints.
pub(super) fn list(
    program: &Program,
    client: &AdminClient,
    name: Option<String>,
    filter: &Filter,
    as_json: bool,
) -> ExitCode {
    process::run(program, Level::WARN, async {
        let names = match name {
            Some(name) => vec![name],
            None => type_names(program, client).await?,
        };

        let mut rows = Vec::new();
        for name in names {
            let first = Request::List { name, after: None, filter: filter.clone(), json: true };
            let mut page = Some(ActorRequest::Workflows(first));
            while let Some(request) = page {
                let answer = ask(program, client, &request).await?;
                for line in answer.output.lines() {
                    let listed: Listed = serde_json::from_str(line)?;
                    let row = Row {
                        cells: listed.cells(),
                        json: if as_json { line.into() } else { String::new() },
                    };
                    rows.push(((listed.started_at, listed.key), row));
                }
                page = answer.next;
            }
        }

        rows.sort_by(|(left, _), (right, _)| left.cmp(right));
        write(&page_text(HEADER, rows.into_iter().map(|(_, row)| row).collect(), as_json))?;
        Ok(())
    })
}

pub(super) async fn type_names(
    program: &Program,
    client: &AdminClient,
) -> Result<Vec<String>, Box<dyn Error>> {
    let counts =
        ask(program, client, &ActorRequest::Workflows(Request::Counts { json: true })).await?;
    counts.output.lines().map(|line| Ok(serde_json::from_str::<Listed>(line)?.name)).collect()
}

pub(super) fn show(program: &Program, client: &AdminClient, name: &str, key: &str) -> ExitCode {
    let request = |wide| {
        ActorRequest::Workflows(Request::Show {
            name: name.into(),
            key: key.into(),
            json: false,
            wide,
        })
    };

    process::run(program, Level::WARN, async {
        let answer = match ask(program, client, &request(true)).await {
            // A replica of an earlier release has only the narrow table.
            Err(error) if error.to_string().contains("unknown field `wide`") => {
                ask(program, client, &request(false)).await?
            }
            answer => answer?,
        };
        write(&answer.output)?;
        Ok(())
    })
}
