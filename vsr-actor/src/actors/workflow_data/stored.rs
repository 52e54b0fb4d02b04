//! The stored form of a workflow.

use super::{
    control::{Leftovers, Obstacle, Waiter},
    declarations::Declarations,
    error::WorkflowError,
    format::Format,
    inbox::Inbox,
    journal::{MILLISECOND, Outcome},
    kept_end::KeptEnd,
    lost_run::{LostRuns, Stage},
    question::{Choice, Doubt, QuestionKind},
    state_change::StoredState,
};
use crate::{
    TraceContext,
    actors::model::{
        ActorId, Position,
        clauses::Clause,
        workflow::{Retention, WorkflowStatus},
    },
    util::mix,
};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use std::collections::{BTreeMap, BTreeSet};
use vsr_core::checksum;

#[derive(Default)]
pub(in crate::actors) struct Stored {
    pub(in crate::actors) progress: Progress,
    pub(in crate::actors) safeguards: Safeguards,
    /// After the end, it has only the start, the unread signals, and the latest entries without large values.
    pub(in crate::actors) journal: Vec<u8>,
    /// Whether it has no workflow, and is stored in [format 5](super::kept).
    pub(in crate::actors) is_compact: bool,
}

/// Times are in milliseconds since the Unix epoch.
#[derive(Default, Serialize, Deserialize)]
pub(in crate::actors) struct Progress {
    /// See [`Waiter::run`]. It is 0 before the start.
    pub(in crate::actors) run: u64,
    pub(in crate::actors) version: u32,
    pub(in crate::actors) started_at: u64,
    pub(in crate::actors) input_fingerprint: u64,
    /// The number of the last turn, and the length of the journal at its start.
    pub(in crate::actors) turn: u64,
    pub(in crate::actors) turn_length: u64,
    pub(in crate::actors) is_in_turn: bool,
    pub(in crate::actors) needs_turn: bool,
    pub(in crate::actors) is_cancelled: bool,
    pub(in crate::actors) is_full: bool,
    pub(in crate::actors) signal_bytes: u64,
    /// The operations without an outcome.
    pub(in crate::actors) open: Vec<(u32, PendingOperation)>,
    pub(in crate::actors) parents: Vec<(ActorId, Waiter)>,
    /// The time of the actor's only timer.
    pub(in crate::actors) wake_at: Option<u64>,
    pub(in crate::actors) stuck: Option<Stuck>,
    pub(in crate::actors) end: Option<(u64, Outcome)>,
    /// The code has seen the entries that begin before this offset, so a replay of them logs nothing. It is stored behind
    /// everything else, where release 0.1.5 skips it. 0 means unknown.
    #[serde(skip)]
    pub(in crate::actors) seen: u64,
}

/// What format 2 adds to the progress. A workflow of format 1 leaves all of it at the defaults.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct Safeguards {
    /// The same as in the journal.
    pub(in crate::actors) seed: Option<u64>,
    /// The trace of the start.
    pub(in crate::actors) trace: Option<TraceContext>,
    pub(in crate::actors) is_committed: bool,
    /// Whether its parents must be told that a failure has left work that cannot be undone.
    pub(in crate::actors) has_final_work: bool,
    pub(in crate::actors) is_undoing: bool,
    /// Whether the code has asked an operator to decide about a retry.
    pub(in crate::actors) has_question: bool,

    /// A decision is outdated unless the code has seen this much of the journal.
    pub(in crate::actors) must_see: u64,
    /// The bytes of the journal that only serve comparisons, and do not count towards its limits.
    pub(in crate::actors) uncounted_bytes: u64,
    pub(in crate::actors) lacks_room: bool,

    /// The workflow takes no turn while an operation is blocked.
    pub(in crate::actors) blocked: BTreeMap<u32, Obstacle>,
    /// The open steps that may have had an attempt under an earlier effect.
    pub(in crate::actors) repeats: BTreeSet<u32>,
    /// Those of them that are known to have succeeded. No timeout or cancellation overtakes their results.
    pub(in crate::actors) succeeded: BTreeSet<u32>,

    pub(in crate::actors) drain: Option<Drain>,
    pub(in crate::actors) unread_signals: u64,

    /// The run of the parent that has started it, and of one that has undone its work since.
    pub(in crate::actors) owner: Option<u64>,
    pub(in crate::actors) undone_by: Option<u64>,
    /// The runs of the owner and of the waiting parents, if they have asked to cancel it.
    pub(in crate::actors) released_by: BTreeSet<u64>,
    /// The runs of the parents that will ask again. It does not expire before, or they would start it anew.
    pub(in crate::actors) turned_away: BTreeSet<u64>,
    /// The completed children of a child, whose work is undone with its own.
    pub(in crate::actors) children: Vec<ActorId>,

    /// The end of a workflow of which only the key and the input's fingerprint are left.
    pub(in crate::actors) key_kept_since: Option<u64>,
    /// How often a key from which seeds are made was freed for new work, by a deletion or after an undo.
    pub(in crate::actors) deletions: u64,

    /// As of the last turn or update.
    pub(in crate::actors) state: Option<StoredState>,
    /// The era of the primary that has requested the last turn.
    pub(in crate::actors) turn_era: u64,
    /// Whether the function has returned, and its error while that is being undone.
    pub(in crate::actors) has_returned: bool,
    pub(in crate::actors) cause: Option<WorkflowError>,
    /// The workflow that has started it.
    pub(in crate::actors) parent: Option<ActorId>,
    /// Those of a workflow whose undo has failed, in case an operator resolves it.
    pub(in crate::actors) leftovers: Option<Box<Leftovers>>,
    /// Format 3 stores these behind the rest.
    #[serde(skip)]
    pub(in crate::actors) declared: Declarations,
    /// Format 4 stores this last.
    #[serde(skip)]
    pub(in crate::actors) inbox: Inbox,
    /// That of a saga of which only the key is left. Format 5 stores it. A client receives it behind everything else,
    /// where earlier releases skip it.
    #[serde(skip)]
    pub(in crate::actors) kept_end: Option<Box<KeptEnd>>,
    /// What a restore has lost under this key. It is stored behind `kept_end`, and never in format 5.
    #[serde(skip)]
    pub(in crate::actors) lost: Option<Box<LostRuns>>,
}

