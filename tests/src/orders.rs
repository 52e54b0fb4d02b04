//! The membership commands that a simulated operator sends to a primary.

use std::{fmt, str::FromStr};
use vsr_core::{Effect, Now, Replica, ReplicaId};

/// An operator's command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Adds a replica that is waiting to join, as a learner.
    Add(ReplicaId),
    /// Makes a learner a voter.
    Promote(ReplicaId),
    /// Removes a member.
    Remove(ReplicaId),
    /// Removes all members except this one.
    Keep(ReplicaId),
    /// Replaces the first replica with the second.
    Replace(ReplicaId, ReplicaId),
    /// Activates this version of the state machine.
    Version(u32),
    /// Hands the primary role to this replica or, with `None`, to the most up-to-date one.
    Lead(Option<ReplicaId>),
}

impl Order {
    /// Gives the order to a replica. What it says.
    pub(crate) fn give(
        self,
        core: &mut Replica,
        now: Now,
        effects: &mut Vec<Effect>,
    ) -> Result<String, String> {
        let Some(members) = core.membership() else { return Err("it has no group".into()) };
        let change = members.change();
        let change = match self {
            Self::Add(id) => change.learner(id, ""),
            Self::Promote(id) => change.voter(id),
            Self::Remove(id) => change.without(id),
            Self::Keep(id) => {
                let others = members.everybody().map(|it| it.id).filter(|it| *it != id);
                others.fold(change, vsr_core::Change::without)
            }
            Self::Replace(old, new) => change.instead_of(old, new),
            Self::Version(version) => change.version(version),
            Self::Lead(id) => {
                let successor =
                    core.hand_over(now, id, effects).map_err(|error| format!("{error:?}"))?;
                return Ok(format!("{successor} is to lead"));
            }
        };
        let epoch = core.change(now, &change, effects).map_err(|error| format!("{error:?}"))?;
        Ok(format!("it is so in {epoch}"))
    }
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add(id) => write!(f, "add {id}"),
            Self::Promote(id) => write!(f, "promote {id}"),
            Self::Remove(id) => write!(f, "remove {id}"),
            Self::Keep(id) => write!(f, "keep {id}"),
            Self::Replace(old, new) => write!(f, "replace {old} {new}"),
            Self::Version(version) => write!(f, "version {version}"),
            Self::Lead(Some(id)) => write!(f, "lead {id}"),
            Self::Lead(None) => f.write_str("lead"),
        }
    }
}

impl FromStr for Order {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let id = |word: &str| {
            let number = word.strip_prefix('R').and_then(|number| number.parse().ok());
            number.map(ReplicaId).ok_or_else(|| format!("{word} is no replica"))
        };
        match text.split_whitespace().collect::<Vec<_>>()[..] {
            ["add", it] => Ok(Self::Add(id(it)?)),
            ["promote", it] => Ok(Self::Promote(id(it)?)),
            ["remove", it] => Ok(Self::Remove(id(it)?)),
            ["keep", it] => Ok(Self::Keep(id(it)?)),
            ["replace", old, new] => Ok(Self::Replace(id(old)?, id(new)?)),
            ["version", it] => {
                it.parse().map(Self::Version).map_err(|_| format!("{it} is not a version"))
            }
            ["lead", it] => Ok(Self::Lead(Some(id(it)?))),
            ["lead"] => Ok(Self::Lead(None)),
            _ => Err(format!("{text} is no order")),
        }
    }
}
