//! Mutation tests. A mutant disables one rule, and names the test that must then fail and how it must fail.

mod hunt;
mod search;
mod table;
mod trial;

pub use hunt::{HEAD, HEAD_WITH_SEEDS, Outcome, hunt, row};
pub use search::{search, search_trials};
pub use table::MUTANTS;
pub use trial::{Trial, trials};

use crate::disk::{StorageMutation as Careless, StorageMutations, Switches};
use vsr_core::{Mutation, Mutations};

/// A disabled rule, and the test that must detect it.
#[derive(Clone, Copy, Debug)]
pub struct Mutant {
    /// The id of the rule.
    pub rule: &'static str,
    /// The switch that disables the rule.
    pub switch: Switch,
    /// The test that must fail.
    pub killer: Killer,
    /// The expected failure. A failure for any other reason proves nothing about the rule.
    pub kill: Kill,
}

/// A switch that disables a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Switch {
    /// A rule of the core.
    Core(Mutation),
    /// A rule of the storage.
    Storage(Careless),
}

/// The test that a mutant must fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Killer {
    /// A file in `tests/scenarios`, without its extension.
    Scenario(&'static str),
}

/// The way in which a mutant's test must fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kill {
    /// A checker reports the property with this name, as in `Violation::property`.
    Property(&'static str),
    /// The scenario's claim with this text, the part after `expect`, is false.
    Claim(&'static str),
    /// The core's invariant with this assertion message fails.
    Invariant(&'static str),
}

impl Switch {
    /// Returns the name used in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Core(mutation) => mutation.name(),
            Self::Storage(mutation) => mutation.name(),
        }
    }

    /// Returns the settings in which only this rule is disabled.
    #[must_use]
    pub fn off(self) -> Switches {
        match self {
            Self::Core(mutation) => Mutations::default().with(mutation).into(),
            Self::Storage(mutation) => StorageMutations::default().with(mutation).into(),
        }
    }
}

impl Killer {
    /// Returns the name used in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Scenario(name) => name,
        }
    }
}
