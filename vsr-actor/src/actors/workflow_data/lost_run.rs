//! What an archive has recorded about a saga after the moment to which its group was restored.
//!
//! These types are stored in bincode, since format 8 of the actors.

use super::journal::{Details, Entry, Kind, Label, Outcome, entries};
use crate::actors::model::{ActorId, Encoded};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One run of a saga in the lost group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct LostRun {
    pub(in crate::actors) seed: Option<u64>,
    /// In milliseconds since the Unix epoch.
    pub(in crate::actors) started_at: u64,
    /// Its journal from the start. Only the entries of its last turn may lack large values.
    pub(in crate::actors) journal: Encoded,
    /// The length of the part of that journal which the restored group has too.
    pub(in crate::actors) shared_bytes: u64,
    pub(in crate::actors) fate: Fate,
}

/// How far a lost run has got.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) enum Fate {
    Unfinished,
    /// It was unfinished when an operator deleted it.
    Deleted,
    /// At this time in milliseconds since the Unix epoch.
    Ended(u64, Outcome),
}

/// All runs under one workflow key that the restored group has lost, in whole or in part.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct LostRuns {
    /// The oldest first. There is at least one.
    pub(in crate::actors) runs: Vec<LostRun>,
    pub(in crate::actors) stage: Stage,
    /// Whether the saga must ask again where an unfinished run's record ends.
    pub(in crate::actors) is_doubted: bool,
}

/// How the workflow under that key relates to the lost runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::actors) enum Stage {
    /// Nothing runs under the key. The next saga that starts there asks.
    Dormant,
    /// The saga only shows the lost run to an operator. Its key counts as free, because what has started it is lost too.
    AwaitsStart,
    Asks,
    CatchesUp,
    /// It has left the record, or an operator has resumed it. A step with a recorded key still gets the recorded answer.
    HasLeft,
}

/// What has started a lost run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::actors) enum Origin {
    /// A request that did nothing else, so that repeating the start repeats the whole request.
    Caller,
    Parent(ActorId),
    /// A handler, whose other changes are lost.
    Actor,
}

/// A step that a lost run has begun.
pub(in crate::actors) enum RecordedStep {
    Answered(Encoded),
    /// It may have reached its receiver, but the record has no answer.
    Unanswered,
}

/// Tells a workflow of its lost runs. A restore sends it before the group starts.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::actors) struct LossNotice {
    pub(in crate::actors) runs: Vec<LostRun>,
    /// That of the last run.
    pub(in crate::actors) origin: Origin,
    /// Whether the last run was itself still asking because of an earlier restore.
    pub(in crate::actors) is_doubted: bool,
}

impl LostRun {
    pub(in crate::actors) fn input(&self) -> Option<Encoded> {
        entries(&self.journal).flatten().find_map(|(_, entry)| match entry {
            Entry::Start { input, .. } => Some(input),
            _ => None,
        })
    }

    /// Splits the journal into the part that the restored group has too, and the lost part.
    pub(in crate::actors) fn parts(&self) -> (&[u8], &[u8]) {
        self.journal.split_at(self.journal.len().min(self.shared_bytes as usize))
    }

    /// Whether a receiver may have heard from it, or from a child of it.
    pub(in crate::actors) fn has_acted(&self) -> bool {
        entries(&self.journal).flatten().any(|(_, entry)| {
            matches!(entry, Entry::Issued(Label { kind: Kind::Step | Kind::Child, .. }))
        })
    }

    /// Returns what is known about the step with this name and number, which make its key.
    pub(in crate::actors) fn step(&self, name: &str, number: u64) -> Option<RecordedStep> {
        let Trail { operations, mut outcomes, .. } = Trail::of(&self.journal);
        let has_key = |Identity { label, number: own, .. }: &&Identity| {
            label.kind == Kind::Step && label.name == name && *own == number
        };

        // A repeat after an unknown outcome has the same key.
        let last = operations.values().rfind(has_key)?;
        Some(match outcomes.remove(&last.label.id) {
            Some(Ok(value)) if !value.is_empty() => RecordedStep::Answered(value),
            _ => RecordedStep::Unanswered,
        })
    }

    pub(in crate::actors) fn has_ended(&self) -> bool {
        matches!(self.fate, Fate::Ended(..))
    }
}

impl LostRuns {
    /// Returns the run that a saga can catch up with. With several, only an operator knows which of their work stands.
    pub(in crate::actors) fn only_run(&self) -> Option<&LostRun> {
        if let [only] = &self.runs[..] { Some(only) } else { None }
    }

    pub(in crate::actors) fn can_catch_up(&self) -> bool {
        self.stage == Stage::Asks && self.only_run().is_some()
    }

    /// Completes a sentence that begins with the saga.
    pub(in crate::actors) fn describe(&self) -> String {
        let what = match self.only_run().map(|run| &run.fate) {
            None => return format!("had {} runs", self.runs.len()),
            Some(Fate::Unfinished) => "was unfinished when the archive ended",
            Some(Fate::Deleted) => "was deleted before its end",
            Some(Fate::Ended(_, Ok(_))) => "has completed",
            Some(Fate::Ended(_, Err(_))) => "has failed",
        };
        what.into()
    }
}

/// What makes two runs' operations the same. For a step, it determines the key.
#[derive(PartialEq)]
pub(in crate::actors) struct Identity {
    pub(in crate::actors) label: Label,
    number: u64,
    hash: Option<u64>,
}

impl Identity {
    pub(in crate::actors) fn new(label: &Label, details: Option<&Details>) -> Self {
        // An ended journal keeps no details for most other kinds.
        let details = details.filter(|_| label.kind.has_effect());
        let (number, hash) = details.map_or((0, None), |details| (details.number, details.hash));
        Self { label: label.clone(), number, hash }
    }
}

/// The operations and the input in a journal, for comparing it with another.
#[derive(Default)]
pub(in crate::actors) struct Trail {
    pub(in crate::actors) operations: BTreeMap<u32, Identity>,
    pub(in crate::actors) outcomes: BTreeMap<u32, Outcome>,
    pub(in crate::actors) signals: usize,
    pub(in crate::actors) updates: usize,
    pub(in crate::actors) cancellations: usize,
}

impl Trail {
    pub(in crate::actors) fn of(journal: &[u8]) -> Self {
        let mut trail = Self::default();
        let mut next_details = None;
        for (_, entry) in entries(journal).flatten() {
            match entry {
                Entry::Details(details) => next_details = Some(details),
                Entry::Issued(label) => {
                    let identity = Identity::new(&label, next_details.take().as_ref());
                    trail.operations.insert(label.id, identity);
                }
                Entry::Done(id, outcome, _) => _ = trail.outcomes.insert(id, outcome),
                Entry::Signal(_) | Entry::LateSignal(..) => trail.signals += 1,
                Entry::Update(..) | Entry::UpdateDifference(..) => trail.updates += 1,
                Entry::Cancel => trail.cancellations += 1,
                _ => {}
            }
        }
        trail
    }
}
