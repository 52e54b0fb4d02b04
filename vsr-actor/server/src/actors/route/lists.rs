//! Answers the `list` commands for actors, dead letters and effects, one page at a time.

use super::Group;
use crate::actors::{
    monitor::{PAUSED, held, stored_values},
    protocol::{Answer, List, Outcome, Request, check_type},
    table::{self, Row},
};
use vsr_actor::actors::Stats;

pub(super) async fn page(group: &Group, stats: &Stats, list: List, json: bool) -> Outcome {
    let system = &group.system;
    let (is_first, header, rows, next, warning): (_, _, Vec<Row>, _, _) = match list {
        List::Types => (
            true,
            table::TYPE_HEADER,
            stats.actors.iter().map(table::actor_type).collect(),
            None,
            stored_values(stats),
        ),
        List::Keys { type_name, after } => {
            check_type(stats, &type_name)?;
            let mut keys = system.list_by_name(&type_name, after.as_deref()).await?;
            let rows = keys.iter().map(|key| table::key(key)).collect();
            let next = keys.pop().map(|last| List::Keys { type_name, after: Some(last) });
            (after.is_none(), &[][..], rows, next, None)
        }
        List::DeadLetters { after } => {
            let letters = system.dead_letters(after).await?;
            let rows = letters.iter().map(table::dead_letter).collect();
            let next = letters.last().map(|last| List::DeadLetters { after: Some(last.id) });
            (
                after.is_none(),
                table::DEAD_LETTER_HEADER,
                rows,
                next,
                stats.deliveries_paused.then(|| PAUSED.into()),
            )
        }
        List::Effects { after } => {
            let effects = system.effects(after).await?;
            let rows = effects.iter().map(|effect| table::effect(effect, stats)).collect();
            let next = effects.last().map(|last| List::Effects { after: Some(last.id) });
            (after.is_none(), table::EFFECT_HEADER, rows, next, held(stats))
        }
        List::SomeEffects { after, name, failing } => {
            if let Some(name) = name.as_ref().filter(|_| after.is_none()) {
                group.check_effect_type(stats, name)?;
            }
            let effects =
                if failing { system.failing_effects(after).await? } else { system.effects(after).await? };
            let chosen =
                effects.iter().filter(|effect| name.as_ref().is_none_or(|name| name == effect.name()));
            let rows = chosen.map(|effect| table::effect(effect, stats)).collect();
            let next = effects.last().map(|last| List::SomeEffects { after: Some(last.id), name, failing });
            (after.is_none(), table::EFFECT_HEADER, rows, next, held(stats))
        }
    };
    let output = table::page_text(if is_first { header } else { &[] }, rows, json);
    Ok(Answer { output, note: warning, next: next.map(|list| Request::List { list, json }) })
}