/// The last wait for a signal with a timeout of zero, until the code has acted on its outcome.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(in crate::actors) struct Drain {
    pub(in crate::actors) id: u32,
    /// The length of the journal with its timeout.
    pub(in crate::actors) ended_at: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub(in crate::actors) enum PendingOperation {
    Timer(u64),
    Call,
    /// It has no effect while the workflow is stuck.
    Step {
        name: SmolStr,
        number: u64,
        effect: Option<Position>,
        is_stopped: bool,
    },
    Child(ActorId),
    Operator,
    Question,
}

#[derive(Serialize, Deserialize)]
pub(in crate::actors) struct Stuck {
    pub(in crate::actors) since: u64,
    pub(in crate::actors) reason: String,
    pub(in crate::actors) retry_at: Option<u64>,
}

impl Progress {
    pub(in crate::actors) fn status(&self) -> Option<WorkflowStatus> {
        Some(match &self.end {
            _ if self.run == 0 => return None,
            None if self.stuck.is_some() => WorkflowStatus::Stuck,
            None => WorkflowStatus::Running,
            Some(_) if !self.open.is_empty() => WorkflowStatus::UndoFailed,
            Some((_, outcome)) => status_after(outcome),
        })
    }

    /// Whether its code may run again.
    pub(in crate::actors) fn is_unfinished(&self) -> bool {
        self.run != 0 && (self.end.is_none() || !self.open.is_empty())
    }
}

pub(super) fn status_after(outcome: &Outcome) -> WorkflowStatus {
    match outcome {
        Ok(_) => WorkflowStatus::Completed,
        Err(WorkflowError::Cancelled) => WorkflowStatus::Cancelled,
        Err(_) => WorkflowStatus::Failed,
    }
}

impl Retention {
    /// Returns when the result or the remaining key is removed, unless that is never.
    pub(in crate::actors) fn expiry(
        self,
        progress: &Progress,
        safeguards: &Safeguards,
    ) -> Option<u64> {
        let (ended_at, kept_for) = match (&progress.end, safeguards.key_kept_since) {
            (None, None) => return None,
            _ if progress.is_unfinished() || safeguards.is_still_needed() => return None,
            (Some((ended_at, _)), _) if !Format::of(safeguards.seed).keeps_keys() => {
                (*ended_at, self.result.max(self.key))
            }
            (Some((ended_at, _)), _) => (*ended_at, self.result),
            (None, Some(ended_at)) => (ended_at, self.key),
        };

        let kept_for = u64::try_from(kept_for.as_millis()).ok()?;
        let time = (ended_at + 1).checked_add(kept_for)?;
        // A time beyond the end of the clock never comes.
        time.checked_mul(MILLISECOND).map(|_| time)
    }
}

impl Safeguards {
    /// Returns the answers that a question of this saga takes.
    pub(in crate::actors) fn choices(&self, doubt: &Doubt, now: u64) -> Vec<Choice> {
        let mut choices = doubt.choices(now);
        let Some(lost) = self.lost.as_deref().filter(|_| doubt.kind == QuestionKind::Restored)
        else {
            return choices;
        };

        if lost.can_catch_up() {
            choices.insert(0, Choice::CatchUp);
        }
        if lost.stage == Stage::AwaitsStart {
            // It would run without the debit or the parent that belongs to its start.
            choices.retain(|choice| matches!(choice, Choice::Completed | Choice::Failed));
        }
        if lost.other_result.is_some() {
            // A refund could differ from its charge, so an operator must see each further operation.
            choices.retain(|choice| *choice != Choice::Resume);
        }
        choices
    }

    /// Whether a parent will ask again, or an operator has yet to dismiss a possible loss.
    fn is_still_needed(&self) -> bool {
        let has_loss = self.declared.possible_loss.is_some() && Clause::KeepPossibleLosses.holds();
        has_loss || !self.turned_away.is_empty()
    }
}

/// Returns a seed that follows from the type and the key of a workflow.
pub(in crate::actors) fn seed_of(workflow: &ActorId) -> u64 {
    mix(checksum(workflow.type_name().as_bytes())) ^ checksum(workflow.key().as_bytes())
}

impl Stored {
    /// Whether it only stands in for a saga that a restore has lost, and so leaves its key free.
    pub(in crate::actors) fn awaits_start(&self) -> bool {
        self.safeguards.lost.as_ref().is_some_and(|lost| lost.stage == Stage::AwaitsStart)
    }

    /// In milliseconds since the Unix epoch.
    pub(in crate::actors) fn needs_operator_since(&self) -> Option<u64> {
        match self.progress.status()? {
            WorkflowStatus::Stuck => self.progress.stuck.as_ref().map(|stuck| stuck.since),
            WorkflowStatus::UndoFailed => self.progress.end.as_ref().map(|(time, _)| *time),
            _ => {
                let (ended_at, _) = self.progress.end.as_ref()?;
                self.safeguards.declared.possible_loss.as_ref().map(|_| *ended_at)
            }
        }
    }
}
