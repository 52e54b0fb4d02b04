//! A group keeps the replicated limits that it was formed with, whatever a replica is configured with.

use crate::{Config, Persisted};
use std::sync::OnceLock;
use vsr_core::ReplicatedLimits;

/// Puts the group's limits into `config` and `shared`, and logs those that were configured differently.
pub(super) fn keep_limits(
    config: &mut Config,
    formed_with: ReplicatedLimits,
    shared: &OnceLock<ReplicatedLimits>,
    persisted: &Persisted,
) {
    let configured = std::mem::replace(&mut config.replicated, formed_with);
    let differences = differences(&formed_with, &configured);
    if !differences.is_empty() {
        persisted
            .note(format!("the group keeps the limits that it was formed with: {differences}"));
    }
    let _ = shared.set(formed_with);
}

/// Describes the configured limits that differ from the group's.
fn differences(formed_with: &ReplicatedLimits, configured: &ReplicatedLimits) -> String {
    let pairs = |limits: &ReplicatedLimits| {
        [
            ("sessions_max", limits.sessions_max),
            ("window", limits.window),
            ("session_reply_bytes_max", limits.session_reply_bytes_max),
            ("digest_interval_ops", limits.digest_interval_ops),
            ("lease_ms", limits.lease_ms),
        ]
    };
    let all = pairs(formed_with).into_iter().zip(pairs(configured));
    let differing = all.filter(|(formed, configured)| formed != configured);
    let text = differing
        .map(|((name, formed), (_, configured))| format!("{name} is {formed}, not {configured}"));
    text.collect::<Vec<_>>().join(", ")
}
