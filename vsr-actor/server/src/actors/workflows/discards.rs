//! Tells an operator which workflows `effects discard` fails.

use crate::actors::json;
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
        None => stats.effects_held_after_restore || matches!(effect.status, EffectStatus::Failed(_)),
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

/// Names the workflows whose steps are among these effects.
pub(in crate::actors) fn note(stats: &Stats, discarded: &[PendingEffect]) -> Option<String> {
    let is_step = |effect: &&PendingEffect| {
        stats.workflows.contains_key(effect.actor.type_name()) && effect.name() != "workflow-turn"
    };
    let workflows: BTreeSet<_> = discarded.iter().filter(is_step).map(|effect| &effect.actor).collect();
    let names = workflows
        .iter()
        .take(NAMES_MAX)
        .map(|workflow| format!("{} {}", json::word(workflow.type_name()), json::word(workflow.key())));
    let names = names.reduce(|list, name| format!("{list}, {name}"))?;
    Some(format!(
        "This gives up a step that may have reached its receiver. Unless their code handles that, these workflows fail and \
         run their undo actions ({} in all): {names}.",
        workflows.len()
    ))
}
