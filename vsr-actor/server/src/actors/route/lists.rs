//! Answers the `list` commands for actors, dead letters and effects, one page at a time.

use super::Group;
use crate::actors::{
    json,
    monitor::{held, paused, paused_code, stored_values},
    protocol::{Answer, List, Outcome, Request, check_type},
    table::{self, Row},
};
use crate::archive;
use vsr_actor::actors::{ActorSystem, Position, Stats};

struct Page {
    /// Only the first page of a table has a header.
    header: Option<&'static [&'static str]>,
    rows: Vec<Row>,
    warning: Option<String>,
    next: Option<List>,
}

pub(super) async fn page(group: &Group, stats: &Stats, list: List, json: bool) -> Outcome {
    let system = &group.system;
    let is_of_effects = matches!(list, List::Effects { .. } | List::SomeEffects { .. });
    let page = match list {
        List::Types => types(stats),
        List::Keys { type_name, after } => keys(system, stats, type_name, after).await?,
        List::DeadLetters { after } => dead_letters(system, stats, after).await?,
        List::Effects { after } => effects(system, stats, after).await?,
        List::SomeEffects { after, name, failing } => {
            some_effects(group, stats, after, name, failing).await?
        }
    };

    let delay =
        group.archive_delay.filter(|_| is_of_effects).and_then(archive::status::effects_note);
    Ok(Answer {
        output: table::page_text(page.header.unwrap_or_default(), page.rows, json),
        note: page
            .warning
            .into_iter()
            .chain(delay)
            .reduce(|first, second| format!("{first} {second}")),
        next: page.next.map(|list| Request::List { list, json }),
    })
}

fn types(stats: &Stats) -> Page {
    let pauses = paused_code(stats).map(|names| {
        format!("After hangs or crashes, this is {names}. Deploy a fix, or run `actors resume`.")
    });
    let unreadable =
        stored_values(stats, |reason| format!("The first: {}.", json::harmless(reason)));
    Page {
        header: Some(table::TYPE_HEADER),
        rows: stats.actors.iter().map(|(name, count)| table::actor_type(name, *count)).collect(),
        warning: pauses
            .into_iter()
            .chain(unreadable)
            .reduce(|first, second| format!("{first} {second}")),
        next: None,
    }
}

async fn keys(
    system: &ActorSystem,
    stats: &Stats,
    type_name: String,
    after: Option<String>,
) -> Outcome<Page> {
    check_type(stats, &type_name)?;
    let mut keys = system.list_by_name(&type_name, after.as_deref()).await?;

    let rows = keys.iter().map(|key| table::key(key)).collect();
    let next = keys.pop().map(|last| List::Keys { type_name, after: Some(last) });
    Ok(Page { header: None, rows, warning: None, next })
}

async fn dead_letters(system: &ActorSystem, stats: &Stats, after: Option<u64>) -> Outcome<Page> {
    let letters = system.dead_letters(after).await?;
    Ok(Page {
        header: after.is_none().then_some(table::DEAD_LETTER_HEADER),
        rows: letters.iter().map(|letter| table::dead_letter(letter, stats)).collect(),
        warning: paused(stats),
        next: letters.last().map(|last| List::DeadLetters { after: Some(last.id) }),
    })
}

async fn effects(system: &ActorSystem, stats: &Stats, after: Option<Position>) -> Outcome<Page> {
    let effects = system.effects(after).await?;
    Ok(Page {
        header: after.is_none().then_some(table::EFFECT_HEADER),
        rows: effects.iter().map(|effect| table::effect(effect, stats)).collect(),
        warning: held(stats),
        next: effects.last().map(|last| List::Effects { after: Some(last.id) }),
    })
}

async fn some_effects(
    group: &Group,
    stats: &Stats,
    after: Option<Position>,
    name: Option<String>,
    failing: bool,
) -> Outcome<Page> {
    // A type may be known only by its pending effects, which can end between two pages.
    if let Some(name) = &name
        && after.is_none()
    {
        group.check_effect_type(stats, name)?;
    }

    let system = &group.system;
    let effects =
        if failing { system.failing_effects(after).await? } else { system.effects(after).await? };
    let chosen =
        effects.iter().filter(|effect| name.as_ref().is_none_or(|name| name == effect.name()));

    Ok(Page {
        header: after.is_none().then_some(table::EFFECT_HEADER),
        rows: chosen.map(|effect| table::effect(effect, stats)).collect(),
        warning: held(stats),
        next: effects.last().map(|last| List::SomeEffects { after: Some(last.id), name, failing }),
    })
}
