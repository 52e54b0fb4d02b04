//! Follows the actors of a running server, for the live page and the log.

use super::json;
use crate::{Program, group::Group, live::update::PanelInfo, program::HELD};
use std::time::Duration;
use tokio::time::timeout;
use vsr_actor::actors::{Stats, workflows::WorkflowCounts};

/// A paused or busy replica must not hold up the other figures of the page.
const READ_TIMEOUT: Duration = Duration::from_millis(200);

const PAUSED: &str = "There are more than dead_letters_max dead letters of a type, so no queued \
    message is delivered and no timer fires for the actors of that type that have many. Check `dead-letters list`, \
    then retry or discard them.";

const SAGAS_HELD: &str = "All sagas are held after the restore or the force, also new ones. `recovery` says what to do \
    before `recovery continue` or `workflows release` ends that.";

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
                [paused(&stats), held(&stats), held_sagas(&stats), never_rewritten(&stats)]
                    .into_iter()
                    .flatten()
                    .collect();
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

        let mut panels = vec![actors_panel(stats), messages_panel(stats), effects_panel(stats)];
        if !stats.workflows.is_empty() {
            panels.push(workflows_panel(stats));
        }

        for warning in panels.iter_mut().filter_map(|panel| panel.warning.as_mut()) {
            *warning = program.message(warning);
        }
        panels
    }
}

fn panel(title: &'static str, figures: &[(&str, u64)], warning: Option<String>) -> PanelInfo {
    let figures =
        figures.iter().map(|(label, count)| (label.to_string(), count.to_string())).collect();
    PanelInfo { title, figures, warning }
}

fn actors_panel(stats: &Stats) -> PanelInfo {
    let figures: Vec<_> =
        stats.actors.iter().map(|(name, count)| (name.as_str(), *count)).collect();
    // The panels need no token, and a reason has an actor's key and may quote its data.
    let advice = |_: &str| "`actors list` names the first.".into();
    let pauses = paused_code(stats)
        .map(|_| "Code is paused after hangs or crashes. `actors list` names it.".into());
    panel("Actors", &figures, disk(stats).or(pauses).or(stored_values(stats, advice)))
}

fn messages_panel(stats: &Stats) -> PanelInfo {
    let figures = [
        ("queued", stats.queued_messages),
        ("waiting actors", stats.waiting_actors),
        ("timers", stats.timers),
        ("dead letters", stats.dead_letters),
    ];
    let advice =
        (stats.dead_letters > 0).then(|| "`dead-letters list` shows why messages failed.".into());
    panel("Messages", &figures, paused(stats).or(advice))
}

fn effects_panel(stats: &Stats) -> PanelInfo {
    let totals = [("pending", stats.pending_effects), ("failed", stats.failed_effects)];
    let advice =
        (stats.failed_effects > 0).then(|| "`effects list` shows why effects failed.".into());
    let mut panel = panel("Effects", &totals, held(stats).or(advice));

    for effect_type in &stats.effect_types {
        let label = format!("{} of {}", effect_type.name, effect_type.actor_type);
        panel.figures.push((label, effect_type.pending.to_string()));
    }
    panel
}

fn workflows_panel(stats: &Stats) -> PanelInfo {
    let sum = |count: fn(&WorkflowCounts) -> u64| stats.workflows.values().map(count).sum();
    let figures = [
        ("running", sum(|counts| counts.running)),
        ("stuck", sum(|counts| counts.stuck)),
        ("undo failed", sum(|counts| counts.undo_failed)),
        ("completed", sum(|counts| counts.completed)),
        ("failed or cancelled", sum(|counts| counts.failed + counts.cancelled)),
    ];

    let needs_operator = sum(|counts| counts.stuck + counts.undo_failed) > 0;
    let advice = needs_operator.then(|| "`workflows list` shows which need an operator.".into());
    panel("Workflows", &figures, held_sagas(stats).or(advice))
}

pub(super) fn held_sagas(stats: &Stats) -> Option<String> {
    stats.sagas_held.then(|| SAGAS_HELD.into())
}

pub(super) fn paused(stats: &Stats) -> Option<String> {
    stats.deliveries_paused.then(|| PAUSED.into())
}

/// It may have the keys of actors.
pub(super) fn paused_code(stats: &Stats) -> Option<String> {
    let names: Vec<_> = stats.paused_code.iter().map(ToString::to_string).collect();
    (!names.is_empty()).then(|| format!("paused: {}", json::harmless(&names.join(", "))))
}

fn disk(stats: &Stats) -> Option<String> {
    let own = "This replica's disk is nearly full.";
    let of_group = "New work is refused, because no reachable majority has room. Enlarge the full disks, start any missing replica, or delete actors.";

    match (stats.disk.is_nearly_full(), stats.disk.is_quorum_short) {
        (true, true) => Some(format!("{own} {of_group}")),
        (true, false) => Some(format!("{own} Enlarge it, or delete actors.")),
        (false, true) => Some(of_group.into()),
        (false, false) => never_rewritten(stats),
    }
}

fn never_rewritten(stats: &Stats) -> Option<String> {
    let advice =
        "Deleted and expired records stay in the files until you raise the version of the actors.";
    (stats.stored_bytes > 0 && !stats.has_format_6).then(|| advice.into())
}

/// Describes the progress of a migration, and the values that this replica cannot read.
pub(super) fn stored_values(stats: &Stats, describe_first: fn(&str) -> String) -> Option<String> {
    let migrations = stats.migrations.iter().map(|migration| {
        let name = json::word(&migration.actor_type);
        format!(
            "The migration of {name} has visited {} of {} actors.",
            migration.visited, migration.total
        )
    });
    let unreadable = stats.unreadable_reasons.first().map(|reason| {
        format!("Unreadable values: {}. {}", stats.unreadable_values, describe_first(reason))
    });
    migrations.chain(unreadable).reduce(|first, second| format!("{first} {second}"))
}

/// Says which effects are held and why, if any are.
pub(super) fn held(stats: &Stats) -> Option<String> {
    if stats.effects_held_after_restore {
        return Some(HELD.into());
    }
    held_effects(stats)
        .map(|which| format!("An operator has held {which}, until `effects resume`."))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panel_counts_unreadable_values_but_does_not_quote_them() {
        let mut stats = Stats::default();
        stats.unreadable_values = 3;
        stats.unreadable_reasons = vec!["account grace: invalid IBAN".into()];

        let warning = actors_panel(&stats).warning.expect("it warns");
        assert!(warning.contains("values: 3") && !warning.contains("grace"), "{warning}");
    }
}
