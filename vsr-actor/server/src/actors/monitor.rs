//! Follows the actors of a running server, for the live page and the log.

use super::json;
use crate::{Program, group::Group, live::update::PanelInfo, program::HELD};
use std::time::Duration;
use tokio::time::timeout;
use vsr_actor::actors::{Stats, workflows::WorkflowCounts};

/// A paused or busy replica must not hold up the other figures of the page.
const READ_TIMEOUT: Duration = Duration::from_millis(200);

pub(super) const PAUSED: &str = "There are more than dead_letters_max dead letters of a type, so no queued \
    message is delivered and no timer fires for the actors of that type that have many. Check `dead-letters list`, \
    then retry or discard them.";

#[derive(Debug, Default)]
pub(crate) struct Monitor {
    /// `None` before the first sample, and for a server without actors.
    stats: Option<Stats>,
    logged: Vec<String>,
}

impl Monitor {
    /// Takes a sample, and logs each new condition that needs an operator. Keeps the last sample on failure.
    pub(crate) async fn sample(&mut self, program: &Program, group: Option<Group>) {
        let Some(read) = program.actors else { return };
        let Some(roster) = group.and_then(|group| group.roster()) else { return };
        // A replica that is catching up passes through conditions that have long ended.
        let is_current = roster.replica.status().is_ready();
        let Ok(Some(stats)) = timeout(READ_TIMEOUT, read(&roster.replica)).await else { return };
        if is_current {
            let warnings: Vec<_> =
                [paused(&stats), held(&stats), never_rewritten(&stats)].into_iter().flatten().collect();
            for warning in warnings.iter().filter(|warning| !self.logged.contains(warning)) {
                tracing::warn!("{}", program.message(warning));
            }
            self.logged = warnings;
        }
        self.stats = Some(stats);
    }

    pub(crate) fn types(&self) -> Vec<String> {
        self.stats.iter().flat_map(|stats| stats.actors.keys().cloned()).collect()
    }

    pub(crate) fn panels(&self, program: &Program) -> Vec<PanelInfo> {
        let Some(stats) = &self.stats else { return Vec::new() };
        let panel = |title, figures: &[(&str, u64)], warning: Option<String>| PanelInfo {
            title,
            figures: figures.iter().map(|(label, count)| (label.to_string(), count.to_string())).collect(),
            warning: warning.map(|warning| program.message(&warning)),
        };
        let types: Vec<_> = stats.actors.iter().map(|(name, count)| (name.as_str(), *count)).collect();
        let messages = [
            ("queued", stats.queued_messages),
            ("waiting actors", stats.waiting_actors),
            ("timers", stats.timers),
            ("dead letters", stats.dead_letters),
        ];
        let names: Vec<_> =
            stats.effect_types.iter().map(|it| format!("{} of {}", it.name, it.actor_type)).collect();
        let mut effects = vec![("pending", stats.pending_effects), ("failed", stats.failed_effects)];
        effects.extend(names.iter().zip(&stats.effect_types).map(|(name, it)| (name.as_str(), it.pending)));
        let dead = (stats.dead_letters > 0).then(|| "`dead-letters list` shows why messages failed.".into());
        let failed = (stats.failed_effects > 0).then(|| "`effects list` shows why effects failed.".into());
        let sum = |count: fn(&WorkflowCounts) -> u64| stats.workflows.values().map(count).sum();
        let workflows = [
            ("running", sum(|it| it.running)),
            ("stuck", sum(|it| it.stuck)),
            ("undo failed", sum(|it| it.undo_failed)),
            ("completed", sum(|it| it.completed)),
            ("failed or cancelled", sum(|it| it.failed + it.cancelled)),
        ];
        let stuck = (sum(|it| it.stuck + it.undo_failed) > 0)
            .then(|| "`workflows list` shows which need an operator.".into());
        let mut panels = vec![
            panel("Actors", &types, disk(stats).or(stored_values(stats))),
            panel("Messages", &messages, paused(stats).or(dead)),
            panel("Effects", &effects, held(stats).or(failed)),
        ];
        panels.extend((!stats.workflows.is_empty()).then(|| panel("Workflows", &workflows, stuck)));
        panels
    }
}

fn paused(stats: &Stats) -> Option<String> {
    stats.deliveries_paused.then(|| PAUSED.into())
}

fn disk(stats: &Stats) -> Option<String> {
    let advice = "This replica's disk is nearly full, so it refuses new work. Enlarge it, or delete actors.";
    stats.disk.is_nearly_full().then(|| advice.into()).or(never_rewritten(stats))
}

fn never_rewritten(stats: &Stats) -> Option<String> {
    let advice = "Deleted and expired records stay in the files until you raise the version of the actors.";
    (stats.stored_bytes > 0 && !stats.has_format_6).then(|| advice.into())
}

/// Describes the progress of a migration, and the values that this replica cannot read.
pub(super) fn stored_values(stats: &Stats) -> Option<String> {
    let migrations = stats.migrations.iter().map(|migration| {
        let name = json::word(&migration.actor_type);
        format!("The migration of {name} has visited {} of {} actors.", migration.visited, migration.total)
    });
    let unreadable = stats.unreadable_reasons.first().map(|reason| {
        format!("Unreadable values: {}. The first: {}.", stats.unreadable_values, json::harmless(reason))
    });
    migrations.chain(unreadable).reduce(|first, second| format!("{first} {second}"))
}

/// Says which effects are held and why, if any are.
pub(super) fn held(stats: &Stats) -> Option<String> {
    if stats.effects_held_after_restore {
        return Some(HELD.into());
    }
    held_effects(stats).map(|which| format!("An operator has held {which}, until `effects resume`."))
}

pub(super) fn held_effects(stats: &Stats) -> Option<String> {
    let names: Vec<_> = stats.held_effect_types.iter().map(|name| json::word(name)).collect();
    match (stats.effects_held, names.join(", ")) {
        (false, _) if names.is_empty() => None,
        (false, names) => Some(format!("the effects of type {names}")),
        (true, _) if names.is_empty() => Some("all effects".into()),
        (true, names) => Some(format!("all effects, and separately those of type {names}")),
    }
}
