//! Tells an operator which workflows `effects discard` fails.

use crate::actors::table;
use std::collections::BTreeSet;
use vsr_actor::actors::{ActorError, ActorSystem, EffectStatus, PendingEffect, Position, Stats};

const NAMES_MAX: usize = 20;

/// Returns the [note] for the discard of one effect, or of all that are failed or held after a restore.
pub(in crate::actors) async fn before_discard(
    system: &ActorSystem,
    stats: &Stats,
    id: Option<Position>,
) -> Result<Option<String>, ActorError> {
    let is_chosen = |effect: &PendingEffect| match id {
        Some(id) => effect.id == id,
        None => {
            stats.effects_held_after_restore || matches!(effect.status, EffectStatus::Failed(_))
        }
    };

    let mut chosen = Vec::new();
    let mut after = id.map(Position::previous);
    while !stats.workflows.is_empty() && after < Some(id.unwrap_or(stats.position)) {
        let page = system.effects(after).await?;
        let Some(last) = page.last() else { break };
        after = Some(last.id);
        chosen.extend(page.into_iter().filter(is_chosen));
    }
    Ok(note(stats, &chosen))
}

/// Names the workflows whose steps are among these effects, and says what they do next.
pub(in crate::actors) fn note(stats: &Stats, discarded: &[PendingEffect]) -> Option<String> {
    let describe = |is_undo| {
        let steps = discarded
            .iter()
            .filter(|effect| stats.workflows.contains_key(effect.actor.type_name()))
            .filter(|effect| effect.workflow_step().is_some_and(|step| step.is_undo == is_undo));
        let workflows: BTreeSet<_> = steps.map(|effect| &effect.actor).collect();
        let names: Vec<_> = workflows.iter().copied().take(NAMES_MAX).map(table::name).collect();

        let next = if is_undo {
            "end as undo-failed and wait for an operator"
        } else {
            "fail and run their undo actions"
        };
        (!names.is_empty()).then(|| {
            format!(
                " Unless their code handles that, these workflows {next} ({} in all): {}.",
                workflows.len(),
                names.join(", ")
            )
        })
    };

    let consequences: String = [false, true].into_iter().filter_map(describe).collect();
    (!consequences.is_empty())
        .then(|| format!("This gives up a step that may have reached its receiver.{consequences}"))
}
