//! What an archive has recorded about a saga after the moment to which its group was restored.
//!
//! These types are stored in bincode, since format 8 of the actors.

use super::{
    journal::{Entry, Kind, Label, Outcome, entries},
    trail::{Operation, Trail},
};
use crate::actors::model::{ActorId, Encoded};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::collections::BTreeMap;

/// One run of a saga in the lost group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct LostRun {
    pub(in crate::actors) seed: Option<u64>,
    pub(in crate::actors) version: u32,
    pub(in crate::actors) input_fingerprint: u64,
    /// In milliseconds since the Unix epoch.
    pub(in crate::actors) started_at: u64,
    /// Its journal from the start. Only the entries of its last turn may lack large values.
    pub(in crate::actors) journal: Encoded,
    /// The length of the part of that journal which the restored group has too.
    pub(in crate::actors) shared_bytes: u64,
    /// One for each signal in the rest of that journal.
    pub(in crate::actors) signals: Vec<LostSignal>,
    /// When each of its open sleeps and waits was due.
    pub(in crate::actors) timers: BTreeMap<u32, u64>,
    pub(in crate::actors) fate: Fate,
}

/// A signal that a saga has had after the cut.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct LostSignal {
    pub(in crate::actors) value: Encoded,
    pub(in crate::actors) sender: Sender,
    /// Whether the restored saga has it, from the record or from its sender.
    pub(in crate::actors) is_delivered: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) enum Sender {
    /// With its scoped idempotency key, if it has given one.
    Caller(Option<SmolStr>),
    /// The restore has taken that actor back, so it may send the signal again.
    Actor,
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
    /// Why the saga must ask again where an unfinished run's record ends.
    pub(in crate::actors) doubt: Option<String>,
    /// An operation whose result differs from the recorded one, although a recorded step has followed that.
    pub(in crate::actors) other_result: Option<Label>,
    /// The open calls that it has begun while catching up.
    pub(in crate::actors) calls: BTreeMap<u32, RepeatedCall>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct RepeatedCall {
    pub(in crate::actors) to: ActorId,
    pub(in crate::actors) message: Encoded,
    pub(in crate::actors) is_in_flight: bool,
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
    /// Like `CatchesUp`, but its code wants an operation that lies behind all of the record.
    PassesEnd,
    /// It no longer follows the record. A recorded step or signal still counts only once.
    Past,
    /// It has the key of the lost runs, but another input.
    Unrelated,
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
    /// See [`LostRuns::doubt`].
    pub(in crate::actors) doubt: Option<String>,
    /// Whether the last run has all the work of the runs that an earlier restore had lost under its key.
    pub(in crate::actors) has_caught_up: bool,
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

    /// Whether it has dealt with the outside world: by a step, a child, or input that may report a payment.
    pub(in crate::actors) fn has_acted(&self) -> bool {
        entries(&self.journal).flatten().any(|(_, entry)| match entry {
            Entry::Issued(label) => matches!(label.kind, Kind::Step | Kind::Child),
            Entry::Signal(_) | Entry::LateSignal(..) => true,
            Entry::Update(..) | Entry::UpdateDifference(..) => true,
            _ => false,
        })
    }

    /// Returns what is known about the step with this name and number, which make its key.
    pub(in crate::actors) fn step(&self, name: &str, number: u64) -> Option<RecordedStep> {
        let Trail { operations, mut outcomes, .. } = Trail::of(&self.journal);
        let has_key = |operation: &&Operation| {
            operation.label.kind == Kind::Step
                && operation.label.name == name
                && operation.number == number
        };

        // A repeat after an unknown outcome has the same key.
        let last = operations.iter().rfind(has_key)?;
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

    /// Returns the signals that the saga itself has lost.
    pub(in crate::actors) fn signals(&mut self) -> &mut [LostSignal] {
        match &mut self.runs[..] {
            [only] if self.stage != Stage::Unrelated => &mut only.signals,
            _ => &mut [],
        }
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
