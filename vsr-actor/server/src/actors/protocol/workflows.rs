//! The requests about workflows. Newer fields are sent only if they are set, because a replica of an earlier
//! release refuses unknown fields.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use vsr_actor::actors::workflows::saga::Choice;

pub(crate) const STATUSES: [&str; 6] =
    ["running", "stuck", "undo-failed", "completed", "failed", "cancelled"];

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum Request {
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
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        wide: bool,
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
    /// Counts and lists what needs an operator.
    Attention {
        json: bool,
    },
    /// Only counts it, in one line, which is empty if there is nothing.
    Headline,
    Signal(Message),
    Release,
    Update {
        update: String,
        message: Message,
    },
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Change {
    Cancel,
    Retry,
    Delete,
    Resolve { note: String },
    Answer(Reply),
    Question,
}

/// An operator's answer to the question of a saga.
#[derive(Debug, Serialize, Deserialize, clap::Args)]
#[serde(deny_unknown_fields)]
#[command(about = None, long_about = None)]
pub(crate) struct Reply {
    /// The number of the question, from `workflows show`.
    pub(crate) question: u64,
    /// One of retry, done, not-done, completed, failed and resume. `workflows show` says which are possible, and what they do.
    #[arg(value_parser = |word: &str| serde_json::from_value::<Choice>(word.into()))]
    pub(crate) choice: Choice,
    /// The value of the operation for done, or the saga's output for completed, such as '"wire-17"'.
    #[arg(long, value_name = "JSON", allow_negative_numbers = true)]
    pub(crate) value: Option<String>,
    /// How you know. The timeline keeps it.
    #[arg(long, value_name = "TEXT")]
    pub(crate) note: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, clap::Args)]
#[serde(deny_unknown_fields)]
pub(crate) struct Filter {
    /// Lists only the workflows with this status.
    #[arg(long, value_parser = STATUSES)]
    pub(crate) status: Vec<String>,
    /// Lists only the unfinished workflows that started under this version or an earlier one.
    #[arg(long)]
    pub(crate) version: Option<u32>,
    /// Lists only the workflows that have passed their point of no return.
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) committed: bool,
    /// Lists only the workflows that have ended without reading all their signals.
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) unread: bool,
    /// Lists only the workflows that wait for a step whose last attempt has failed.
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) failing: bool,
    /// Lists only the workflows that started longer ago than this, such as 2h. Without --status, only unfinished ones.
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) older_than: Option<Duration>,
}

/// A signal or an update for one workflow.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Message {
    pub(crate) name: String,
    pub(crate) key: String,
    /// As JSON.
    pub(crate) value: String,
    pub(crate) idempotency_key: Option<String>,
}

impl Request {
    pub(crate) fn type_name(&self) -> Option<&str> {
        match self {
            Self::Counts { .. } | Self::Attention { .. } | Self::Headline | Self::Release => None,
            Self::List { name, .. }
            | Self::Show { name, .. }
            | Self::Change { name, .. }
            | Self::RetryAll { name, .. } => Some(name),
            Self::Signal(message) | Self::Update { message, .. } => Some(&message.name),
        }
    }

    /// Signals and updates are not logged, because they and their replies are the application's data.
    pub(super) fn is_logged(&self) -> bool {
        matches!(self, Self::Change { .. } | Self::RetryAll { .. } | Self::Release)
    }
}
