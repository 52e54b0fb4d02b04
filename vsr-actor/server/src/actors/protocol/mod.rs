//! The requests and answers of the admin route `/actors`.

pub(super) mod bulk;
mod changes;
pub(super) mod filter;
mod find;
pub(super) mod send;
pub(super) mod workflows;

pub(super) use changes::change_in;
pub(super) use find::{Question, Search};

use super::json;
use send::Call;
use serde::{Deserialize, Serialize};
use std::error::Error;
use vsr_actor::actors::{Position, Stats};

pub(super) const PATH: &str = "/actors";

/// How the replicas of all releases refuse a request that they do not know.
pub(super) const INVALID_REQUEST: &str = "the request is invalid";

/// A batch of `actors send --from` fits, also if its last line is the longest and each of its characters is escaped.
pub(super) const BODY_BYTES_MAX: usize = 16 << 20;

/// In a change, an id of `None` means all.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Request {
    List {
        list: List,
        json: bool,
    },
    Show {
        type_name: String,
        key: String,
    },
    Limits(Vec<(String, String)>),
    RetryDeadLetters(Option<u64>),
    DiscardDeadLetters(Option<u64>),
    ResumeEffects,
    RetryEffects(Option<Position>),
    DiscardEffects(Option<Position>),
    EndPauses,
    DeleteEffect(Position),
    HoldEffects(Option<String>),
    ResumeEffectType(String),
    /// Retries or discards the effects of one type, one page at a time. `after` has the end of the last page and the
    /// position at the first, and `count` is that of the earlier pages.
    ChangeEffects {
        name: String,
        discards: bool,
        after: Option<(Position, Position)>,
        count: u64,
    },
    Send(Call),
    /// Returns the [terms](send::Terms) for a file of messages.
    SendTerms {
        type_name: String,
    },
    /// Returns the [fate](send::Fate) of each line.
    SendBatch {
        type_name: String,
        lines: Vec<send::Line>,
    },
    /// Counts by type what a command would destroy.
    Count(Doomed),
    DeleteActor {
        type_name: String,
        key: String,
    },
    /// Deletes one page at a time. `count` is that of the earlier pages.
    DeleteType {
        type_name: String,
        count: u64,
    },
    Indexes {
        json: bool,
    },
    Find(Search),
    Query(Question),
    Workflows(workflows::Request),
    /// Returns the summary of the last restore.
    Recovery,
    /// Ends the holds after a restore.
    Continue {
        is_confirmed: bool,
    },
}

/// What a command selects to destroy.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Doomed {
    /// All of this type.
    Actors(String),
    DeadLetters,
    /// All with this name, or else those that `--all` takes.
    Effects(Option<String>),
}

/// One page of a list.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum List {
    Types,
    Keys { type_name: String, after: Option<String> },
    DeadLetters { after: Option<u64> },
    Effects { after: Option<Position> },
    SomeEffects { after: Option<Position>, name: Option<String>, failing: bool },
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Answer {
    /// The text for standard output.
    pub(super) output: String,
    /// The text for standard error.
    pub(super) note: Option<String>,
    /// The request for the next page.
    pub(super) next: Option<Request>,
}

pub(super) type Outcome<T = Answer> = Result<T, Box<dyn Error + Send + Sync>>;

impl From<String> for Answer {
    fn from(output: String) -> Self {
        Self { output, note: None, next: None }
    }
}

pub(super) fn check_type(stats: &Stats, name: &str) -> Outcome<()> {
    if stats.actors.contains_key(name) {
        return Ok(());
    }
    let known: Vec<_> = stats.actors.keys().map(|name| json::word(name)).collect();
    Err(format!("there is no actor type {}: use one of {}", json::string(name), known.join(", "))
        .into())
}
