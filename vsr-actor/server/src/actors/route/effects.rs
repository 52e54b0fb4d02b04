//! Carries out an operator's changes to effects.

use super::{Group, changed};
use crate::actors::{
    monitor::held,
    protocol::{Answer, Outcome, Request},
    workflows,
};
use tokio::task::JoinSet;
use vsr_actor::actors::{ActorSystem, EffectStatus, PendingEffect, Position, Stats};

/// Answers [`Request::ChangeEffects`].
pub(super) async fn change_effects(
    group: &Group,
    stats: &Stats,
    name: String,
    discards: bool,
    after: Option<(Position, Position)>,
    count: u64,
) -> Outcome {
    if after.is_none() {
        group.check_effect_type(stats, &name)?;
    }

    let head = after.map_or(stats.position, |(_, head)| head);
    let (effects, last) =
        change_page(&group.system, &name, discards, (after.map(|(last, _)| last), head)).await?;
    let steps = workflows::discards::note(stats, &effects).filter(|_| discards);
    let count = count + effects.len() as u64;
    let after = last.map(|last| (last, head));

    // A discard cannot be undone, so the operator needs to know what it has hit.
    let output: String = effects
        .iter()
        .filter(|_| discards)
        .map(|effect| format!("discarded effect {}\n", effect.id))
        .collect();
    if after.is_some() {
        let next = Some(Request::ChangeEffects { name, discards, after, count });
        return Ok(Answer { output, note: steps, next });
    }

    let warning = "This includes effects that had not failed. An attempt in flight may still succeed.";
    let note = (discards && count > 0).then(|| warning.into()).or(held(stats));
    let verb = if discards { "discarded" } else { "queued" };
    let total = changed(verb, "effect", None::<u64>, count, "")?;
    Ok(Answer { output: output + &total, note: joined(steps, note), next: None })
}

/// Changes the effects of one type on the page behind `after`. Returns them, and the end of the page unless
/// it has reached `head`: a busy group always has another page.
async fn change_page(
    system: &ActorSystem,
    name: &str,
    discards: bool,
    (after, head): (Option<Position>, Position),
) -> Outcome<(Vec<PendingEffect>, Option<Position>)> {
    let page = if discards { system.effects(after).await? } else { system.failing_effects(after).await? };
    let chosen = page.iter().filter(|effect| {
        effect.name() == name && effect.status != EffectStatus::Discarded && effect.id <= head
    });
    let change = |id| {
        let system = system.clone();
        let one = Some(id);
        async move {
            let count =
                if discards { system.discard_effects(one).await } else { system.retry_effects(one).await };
            count.map(|count| (count > 0).then_some(id)).transpose()
        }
    };

    let results = chosen.map(|effect| change(effect.id)).collect::<JoinSet<_>>().join_all().await;
    let mut ids = results.into_iter().flatten().collect::<Result<Vec<_>, _>>()?;
    ids.sort_unstable();
    let changed = page.iter().filter(|effect| ids.binary_search(&effect.id).is_ok()).cloned().collect();
    Ok((changed, page.last().map(|effect| effect.id).filter(|last| *last < head)))
}

pub(super) fn joined(first: Option<String>, second: Option<String>) -> Option<String> {
    first.into_iter().chain(second).reduce(|first, second| format!("{first} {second}"))
}
