//! Carries out an operator's changes to effects.

use super::{Group, announce, backlog, changed, total};
use crate::actors::{
    json,
    monitor::{held, held_effects, held_sagas},
    protocol::{Answer, Outcome, Request},
    workflows,
};
use crate::auth::Record;
use std::collections::BTreeSet;
use tokio::task::JoinSet;
use vsr_actor::actors::{ActorError, ActorSystem, EffectStatus, PendingEffect, Position, Stats};

const NOT_FAILED: &str =
    "does not exist or has not failed, or it was discarded: see `effects list`";
const NOT_PENDING: &str = "has ended or does not exist: see `effects list`";

pub(super) async fn hold_all(system: &ActorSystem) -> Outcome {
    system.hold_effects(None).await?;

    let note = "Attempts in flight continue. `effects resume` ends the hold.";
    Ok(Answer { output: "held all effects\n".into(), note: Some(note.into()), next: None })
}

pub(super) async fn hold_type(group: &Group, stats: &Stats, name: &str) -> Outcome {
    group.check_effect_type(stats, name)?;
    group.system.hold_effects(Some(name)).await?;

    let name = json::word(name);
    let note =
        format!("Attempts in flight continue. `effects resume --type {name}` ends the hold.");
    Ok(Answer {
        output: format!("held the effects of type {name}\n"),
        note: Some(note),
        next: None,
    })
}

pub(super) async fn resume_all(system: &ActorSystem, stats: &Stats) -> Outcome {
    system.resume_effects().await?;
    let output =
        if held(stats).is_some() { "resumed the effects\n" } else { "effects are not held\n" };

    // The operator may not expect that the holds of single types end too.
    let ended = if stats.held_effect_types.is_empty() { None } else { held_effects(stats) };
    let note = ended.map(|effects| format!("This has ended the hold of {effects}."));
    let note =
        note.into_iter().chain(held_sagas(stats)).reduce(|ended, sagas| format!("{ended} {sagas}"));
    Ok(Answer { output: output.into(), note, next: None })
}

pub(super) async fn resume_type(group: &Group, stats: &Stats, name: String) -> Outcome {
    group.check_effect_type(stats, &name)?;
    if stats.effects_held {
        return Err("all effects are held: `effects resume` without a type ends that".into());
    }

    group.system.resume_effect_type(&name).await?;

    let was_held = stats.held_effect_types.contains(&name);
    let output = if was_held { "resumed the effects\n" } else { "these effects are not held\n" };
    Ok(output.to_owned().into())
}

pub(super) async fn retry(
    system: &ActorSystem,
    stats: &Stats,
    record: &Record,
    id: Option<Position>,
) -> Outcome {
    announce_owners(record, &backlog::effects(system, stats, id, backlog::is_failed).await?);
    let count = system.retry_effects(id).await?;
    let output = changed("queued", "effect", id, count, NOT_FAILED)?;
    Ok(Answer { output, note: held(stats), next: None })
}

pub(super) async fn discard(
    system: &ActorSystem,
    stats: &Stats,
    record: &Record,
    id: Option<Position>,
) -> Outcome {
    // Find the effects first, because the discard removes them from the list.
    let is_chosen = |effect: &_| backlog::is_discarded_with_all(stats, effect);
    let chosen = backlog::effects(system, stats, id, is_chosen).await?;
    announce_owners(record, &chosen);

    let workflow_note = workflows::discards::note(stats, &chosen);
    let count = system.discard_effects(id).await?;

    let output = changed("discarded", "effect", id, count, NOT_PENDING)?;
    Ok(Answer { output, note: joined(workflow_note, held(stats)), next: None })
}

pub(super) async fn delete(
    system: &ActorSystem,
    stats: &Stats,
    record: &Record,
    id: Position,
) -> Outcome {
    announce_owners(record, &backlog::effects(system, stats, Some(id), |_| false).await?);
    let count = u64::from(system.delete_effect(id).await?);
    Ok(changed("deleted", "effect", Some(id), count, NOT_PENDING)?.into())
}

fn announce_owners(record: &Record, effects: &[PendingEffect]) {
    announce(record, effects.iter().map(|effect| &effect.actor));
}

/// Answers [`Request::ChangeEffects`].
pub(super) async fn change_type(
    group: &Group,
    stats: &Stats,
    record: &Record,
    name: String,
    discards: bool,
    after: Option<(Position, Position)>,
    count: u64,
) -> Outcome {
    if after.is_none() {
        group.check_effect_type(stats, &name)?;
    }

    // A busy group always has another page, so the command ends at the position at which it began.
    let head = after.map_or(stats.position, |(_, head)| head);
    let page =
        change_page(&group.system, record, &name, discards, after.map(|(last, _)| last), head)
            .await?;
    let count = count + page.changed.len() as u64;

    // A discard cannot be undone, so the operator needs to know what it has hit.
    let mut answer = Answer::default();
    if discards {
        answer.note = workflows::discards::note(stats, &page.changed);
        for effect in &page.changed {
            answer.output += &format!("discarded effect {}\n", effect.id);
        }
    }

    if let Some(last) = page.continues_after {
        answer.next =
            Some(Request::ChangeEffects { name, discards, after: Some((last, head)), count });
        return Ok(answer);
    }

    let warning = if discards && count > 0 {
        Some(
            "This includes effects that had not failed. An attempt in flight may still succeed."
                .into(),
        )
    } else {
        held(stats)
    };
    answer.note = joined(answer.note, warning);
    answer.output += &total(if discards { "discarded" } else { "queued" }, "effect", count);
    Ok(answer)
}

struct ChangedPage {
    changed: Vec<PendingEffect>,
    /// `None` on the last page.
    continues_after: Option<Position>,
}

/// Changes the effects of one type on the page behind `after`, up to `head`.
async fn change_page(
    system: &ActorSystem,
    record: &Record,
    name: &str,
    discards: bool,
    after: Option<Position>,
    head: Position,
) -> Outcome<ChangedPage> {
    let mut page =
        if discards { system.effects(after).await? } else { system.failing_effects(after).await? };
    let continues_after = page.last().map(|effect| effect.id).filter(|last| *last < head);

    page.retain(|effect| {
        effect.name() == name && effect.status != EffectStatus::Discarded && effect.id <= head
    });
    announce_owners(record, &page);

    // Each change is an operation of its own. Concurrent ones can be committed in one batch.
    let mut changes = JoinSet::new();
    for effect in &page {
        changes.spawn(change_one(system.clone(), effect.id, discards));
    }

    let mut changed_ids = BTreeSet::new();
    for result in changes.join_all().await {
        if let Some(id) = result? {
            changed_ids.insert(id);
        }
    }

    page.retain(|effect| changed_ids.contains(&effect.id));
    Ok(ChangedPage { changed: page, continues_after })
}

/// Returns the id if the effect was changed. It may have ended since it was listed.
async fn change_one(
    system: ActorSystem,
    id: Position,
    discards: bool,
) -> Result<Option<Position>, ActorError> {
    let count = if discards {
        system.discard_effects(Some(id)).await?
    } else {
        system.retry_effects(Some(id)).await?
    };
    Ok((count > 0).then_some(id))
}

fn joined(first: Option<String>, second: Option<String>) -> Option<String> {
    first.into_iter().chain(second).reduce(|first, second| format!("{first} {second}"))
}
