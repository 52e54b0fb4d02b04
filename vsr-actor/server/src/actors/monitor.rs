//! Follows the actors of a running server, for the live page and the log.

use super::{HELD_ALL, json};
use crate::{Program, group::Group, live::PanelInfo, machine::BoxFuture, replica::AnyReplica};
use std::time::Duration;
use tokio::time::timeout;
use vsr_actor::actors::Stats;

/// Reads the numbers of the actors from a replica's own state, which needs no quorum.
pub(crate) type ReadStats = fn(&AnyReplica) -> BoxFuture<'static, Option<Stats>>;

/// A paused or busy replica must not hold up the other figures of the page.
const READ_TIMEOUT: Duration = Duration::from_millis(200);

pub(super) const PAUSED: &str = "There are more than dead_letters_max dead letters, so no queued message is \
    delivered and no timer fires for the actors that have many. Check `dead-letters list`, then retry or discard them.";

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
            let warnings: Vec<_> = [paused(&stats), held(&stats)].into_iter().flatten().collect();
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
        vec![
            panel("Actors", &types, None),
            panel("Messages", &messages, paused(stats).or(dead)),
            panel("Effects", &effects, held(stats).or(failed)),
        ]
    }
}

fn paused(stats: &Stats) -> Option<String> {
    stats.deliveries_paused.then(|| PAUSED.into())
}

/// Says which effects are held, if any.
pub(super) fn held(stats: &Stats) -> Option<String> {
    let names: Vec<_> = stats.held_effect_types.iter().map(|name| json::word(name)).collect();
    let some = (!names.is_empty())
        .then(|| format!("Effects are held until `effects resume`: {}.", names.join(", ")));
    stats.effects_held.then(|| HELD_ALL.into()).or(some)
}
