//! Changes of members on the replica's task: proposes them, and keeps the transport informed.

use crate::{
    ReplicaError, StateMachine, members::Members, panics::called, replica::task::ReplicaTask,
    status::Publisher,
};
use vsr_core::{Change, ChangeError, Membership, Now, Place, ReplicaId};

impl<M: StateMachine> ReplicaTask<M> {
    /// Proposes a change. Returns the membership that it leads to, unless a view change drops it.
    pub(super) fn propose_change(
        &mut self,
        now: Now,
        change: &Change,
    ) -> Result<Result<Membership, ChangeError>, ReplicaError> {
        let before = self.core.membership().cloned().unwrap_or_default();
        let completed = called("address_of", || self.with_addresses(change, &before))?;
        let proposed = self.core.change(now, &completed, &mut self.effects);
        if let Err(ChangeError::NotHeard { id }) = proposed {
            // The core is calling this replica, whose address only the change may have.
            let mut hint = change.places();
            hint.places.retain(|(of, _)| *of == id);
            called("members", || self.transport.members(&hint))?;
        }
        Ok(proposed.and_then(|epoch| {
            let mut next = completed.apply(&before, &self.core.outsiders())?;
            next.epoch = epoch;
            Ok(next)
        }))
    }

    /// Adds the address of each replica that is added or promoted without one. Two such voters could never connect to each other.
    fn with_addresses(&self, change: &Change, now: &Membership) -> Change {
        let mut change = change.clone();
        let Ok(next) = change.apply(now, &self.core.outsiders()) else { return change };
        let given = change.places();
        let new_voters = next.members.iter().filter(|it| !now.members.contains(it));
        for new in new_voters.chain(next.learners.iter().filter(|it| !now.learners.contains(it))) {
            // A forced group still has the addresses of its former members, whose ids may be used again.
            let is_member = now.everybody().any(|it| it.id == new.id);
            if !has_address(if is_member { &next } else { &given }, new.id)
                && let Some(replicas) = self.transport.address_of(new.id)
            {
                let clients = next.place(new.id).map(|it| it.clients.clone()).unwrap_or_default();
                change = change.at(new.id, Place { replicas, clients });
            }
        }
        change
    }

    /// Tells the transport and the replica's owner who the members are.
    #[cold]
    #[inline(never)]
    pub(super) fn show_members(&mut self, publisher: &Publisher) -> Result<(), ReplicaError> {
        self.members_seen = Some(self.core.members_version());
        let members = Members::of(&self.core);
        let has_changed = members.now.epoch.0 > 0;
        if has_changed {
            self.members = members.now.everybody().map(|it| it.id).collect();
        }
        // A replica that missed a change may have to fetch the log from members that only the newer membership lists.
        if let Some(newest) = self.core.newer_membership().or(has_changed.then_some(&members.now)) {
            called("members", || self.transport.members(newest))?;
        }
        self.telemetry.members(&self.core, &members);
        publisher.members(members);
        Ok(())
    }
}

fn has_address(membership: &Membership, id: ReplicaId) -> bool {
    membership.place(id).is_some_and(|place| !place.replicas.is_empty())
}
