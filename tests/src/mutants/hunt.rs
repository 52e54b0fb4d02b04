//! Runs a mutant's test with the rule disabled, and classifies the result.

use super::{Kill, Mutant, Trial};
use crate::scenario::{self, Failure};
use std::{fs, io};

/// The result of testing a mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The test failed for the expected reason.
    Killed {
        /// The number of scenario commands that ran until the failure.
        steps: usize,
    },
    /// The test failed for another reason.
    KilledWrongly(Failure),
    /// The test passed.
    Survived,
}

impl Outcome {
    /// Returns whether the test failed for the expected reason.
    #[must_use]
    pub fn is_killed(&self) -> bool {
        matches!(self, Self::Killed { .. })
    }
}

/// Runs a mutant's test with its rule disabled.
///
/// # Errors
/// Fails if the scenario cannot be read.
pub fn hunt(mutant: &Mutant) -> io::Result<Outcome> {
    Trial::from(mutant).hunt()
}

impl Trial {
    /// Runs the scenario without the rule.
    ///
    /// # Errors
    /// Fails if the scenario cannot be read.
    pub fn hunt(&self) -> io::Result<Outcome> {
        let text =
            fs::read_to_string(scenario::directory().join(self.scenario).with_extension("txt"))?;
        Ok(match scenario::run(&text, self.off) {
            Ok(_) => Outcome::Survived,
            Err(failure) if self.kill.is(&failure) => Outcome::Killed { steps: failure.steps },
            Err(failure) => Outcome::KilledWrongly(failure),
        })
    }

    /// Runs the scenario without the rule. Returns the row for the table, and whether the scenario failed as
    /// expected.
    ///
    /// # Errors
    /// Fails if the scenario cannot be read.
    pub fn row(&self) -> io::Result<(String, bool)> {
        let outcome = self.hunt()?;
        let (steps, text) = match &outcome {
            Outcome::Killed { steps } => (steps.to_string(), "killed".into()),
            Outcome::KilledWrongly(failure) => {
                (failure.steps.to_string(), format!("KILLED WRONGLY: {failure}"))
            }
            Outcome::Survived => (String::new(), "SURVIVED".into()),
        };
        let Self { rule, switch, scenario, .. } = self;
        let how = self.kill.describe();
        Ok((
            format!("| {rule} | `{switch}` | {scenario} | {how} | {steps} | {text} |"),
            outcome.is_killed(),
        ))
    }
}

impl Kill {
    /// Whether this is what happened.
    fn is(self, failure: &Failure) -> bool {
        match self {
            Self::Property(name) => failure.what.starts_with(&format!("{name}: ")),
            Self::Claim(text) => failure.command.strip_prefix("expect ") == Some(text),
            Self::Invariant(text) => {
                failure.what.strip_prefix("panic: ").is_some_and(|what| what.contains(text))
            }
        }
    }

    fn describe(self) -> String {
        match self {
            Self::Property(name) => name.into(),
            Self::Claim(text) => format!("`expect {text}`"),
            Self::Invariant(text) => format!("invariant: {text}"),
        }
    }
}

/// The header of the table of results.
pub const HEAD: &str =
    "| rule | switch | killed by | how | steps | outcome |\n|---|---|---|---|---|---|";

/// The header of the table of results, with a column for the random search.
pub const HEAD_WITH_SEEDS: &str =
    "| rule | switch | killed by | how | steps | outcome | seeds |\n|---|---|---|---|---|---|---|";

/// Tests a mutant. Returns its row in the table, and whether its test failed for the expected reason.
///
/// # Errors
/// Fails if the scenario cannot be read.
pub fn row(mutant: &Mutant) -> io::Result<(String, bool)> {
    Trial::from(mutant).row()
}
