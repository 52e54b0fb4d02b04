//! Reloads certificate files periodically.

use std::time::Duration;
use tokio::{task::spawn_blocking, time::sleep};

/// The outcome of one look at the files.
#[derive(Debug, Default)]
pub struct Reloaded {
    pub is_renewed: bool,
    pub is_failing: bool,
    /// Why the files are unusable, unless that was reported the last time.
    pub new_reason: Option<String>,
}

/// Calls `report` at once, and after each call of `reload`, which may block. Returns when the runtime shuts down.
pub async fn keep_reloading(
    interval: Duration,
    reload: impl FnOnce() -> Result<bool, String> + Clone + Send + 'static,
    mut report: impl FnMut(Reloaded),
) {
    let mut reported = None;
    report(Reloaded::default());
    loop {
        sleep(interval).await;
        let Ok(outcome) = spawn_blocking(reload.clone()).await else { return };
        let (is_renewed, reason) = (outcome == Ok(true), outcome.err());
        let new_reason = reason.clone().filter(|_| reason != reported);
        report(Reloaded { is_renewed, is_failing: reason.is_some(), new_reason });
        reported = reason;
    }
}
