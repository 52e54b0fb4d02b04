//! Finds the dead letters and effects that a command is about to change: to ask the operator, and for the record.

use crate::actors::{
    json,
    protocol::{Doomed, Outcome, check_type},
    table::count,
};
use std::collections::BTreeMap;
use vsr_actor::actors::{
    ActorError, ActorId, ActorSystem, EffectStatus, PendingEffect, Position, Stats,
};

/// Returns the receiver of one dead letter, or of each.
pub(super) async fn receivers(
    system: &ActorSystem,
    stats: &Stats,
    id: Option<u64>,
) -> Result<Vec<ActorId>, ActorError> {
    let mut receivers = Vec::new();
    let mut after = id.and_then(|id| id.checked_sub(1));

    // New letters may keep coming, so the search ends with the number that there were.
    loop {
        let page = system.dead_letters(after).await?;
        after = page.last().map(|letter| letter.id);

        let chosen = page.into_iter().filter(|letter| id.is_none_or(|id| letter.id == id));
        receivers.extend(chosen.map(|letter| letter.to));
        if after.is_none() || id.is_some() || receivers.len() as u64 >= stats.dead_letters {
            return Ok(receivers);
        }
    }
}

/// Returns one effect, or all for which `is_chosen` holds.
pub(super) async fn effects(
    system: &ActorSystem,
    stats: &Stats,
    id: Option<Position>,
    is_chosen: impl Fn(&PendingEffect) -> bool,
) -> Result<Vec<PendingEffect>, ActorError> {
    let mut chosen = Vec::new();
    let mut after = id.map(Position::previous);

    while after < Some(id.unwrap_or(stats.position)) {
        let page = system.effects(after).await?;
        let Some(last) = page.last() else { break };
        after = Some(last.id);

        let is_chosen = |effect: &PendingEffect| id.map_or(is_chosen(effect), |id| effect.id == id);
        chosen.extend(page.into_iter().filter(is_chosen));
    }
    Ok(chosen)
}

pub(super) fn is_failed(effect: &PendingEffect) -> bool {
    matches!(effect.status, EffectStatus::Failed(_))
}

/// Whether `effects discard --all` takes an effect.
pub(super) fn is_discarded_with_all(stats: &Stats, effect: &PendingEffect) -> bool {
    stats.effects_held_after_restore || is_failed(effect)
}

/// Answers [`Request::Count`](crate::actors::protocol::Request::Count). The output is empty if nothing would be lost.
pub(super) async fn describe(system: &ActorSystem, stats: &Stats, doomed: Doomed) -> Outcome {
    let owners =
        |effects: Vec<PendingEffect>| by_type(effects.into_iter().map(|effect| effect.actor));
    let (verb, noun, counts) = match doomed {
        Doomed::Actors(name) => {
            check_type(stats, &name)?;
            let number = stats.actors[&name];
            ("deletes", "actor", BTreeMap::from([(name, number)]))
        }
        Doomed::DeadLetters => {
            ("discards", "dead letter", by_type(receivers(system, stats, None).await?))
        }
        Doomed::Effects(None) => {
            let is_chosen = |effect: &_| is_discarded_with_all(stats, effect);
            ("gives up", "effect", owners(effects(system, stats, None, is_chosen).await?))
        }
        Doomed::Effects(Some(name)) => {
            let is_chosen = |effect: &PendingEffect| effect.name() == name;
            ("gives up", "effect", owners(effects(system, stats, None, is_chosen).await?))
        }
    };

    let total = counts.values().sum();
    if total == 0 {
        return Ok(String::new().into());
    }

    let lines = counts.iter().map(|(name, number)| format!("  {}: {number}\n", json::word(name)));
    let lines: String = lines.collect();
    Ok(format!("This {verb} {} permanently:\n{lines}", count(total, noun)).into())
}

fn by_type(actors: impl IntoIterator<Item = ActorId>) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for actor in actors {
        *counts.entry(actor.type_name().to_owned()).or_default() += 1;
    }
    counts
}
