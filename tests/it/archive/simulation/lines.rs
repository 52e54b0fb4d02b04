//! Checks that a group writes one line (A5), which it finds through the marks of its members' disks.

use super::{
    Case,
    verdict::{Rule, Verdict},
};
use crate::world::Subject;
use std::collections::BTreeSet;

impl<S: Subject> Case<S> {
    pub(super) fn check_lines(&self) -> Verdict {
        let changes = self.group.bucket.changes();
        let marks = changes.iter().filter_map(|change| change.name.strip_prefix("lines/"));
        let lines: BTreeSet<_> = marks.map(|mark| &mark[..16]).collect();

        // No replica can find a mark if all three disks were replaced during an outage.
        let lines_max = 1 + self.group.replaced_disks() / 3;
        Rule::OneLine.require(lines.len() <= lines_max, || format!("it has started {lines:?}"))
    }
}
