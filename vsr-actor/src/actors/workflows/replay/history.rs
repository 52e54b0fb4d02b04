//! What a replay remembers of each step, message and child, so that it can undo them and recognise a repeat.

use super::{Moment, inferred::Clues};
use crate::actors::{
    model::ActorId,
    workflow_data::journal::{ERR_PREFIX, Kind, Outcome},
    workflows::WorkflowError,
};
use smol_str::SmolStr;
use std::{collections::BTreeMap, fmt};

/// By the numbers of the operations.
pub(super) type History = BTreeMap<u32, Record>;

/// Two operations with the same signature do the same, as far as the library can tell.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::actors::workflows) struct Signature {
    pub(in crate::actors::workflows) kind: Kind,
    pub(in crate::actors::workflows) name: SmolStr,
    /// The hash of a message, or of the input of a step.
    pub(in crate::actors::workflows) hash: Option<u64>,
}

impl Signature {
    pub(in crate::actors::workflows) fn unnamed(kind: Kind) -> Self {
        Self { kind, name: SmolStr::default(), hash: None }
    }

    pub(super) fn has_name_of(&self, other: &Self) -> bool {
        self.kind == other.kind && self.name == other.name
    }
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{} {}`", self.kind.name(), self.name)
    }
}

#[derive(Clone)]
pub(super) struct Record {
    pub(super) signature: Signature,
    /// The number from which the key of a step or the seed of a child is made.
    pub(super) number: u64,
    pub(super) child: Option<ActorId>,
    pub(super) is_undo: bool,
    pub(super) has_tied_action: bool,
    /// Whether it is harmless to run it again after it has succeeded.
    pub(super) is_repeatable: bool,
    /// Whether it is a child that has failed after its commit.
    pub(super) has_committed: bool,
    /// `None` while it is in flight, and if it was refused before it began.
    pub(super) outcome: Option<Outcome>,
    /// When its key may first have been used, in milliseconds since the Unix epoch.
    pub(super) issued_at: u64,
    pub(super) created_at: Moment,
    pub(super) first_polled_at: Option<Moment>,
    /// Set if the code has dropped it without taking its outcome.
    pub(super) dropped_at: Option<Moment>,
    pub(super) clues: Clues,
}

impl Record {
    /// Returns the text of an actor's `Err` reply.
    pub(super) fn refusal(&self) -> Option<String> {
        if self.signature.kind != Kind::Call {
            return None;
        }
        let Some(Ok(reply)) = &self.outcome else { return None };

        let mut bytes = reply.strip_prefix(ERR_PREFIX)?;
        let error = rmpv::decode::read_value(&mut bytes);
        Some(error.map(|error| error.to_string()).unwrap_or_default())
    }

    /// Whether it is a step that may or may not have reached its receiver.
    pub(super) fn is_unknown(&self) -> bool {
        self.signature.kind == Kind::Step
            && matches!(self.outcome, Some(Err(WorkflowError::GaveUp { .. })))
    }

    pub(super) fn has_succeeded(&self) -> bool {
        matches!(self.outcome, Some(Ok(_))) && self.refusal().is_none()
    }
}
