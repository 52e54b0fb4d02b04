//! Which replicas are short of space. A group stops once its quorum is full, whatever room the primary has.

use std::{collections::BTreeMap, time::Duration};
use vsr_core::{Replica, ReplicaId, Time, ViewNumber};

/// The report that a replica repeats while it is short of space. It travels as a crash report,
/// which earlier releases cannot decode and therefore drop.
pub(super) const REPORT: &[u8] = b"shortage 1";

#[derive(Default)]
pub(super) struct Shortages {
    /// Whether this replica is short of space.
    pub(super) is_own: bool,
    /// When each other replica gets the next report.
    due: BTreeMap<ReplicaId, Time>,
    /// Since when this replica has known of a shortage as the primary of a view.
    leading: Option<(ViewNumber, Time)>,
    /// The other replicas that are short, and until when the last report of each is fresh.
    reported: BTreeMap<ReplicaId, Time>,
}

pub(super) enum Room {
    /// This replica and a reachable quorum have room.
    Enough,
    /// Only a quorum without this replica has room. Names a successor, unless any other voter is
    /// suitable.
    Elsewhere(Option<ReplicaId>),
    /// A new primary has not heard from all voters yet. A quorum has room if those voters are up.
    Likely,
    /// No quorum has room.
    InNoQuorum,
}

impl Shortages {
    pub(super) fn take_due_report(&mut self, to: ReplicaId, now: Time, interval: Duration) -> bool {
        let is_due = self.due.get(&to).is_none_or(|due| now >= *due);
        if is_due {
            self.due.insert(to, now.after(interval));
        }
        is_due
    }

    pub(super) fn note_report(&mut self, from: ReplicaId, until: Time) {
        self.reported.insert(from, until);
    }

    /// Forgets a stale report, because a replica that is still short would have renewed it before
    /// this message. The age of a report alone proves nothing, because an idle group sends little.
    pub(super) fn note_other_message(&mut self, from: ReplicaId, now: Time) {
        if self.reported.get(&from).is_some_and(|until| now >= *until) {
            self.reported.remove(&from);
        }
    }

    /// Returns where the group has room. Only the primary hears from all replicas, so a backup
    /// always gets [`Room::Enough`].
    pub(super) fn room(&mut self, core: &Replica, now: Time, heartbeat_timeout: Duration) -> Room {
        self.reported.retain(|id, until| now < *until || core.is_up(*id));
        let is_any_short = self.is_own || !self.reported.is_empty();
        let Some(group) = core.membership().filter(|_| is_any_short && core.is_primary()) else {
            return Room::Enough;
        };

        let status = core.status();
        self.leading.take_if(|(view, _)| *view != status.view);
        let (_, since) = *self.leading.get_or_insert((status.view, now));

        let has_room = |id: ReplicaId| {
            if id == status.replica { !self.is_own } else { !self.reported.contains_key(&id) }
        };
        let with_room =
            group.members.iter().map(|voter| voter.id).enumerate().filter(|(_, id)| has_room(*id));
        let mut reached = with_room
            .clone()
            .filter(|(place, id)| *id == status.replica || status.peers >> place & 1 == 1);

        let is_quorum = |count: usize| count > group.members.len() / 2;
        if !is_quorum(reached.clone().count()) {
            let is_new = now < since.after(heartbeat_timeout);
            if is_new && is_quorum(with_room.count()) { Room::Likely } else { Room::InNoQuorum }
        } else if self.is_own {
            Room::Elsewhere(reached.next().map(|(_, id)| id).filter(|_| !self.reported.is_empty()))
        } else {
            Room::Enough
        }
    }
}
