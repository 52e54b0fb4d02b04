//! Membership changes on the replica's task: proposes them, and publishes the result.

use crate::{
    ReplicaError, Transport,
    error::called,
    observe::Telemetry,
    replica::{members::Members, status::Publisher},
};
use vsr_core::{Change, ChangeError, Effect, Membership, Now, Place, Replica, ReplicaId};

/// Keeps the transport and the replica's watchers informed about the members.
pub(crate) struct MemberTracker {
    ids: Vec<ReplicaId>,
    /// The protocol's `members_version` when they were last informed.
    published: Option<u64>,
    /// The published requests to join. They expire and return without a new version.
    outside: Vec<ReplicaId>,
}

impl MemberTracker {
    pub(crate) fn new(founders: Vec<ReplicaId>) -> Self {
        Self { ids: founders, published: None, outside: Vec::new() }
    }

    pub(crate) fn ids(&self) -> &[ReplicaId] {
        &self.ids
    }

    pub(crate) fn publish_again(&mut self) {
        self.published = None;
    }

    /// Publishes the members if they have changed.
    pub(crate) fn publish(
        &mut self,
        core: &Replica,
        transport: &mut dyn Transport,
        telemetry: &mut Telemetry,
        publisher: &Publisher,
    ) -> Result<(), ReplicaError> {
        let is_same_outside =
            core.outsiders().iter().map(|outsider| &outsider.member.id).eq(&self.outside);
        if self.published.replace(core.members_version()) == self.published && is_same_outside {
            return Ok(());
        }

        let members = Members::of(core);
        self.outside.clone_from(&members.outside);
        let has_changed = members.now.epoch.0 > 0;
        if has_changed {
            self.ids = members.now.everybody().map(|member| member.id).collect();
        }

        // A replica that missed a change may have to fetch the log from members that only the newer
        // membership lists.
        if let Some(newest) = core.newer_membership().or(has_changed.then_some(&members.now)) {
            called("members", || transport.members(newest))?;
        }

        telemetry.members(core, &members);
        publisher.members(members);
        Ok(())
    }
}

/// Proposes a change. Returns the membership that it leads to, unless a view change drops it.
pub(crate) fn propose_change(
    core: &mut Replica,
    transport: &mut dyn Transport,
    now: Now,
    change: &Change,
    effects: &mut Vec<Effect>,
) -> Result<Result<Membership, ChangeError>, ReplicaError> {
    let before = core.membership().cloned().unwrap_or_default();
    let completed = called("address_of", || with_addresses(core, transport, change, &before))?;
    let proposed = core.change(now, &completed, effects);

    if let Err(ChangeError::NotHeard { id }) = proposed {
        // The core is calling this replica, whose address only the change may have.
        let mut hint = change.places();
        hint.places.retain(|(of, _)| *of == id);
        called("members", || transport.members(&hint))?;
    }

    Ok(proposed.and_then(|epoch| {
        let mut next = completed.apply(&before, &core.outsiders())?;
        next.epoch = epoch;
        Ok(next)
    }))
}

/// Adds the address of each replica that is added or promoted without one. Two such voters could never
/// connect to each other.
fn with_addresses(
    core: &Replica,
    transport: &mut dyn Transport,
    change: &Change,
    current: &Membership,
) -> Change {
    let mut change = change.clone();
    let Ok(next) = change.apply(current, &core.outsiders()) else { return change };

    let given = change.places();
    let new_voters = next.members.iter().filter(|member| !current.members.contains(member));
    let new_learners = next.learners.iter().filter(|member| !current.learners.contains(member));
    for new in new_voters.chain(new_learners) {
        // A forced group still has the addresses of its former members, whose ids may be used again.
        let is_member = current.everybody().any(|member| member.id == new.id);
        if !has_address(if is_member { &next } else { &given }, new.id)
            && let Some(replicas) = transport.address_of(new.id)
        {
            let clients = next.place(new.id).map(|place| place.clients.clone()).unwrap_or_default();
            change = change.at(new.id, Place { replicas, clients });
        }
    }
    change
}

fn has_address(membership: &Membership, id: ReplicaId) -> bool {
    membership.place(id).is_some_and(|place| !place.replicas.is_empty())
}
