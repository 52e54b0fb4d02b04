//! The updates that a replica sends to the live page and to `vsr-kv top`.

use serde::{Deserialize, Serialize};
use vsr_actor::FaultTolerance;

/// The changes since the previous update.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Update {
    /// The watcher must discard its state, which came from another connection or process.
    pub(crate) first: bool,
    /// Whether replicas can be crashed and cut off from the page.
    pub(crate) dev: bool,
    /// How often the members have changed.
    pub(crate) epoch: u64,
    /// Whether the last change is complete.
    pub(crate) settled: bool,
    /// `None` while no primary is known, and from older releases.
    pub(crate) fault_tolerance: Option<Tolerance>,
    /// All of them, as they are. None: the process is starting.
    pub(crate) replicas: Vec<ReplicaInfo>,
    /// Throughput and latency, second by second.
    pub(crate) seconds: Vec<Second>,
    /// What happened.
    pub(crate) events: Vec<EventLine>,
}

/// How many more failures the group survives.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Tolerance {
    pub(crate) failures: usize,
    /// The same as a sentence, with the voters and links that are missing.
    pub(crate) summary: String,
}

impl From<FaultTolerance> for Tolerance {
    fn from(FaultTolerance { failures, unreachable, missing_links, .. }: FaultTolerance) -> Self {
        let survived = match failures {
            0 => "no further failure".to_owned(),
            1 => "1 more failure".to_owned(),
            _ => format!("{failures} more failures"),
        };
        let voters = unreachable.iter().map(|id| format!("{id} is unreachable"));
        let links =
            missing_links.iter().map(|(one, other)| format!("{one} and {other} cannot reach each other"));
        let causes = voters.chain(links).collect::<Vec<_>>().join("; ");
        let colon = if causes.is_empty() { "" } else { ": " };
        Self { failures, summary: format!("the group survives {survived}{colon}{causes}") }
    }
}

/// A replica as far as it is known here. Numbers are missing where only the replica itself knows them, and it is another process.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ReplicaInfo {
    pub(crate) id: u64,
    /// `voter`, `learner` or `outside`.
    pub(crate) role: String,
    pub(crate) is_primary: bool,
    /// What it does; of another process whether it was heard lately: `reachable` or `silent`.
    pub(crate) state: String,
    /// Why it would not serve now.
    pub(crate) unready: Option<String>,
    /// Where it listens for the others.
    pub(crate) address: String,
    /// Such as `v3`, or `e1v0` in a later epoch.
    pub(crate) view: Option<String>,
    pub(crate) op: Option<u64>,
    pub(crate) commit: Option<u64>,
    pub(crate) applied: Option<u64>,
    /// How many operations it lacks.
    pub(crate) behind: Option<u64>,
    /// The members it has heard lately.
    pub(crate) hears: Option<Vec<u64>>,
}

/// What the group did in a second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Second {
    /// When it ended, in milliseconds since 1970.
    pub(crate) at: u64,
    /// Operations that were committed.
    pub(crate) writes: u64,
    /// How long half of those that clients of this process asked for took at most, in milliseconds.
    pub(crate) median: Option<f64>,
    /// The same of 99 %.
    pub(crate) p99: Option<f64>,
}

/// An event that an operator should hear of.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct EventLine {
    /// When, in milliseconds since 1970.
    pub(crate) at: u64,
    /// To whom.
    pub(crate) replica: u64,
    /// `ERROR`, `WARN`, `INFO` or `DEBUG`.
    pub(crate) level: String,
    /// Its name in docs/telemetry.md.
    pub(crate) name: String,
    /// What that says, in short.
    pub(crate) meaning: String,
    /// What is special to it this time.
    pub(crate) fields: String,
}
