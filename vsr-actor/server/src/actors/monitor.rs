//! Follows the actors of a running server, for the live page and the log.

use super::HELD;
use crate::{Program, group::Group, live::PanelInfo, machine::BoxFuture, replica::AnyReplica};
use std::time::Duration;
use tokio::time::timeout;
use vsr_actor::actors::Stats;

/// Reads the numbers of the actors from a replica's own state, which needs no quorum.
pub(crate) type ReadStats = fn(&AnyReplica) -> BoxFuture<'static, Option<Stats>>;

/// A paused or busy replica must not hold up the other figures of the page.
const READ_TIMEOUT: Duration = Duration::from_millis(200);

pub(super) const PAUSED: &str = "No queued message is delivered and no timer fires, because there are more \
    than dead_letters_max dead letters. Check `dead-letters list`, then retry or discard them.";

#[derive(Debug, Default)]
pub(crate) struct Monitor {
    /// `None` before the first sample, and for a server without actors.
    stats: Option<Stats>,
    logged: Vec<&'static str>,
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

    pub(crate) fn panels(&self, program: &Program) -> Vec<PanelInfo> {
        let Some(stats) = &self.stats else { return Vec::new() };
        let panel = |title, figures: &[(&str, u64)], warning: Option<&str>| PanelInfo {
            title,
            figures: figures.iter().map(|(label, count)| (label.to_string(), count.to_string())).collect(),
            warning: warning.map(|warning| program.message(warning)),
        };
        let types: Vec<_> = stats.actors.iter().map(|(name, count)| (name.as_str(), *count)).collect();
        let messages = [
            ("queued", stats.queued_messages),
            ("timers", stats.timers),
            ("dead letters", stats.dead_letters),
        ];
        let effects = [("pending", stats.pending_effects), ("failed", stats.failed_effects)];
        let dead = (stats.dead_letters > 0).then_some("`dead-letters list` shows why messages failed.");
        let failed = (stats.failed_effects > 0).then_some("`effects list` shows why effects failed.");
        vec![
            panel("Actors", &types, None),
            panel("Messages", &messages, paused(stats).or(dead)),
            panel("Effects", &effects, held(stats).or(failed)),
        ]
    }
}

fn paused(stats: &Stats) -> Option<&'static str> {
    stats.deliveries_paused.then_some(PAUSED)
}

fn held(stats: &Stats) -> Option<&'static str> {
    stats.effects_held.then_some(HELD)
}
