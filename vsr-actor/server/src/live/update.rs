//! The updates that a replica sends to the live page and to `top`.

use crate::program::Console;
use serde::{Deserialize, Serialize};
use std::time::{SystemTime, UNIX_EPOCH};
use vsr_actor::FaultTolerance;

/// The changes since the previous update.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Update {
    /// The watcher must discard its state, which came from another connection or process.
    pub(crate) first: bool,
    /// Whether replicas can be crashed and cut off from the page.
    pub(crate) dev: bool,
    /// The number of reconfigurations so far.
    pub(crate) epoch: u64,
    /// Whether the last reconfiguration is complete.
    pub(crate) settled: bool,
    /// `None` while no primary is known, and from older releases.
    pub(crate) fault_tolerance: Option<Tolerance>,
    /// The versions as lines for `top`. The page has them as a panel. Older releases send none.
    #[serde(default)]
    pub(crate) versions: Vec<String>,
    /// The same for the archive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) archive: Vec<String>,
    /// The current state of all replicas. Empty while the process is starting.
    pub(crate) replicas: Vec<ReplicaInfo>,
    /// Throughput and latency, second by second.
    pub(crate) seconds: Vec<Second>,
    /// The new events.
    pub(crate) events: Vec<EventLine>,
    /// The figures of the actors, and the application's own.
    #[serde(skip_deserializing)]
    pub(crate) panels: Vec<PanelInfo>,
    /// The names of the actor types, which the page can look up.
    #[serde(skip_deserializing, skip_serializing_if = "Vec::is_empty")]
    pub(crate) actor_types: Vec<String>,
    /// The name of the program.
    #[serde(skip_deserializing)]
    pub(crate) program: String,
    /// `None` if the page has no console.
    #[serde(skip_deserializing)]
    pub(crate) console: Option<ConsoleInfo>,
}

/// A section of the page with figures.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct PanelInfo {
    pub(crate) title: &'static str,
    /// Each label with its value.
    pub(crate) figures: Vec<(String, String)>,
    /// A condition that needs an operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warning: Option<String>,
}

/// The commands of the page's console.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct ConsoleInfo {
    example: &'static str,
    write: &'static str,
}

impl From<&Console> for ConsoleInfo {
    fn from(&Console { example, write }: &Console) -> Self {
        Self { example, write }
    }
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
        let links = missing_links
            .iter()
            .map(|(one, other)| format!("{one} and {other} cannot reach each other"));
        let causes = voters.chain(links).collect::<Vec<_>>().join("; ");
        let colon = if causes.is_empty() { "" } else { ": " };
        Self { failures, summary: format!("the group survives {survived}{colon}{causes}") }
    }
}

/// What this process knows about a replica. Some numbers are `None` for replicas of other processes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ReplicaInfo {
    pub(crate) id: u64,
    /// `voter`, `learner` or `outside`.
    pub(crate) role: String,
    pub(crate) is_primary: bool,
    /// The replica's state. For another process: `reachable` or `silent`.
    pub(crate) state: String,
    /// The reason why it is not ready.
    pub(crate) unready: Option<String>,
    /// The address at which it listens for other replicas.
    pub(crate) address: String,
    /// Such as `v3`, or `e1v0` in a later epoch.
    pub(crate) view: Option<String>,
    pub(crate) op: Option<u64>,
    pub(crate) commit: Option<u64>,
    pub(crate) applied: Option<u64>,
    /// How many operations it lacks.
    pub(crate) behind: Option<u64>,
    /// The members from which it has recently received messages.
    pub(crate) hears: Option<Vec<u64>>,
}

/// The throughput and latency during one second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Second {
    /// The end of the second, as Unix time in milliseconds.
    pub(crate) at: u64,
    /// Operations that were committed.
    pub(crate) writes: u64,
    /// The p50 latency of this process's clients, in milliseconds.
    pub(crate) median: Option<f64>,
    /// The p99 latency, in milliseconds.
    pub(crate) p99: Option<f64>,
}

/// An event that matters to an operator.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct EventLine {
    /// The Unix time in milliseconds.
    pub(crate) at: u64,
    /// The replica that reported it.
    pub(crate) replica: u64,
    /// `ERROR`, `WARN`, `INFO` or `DEBUG`.
    pub(crate) level: String,
    /// Its name in docs/reference/telemetry.md.
    pub(crate) name: String,
    /// A short description.
    pub(crate) meaning: String,
    /// The event's fields, formatted.
    pub(crate) fields: String,
}

/// Returns the Unix time in milliseconds.
pub(super) fn now() -> u64 {
    let day = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(day.as_millis()).unwrap_or(u64::MAX)
}
