//! Measures, millisecond by millisecond, how long the group withholds a service that it could give.

use super::{Millis, group::Group, plan::Plan};
use vsr_core::{StatusName, ViewNumber};

pub(super) struct Availability {
    /// Since when a healthy quorum with the whole log has had no primary.
    leaderless_since: Option<Millis>,
    /// The latest view that has had a primary, and when it has started.
    started: (ViewNumber, Millis),
    /// For each replica that follows a primary: the view, and since when.
    following: Vec<Option<(ViewNumber, Millis)>>,
    /// See [`Outcome`](super::Outcome).
    pub(super) leaderless_ms: u64,
    pub(super) overtaken_read_ms: u64,
}

impl Availability {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            leaderless_since: None,
            started: (ViewNumber(0), 0),
            following: vec![None; plan.replicas],
            leaderless_ms: 0,
            overtaken_read_ms: 0,
        }
    }

    /// `start` is the time at which the load began.
    pub(super) fn observe(&mut self, plan: &Plan, group: &Group<'_>, start: Millis) {
        let primary = group.primary().filter(|(_, primary)| group.faults.is_connected(*primary));
        for (replica, following) in self.following.iter_mut().enumerate() {
            let view = primary.map(|(view, _)| view).filter(|view| follows(group, replica, *view));
            let earlier = following.filter(|(followed, _)| Some(*followed) == view);
            *following = earlier.or(view.map(|view| (view, group.now)));
        }

        let is_led = is_quorum(plan, self.following.iter().flatten().count());
        self.observe_view_change(plan, group, is_led);
        if is_led {
            (0..plan.replicas).for_each(|replica| self.observe_reads(plan, group, start, replica));
        }
    }

    /// A view ends the wait from its start on, but only if a quorum then follows it.
    fn observe_view_change(&mut self, plan: &Plan, group: &Group<'_>, is_led: bool) {
        let primary = group.primary().filter(|(_, primary)| group.faults.is_connected(*primary));
        if let Some((view, _)) = primary.filter(|(view, _)| *view > self.started.0) {
            self.started = (view, group.now);
        }

        if let Some(since) = self.leaderless_since {
            let until = if primary.is_some() { self.started.1 } else { group.now };
            self.leaderless_ms = self.leaderless_ms.max(until.saturating_sub(since));
        }

        let waits = !is_led && has_whole_quorum(plan, group);
        self.leaderless_since = waits.then(|| self.leaderless_since.unwrap_or(group.now));
    }

    /// A write at a replica is answered when that replica applies it. So a read there should not wait longer than a
    /// write that was made after it.
    fn observe_reads(&mut self, plan: &Plan, group: &Group<'_>, start: Millis, replica: usize) {
        let Some((_, following_since)) = self.following[replica] else { return };
        let Some(read_at) = group.readers[replica].oldest() else { return };
        let Some(last_write) = group.documents_at(replica).checked_sub(1) else { return };

        let written_at = start + plan.made_at(last_write);
        let overtaken_ms = written_at.saturating_sub(read_at.max(following_since));
        self.overtaken_read_ms = self.overtaken_read_ms.max(overtaken_ms);
    }
}

fn is_quorum(plan: &Plan, replicas: usize) -> bool {
    replicas > plan.replicas / 2
}

fn follows(group: &Group<'_>, replica: usize, view: ViewNumber) -> bool {
    let status = group.world.hosts[replica].status();
    group.faults.is_connected(replica)
        && status.is_some_and(|status| status.status == StatusName::Normal && status.view == view)
}

fn has_whole_quorum(plan: &Plan, group: &Group<'_>) -> bool {
    let committed = group.world.checkers.committed();
    let whole = group.world.hosts.iter().filter(|host| {
        group.faults.is_healthy(host.index)
            && host.status().is_some_and(|status| status.op >= committed)
    });
    is_quorum(plan, whole.count())
}
