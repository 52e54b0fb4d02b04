//! Looks for two mistakes that no ordinary fault shows.
//!
//! Correct sagas can look the same, and their tests must pass. So a further run first asks the test's own assertions
//! whether a step is needed, or whether a number is an amount.

use super::saga_faults::{Fault, SagaFaults, Sighting};
use crate::actors::{workflow_data::journal::Label, workflows::Timeline};

/// A run that the test has accepted.
pub(super) struct Passed {
    pub(super) faults: SagaFaults,
    pub(super) timeline: Timeline,
}

impl Passed {
    /// Returns all that the saga has passed on.
    fn outputs(&self) -> impl PartialEq {
        let Timeline { entries, info, .. } = &self.timeline;
        let operations = entries.iter().map(|line| (line.to_string(), &line.input));
        (operations.collect::<Vec<_>>(), &info.output, &info.state)
    }
}

/// Examines the steps of the run without faults, with what the other runs have seen of them.
pub(super) fn examine(
    plain: &Passed,
    sightings: &[(Label, Sighting)],
    run: &mut dyn FnMut(SagaFaults) -> Result<Passed, String>,
) -> Result<(), String> {
    for (step, sighting) in sightings.iter().filter(|(step, _)| plain.faults.has_issued(step)) {
        let mut run_with = |fault| run(SagaFaults::only(step, fault));
        match sighting {
            Sighting::Uncaught => {
                let skipped = run_with(Fault::Skipped);
                if skipped.is_ok_and(|skipped| skipped.outputs() == plain.outputs()) {
                    return Err(format!(
                        "the independent `{step}` asks an operator whenever it fails after the commit: add `.catch()`. \
                         If the saga must not end without it, let the test assert that its mock has run"
                    ));
                }
            }
            Sighting::VoidWithNumber(void) => {
                let is_undo_too = sightings.contains(&(step.clone(), Sighting::Undo(void.clone())));
                // Unlike an id, an amount can be paid back in parts.
                let is_amount = is_undo_too
                    && run_with(Fault::OtherNumber).is_err()
                    && run_with(Fault::VoidInParts).is_ok();
                if is_amount {
                    run_with(Fault::LateRequest).map_err(|problem| {
                        format!("{problem}\nA void must block that request: pass it the key, and not only the amount")
                    })?;
                }
            }
            Sighting::Undo(_) => {}
        }
    }
    Ok(())
}
