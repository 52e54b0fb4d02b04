//! Checks that a group writes one line (A5), which it finds through the marks of its members' disks.

use super::{
    Case,
    verdict::{Rule, Verdict},
};
use crate::world::{SECOND, Subject};
use std::collections::BTreeMap;

/// The troubles after which a replica has forgotten its line, and may be the primary.
const RESTARTS: [&str; 4] = ["Blackout", "Crash", "KeyRotation", "Restart"];

impl<S: Subject> Case<S> {
    pub(super) fn check_lines(&self) -> Verdict {
        let mut starts = BTreeMap::new();
        for change in self.group.bucket.changes() {
            if let Some(mark) = change.name.strip_prefix("lines/") {
                starts.entry(mark[..16].to_owned()).or_insert(change.at);
            }
        }

        // No replica can find marks that are still on their way, or in no listing yet.
        let mut times: Vec<_> = starts.values().copied().collect();
        times.sort();
        if RESTARTS.iter().any(|trouble| self.situations.contains(*trouble)) {
            times.dedup_by(|later, earlier| *later - *earlier < 15 * SECOND);
        }

        // Nor can it find any if all three disks were replaced during an outage.
        let lines_max = 1 + self.group.replaced_disks() / 3;
        Rule::OneLine.require(times.len() <= lines_max, || format!("it has started {starts:?}"))
    }
}
