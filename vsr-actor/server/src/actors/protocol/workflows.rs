//! The requests about workflows. Newer fields are sent only if they are set, because a replica of an earlier
//! release refuses unknown fields.

use super::{
    bulk::{BulkChange, Target},
    filter::Filter,
};
use serde::{Deserialize, Serialize};
use vsr_actor::actors::workflows::saga::Choice;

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
    /// Clears the possible losses on one page of the index. `count` is that of the earlier pages.
    ResolveAll {
        name: String,
        note: String,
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
    /// Returns the newest matches among the next pages, and the number of all matches there.
    Recent {
        name: String,
        filter: Filter,
        after: Option<Place>,
    },
    /// Returns one page of the targets of a change, and changes nothing.
    Select {
        change: BulkChange,
        after: Option<Place>,
    },
    /// Like `Select`, among these keys.
    SelectKeys {
        change: BulkChange,
        keys: Vec<String>,
    },
    ChangeBatch {
        change: BulkChange,
        targets: Vec<Target>,
    },
}

/// Where a search continues.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Place {
    /// A cursor in the index of the workflows that need an operator.
    Index(String),
    Key(String),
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
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Reply {
    pub(crate) question: u64,
    pub(crate) choice: Choice,
    /// As JSON.
    pub(crate) value: Option<String>,
    pub(crate) note: Option<String>,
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
            | Self::Recent { name, .. }
            | Self::ResolveAll { name, .. }
            | Self::RetryAll { name, .. } => Some(name),
            Self::Select { change, .. }
            | Self::SelectKeys { change, .. }
            | Self::ChangeBatch { change, .. } => Some(&change.name),
            Self::Signal(message) | Self::Update { message, .. } => Some(&message.name),
        }
    }
}
