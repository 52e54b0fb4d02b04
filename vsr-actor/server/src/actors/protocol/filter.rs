//! The flags that select workflows, for a list or for a change.

use serde::{Deserialize, Serialize};
use std::time::Duration;

pub(crate) const STATUSES: [&str; 6] =
    ["running", "stuck", "undo-failed", "completed", "failed", "cancelled"];

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, clap::Args)]
#[serde(deny_unknown_fields)]
pub(crate) struct Filter {
    /// Selects only the workflows with this status.
    #[arg(long, value_parser = STATUSES)]
    pub(crate) status: Vec<String>,
    /// Selects only the unfinished workflows that started under this version or an earlier one.
    #[arg(long)]
    pub(crate) version: Option<u32>,
    /// Selects only the workflows that have passed their point of no return.
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) committed: bool,
    /// Selects only the workflows that have ended without reading all their signals.
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unread: bool,
    /// Selects only the workflows that wait for a step whose last attempt has failed.
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) failing: bool,
    /// Selects only the workflows that started longer ago than this, such as 2h. Without --status, only unfinished ones.
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) older_than: Option<Duration>,
}

impl Filter {
    /// Returns a text such as `running, older than 2h`.
    pub(crate) fn describe(&self) -> String {
        let Self { status, version, committed, unread, failing, older_than } = self;
        let parts = [
            (!status.is_empty()).then(|| status.join(" or ")),
            version.map(|version| format!("up to version {version}")),
            committed.then(|| "committed".into()),
            unread.then(|| "with unread signals".into()),
            failing.then(|| "with a failing step".into()),
            older_than.map(|age| format!("older than {}", humantime::format_duration(age))),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join(", ")
    }
}
