//! Reports which marks (named code paths) the seeds and scenarios hit, and why the others are exempt.

use crate::{
    checkers::{Coverage, Mark},
    disk::Switches,
    scenario,
};
use std::fs;

/// The marks that no seed or scenario has to hit, each with the reason.
pub const EXPLAINED: &[(&str, &str)] = &[(
    "ignored OtherMembership",
    "snapshots are accepted only from known incarnations, which share one membership; a unit test forges one: a_snapshot_of_another_membership_is_not_taken",
)];

/// The coverage of one mark.
#[derive(Clone, Debug)]
pub struct Row {
    /// The mark.
    pub mark: Mark,
    /// The number of hits in simulations.
    pub seeds: u64,
    /// The number of hits in scenarios.
    pub scenarios: u64,
    /// The reason why the mark is exempt, if it is.
    pub explanation: Option<&'static str>,
}

impl Row {
    /// Returns whether any seed or scenario hit the mark.
    #[must_use]
    pub fn is_hit(&self) -> bool {
        self.seeds + self.scenarios > 0
    }

    /// Returns a problem if the mark is neither hit nor exempt, or is both.
    #[must_use]
    pub fn fault(&self) -> Option<&'static str> {
        match (self.is_hit(), self.explanation) {
            (false, None) => Some("never hit, and has no exemption"),
            (true, Some(_)) => Some("hit, although it has an exemption"),
            _ => None,
        }
    }
}

/// Returns a row for each mark.
pub fn rows(seeds: &Coverage, scenarios: &Coverage) -> Vec<Row> {
    seeds
        .iter()
        .zip(scenarios.iter())
        .map(|((mark, seeds), (_, scenarios))| {
            let name = mark.to_string();
            let explanation =
                EXPLAINED.iter().find(|(known, _)| *known == name).map(|(_, why)| *why);
            Row { mark, seeds, scenarios, explanation }
        })
        .collect()
}

/// Runs all of the project's scenarios and returns their combined coverage.
///
/// # Errors
/// Fails if a scenario cannot be read or does not pass.
pub fn of_scenarios() -> Result<Coverage, String> {
    let directory = scenario::directory();
    let mut coverage = Coverage::default();
    for name in scenario::names(&directory).map_err(|error| error.to_string())? {
        let text = fs::read_to_string(directory.join(&name).with_extension("txt"))
            .map_err(|error| format!("{name}: {error}"))?;
        let seen = scenario::coverage(&text, Switches::default())
            .map_err(|failure| format!("{name}, {failure}"))?;
        coverage.merge(&seen);
    }
    Ok(coverage)
}
