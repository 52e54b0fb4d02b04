//! Tells an operator which workflows `effects discard` fails.

use crate::actors::table;
use std::collections::{BTreeMap, BTreeSet};
use vsr_actor::actors::{PendingEffect, Stats};

const NAMES_MAX: usize = 20;

/// Names the workflows whose steps are among these effects, and says what they do next.
pub(in crate::actors) fn note(stats: &Stats, discarded: &[PendingEffect]) -> Option<String> {
    let mut by_consequence = BTreeMap::<_, BTreeSet<_>>::new();
    for effect in
        discarded.iter().filter(|effect| stats.workflows.contains_key(effect.actor.type_name()))
    {
        let next = match effect.workflow_step() {
            Some(step) if step.is_of_saga => "treat the step as unknown, and may ask an operator",
            Some(step) if step.is_undo => "end as undo-failed and wait for an operator",
            Some(_) => "fail and run their undo actions",
            None => continue,
        };
        by_consequence.entry(next).or_default().insert(&effect.actor);
    }

    let mut consequences = String::new();
    for (next, workflows) in by_consequence.into_iter().rev() {
        let names: Vec<_> = workflows.iter().copied().take(NAMES_MAX).map(table::name).collect();
        consequences += &format!(
            " Unless their code handles that, these workflows {next} ({} in all): {}.",
            workflows.len(),
            names.join(", ")
        );
    }
    (!consequences.is_empty())
        .then(|| format!("This gives up a step that may have reached its receiver.{consequences}"))
}
