//! Exports the versions and the learners that the replicas in this process know as metrics.

use crate::group::Group;
use metrics::{describe_gauge, gauge};

const ACTIVE: &str = "vsr_active_version";
const LEARNERS: &str = "vsr_learners";
const OFFERED: &str = "vsr_offered_version";

/// Updates the gauges of each running replica that is a member of a group.
pub(crate) fn record_gauges(group: &Group) {
    describe_gauge!(ACTIVE, "The active version of the state machine.");
    describe_gauge!(
        OFFERED,
        "The newest version of the state machine that this replica's binary supports."
    );
    describe_gauge!(LEARNERS, "The number of members that do not vote.");

    for replica in group.replicas() {
        let (id, members) = (replica.id(), replica.members());
        let Some((_, offered)) = members.programs.iter().find(|(of, _)| *of == id) else {
            continue;
        };
        if !members.now.members.is_empty() {
            let labels = [("replica", id.0.to_string())];
            gauge!(ACTIVE, &labels).set(members.now.version);
            gauge!(LEARNERS, &labels).set(members.now.learners.len() as f64);
            gauge!(OFFERED, &labels).set(*offered);
        }
    }
}
