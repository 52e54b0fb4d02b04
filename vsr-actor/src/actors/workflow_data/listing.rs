//! Reads a page of workflows, each with the operation that it waits for.

use super::{status::WorkflowInfo, stored::Stored, timeline::Timeline};
use crate::{
    actors::{
        model::{ActorId, Failure},
        state::{State, effects::EffectTable, layers, scans},
    },
    encoding::on_disk::Reading,
};
use smol_str::SmolStr;

/// The most workflows of one page.
const PAGE: usize = 250;

impl WorkflowInfo {
    /// Describes a workflow for a list. `effects` has the errors of its steps.
    pub(in crate::actors) fn listed(
        key: &str,
        stored: &Stored,
        effects: Option<&EffectTable>,
    ) -> Option<Self> {
        let info = if stored.progress.is_unfinished() {
            let mut timeline = Timeline::of(key, stored)?;
            timeline.add_attempts(|id| Some(&**effects?.pending.get(&id)?));
            timeline.info
        } else {
            Self::of(key, stored)?
        };
        Some(Self { output: None, state: None, ..info })
    }
}

pub(in crate::actors) fn read_page(
    state: &State,
    type_name: SmolStr,
    mut after: Option<SmolStr>,
) -> Reading<Result<Vec<WorkflowInfo>, Failure>> {
    let store = state.store.clone();
    let below = state.below.clone();
    let effects = state.head.effects.clone();
    Reading::later(move || {
        let mut page = Vec::new();
        // An empty page means the end, but before format 8 a page may have only keys without workflows.
        loop {
            let (keys, has_more) = scans::actor_keys(
                &store,
                below.as_ref(),
                (type_name.clone(), after),
                (PAGE, usize::MAX),
            )
            .wait()?;
            after = keys.last().cloned();
            for key in keys {
                let actor = ActorId { key, type_name: type_name.clone() };
                let Some(record) = layers::record(&store, below.as_ref(), &actor).wait()? else {
                    continue;
                };
                let info = Stored::in_record(&record)
                    .map(|stored| WorkflowInfo::listed(actor.key(), &stored, Some(&effects)));
                page.extend(info.transpose());
            }
            if !page.is_empty() || !has_more {
                return Ok(page.into_iter().collect());
            }
        }
    })
}
