//! Finds the workflows that need an operator, and describes the steps among the effects.

use super::WorkflowInfo;
use crate::actors::{
    client::ActorSystem,
    model::ActorError,
    reads::Page,
    state::{effects::PendingEffect, indexes::NEEDS_OPERATOR},
    wire::range::{Cursor, TextRange},
    workflow_data::{control::Step, stored::Stored},
};

impl ActorSystem {
    /// Returns a page of the workflows of one type that are stuck or whose undo has failed, and then of those with a
    /// possible loss. Those that have waited longest come first. It reads an index, so its cost does not depend on the number of other workflows.
    ///
    /// # Errors
    /// Those of a linearizable read, and [`IndexNotReady`](crate::actors::Failure::IndexNotReady) right after an upgrade.
    pub async fn workflows_needing_operator(
        &self,
        name: &str,
        after: Option<Cursor>,
    ) -> Result<Page<WorkflowInfo>, ActorError> {
        let listing = self.find_by_name(name, NEEDS_OPERATOR, TextRange::default()).after(after);
        let Page { rows, next, position, missing } = listing.states_as::<Stored>().await?;
        let rows = rows
            .iter()
            .filter_map(|(key, stored)| WorkflowInfo::listed(key, stored, None))
            .collect();
        Ok(Page { rows, next, position, missing })
    }
}

/// The step of a workflow that an effect stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorkflowStepInfo {
    /// The [key](crate::actors::Attempt::key) that its receiver gets.
    pub key: String,
    /// Whether it belongs to an undo action. A workflow of format 1 does not tell.
    pub is_undo: bool,
    /// Whether its workflow is a saga.
    pub is_of_saga: bool,
}

impl PendingEffect {
    /// Describes the effect of a workflow, unless it only runs that workflow's code.
    #[must_use]
    pub fn workflow_step(&self) -> Option<WorkflowStepInfo> {
        let Step { key, is_undo, expiry, .. } = self.effect.decode().ok()?;
        Some(WorkflowStepInfo { key, is_undo, is_of_saga: expiry.is_some() })
    }
}
