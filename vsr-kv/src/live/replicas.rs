//! What is known of each replica in this process.

use super::ReplicaInfo;
use crate::{error_message, group::state, server::MemberLine};
use vsr_actor::Status;

/// Each member, whoever asks to be one, and whoever runs here without being either. `statuses` are those of the replicas in this process.
pub(super) fn replicas(members: &[MemberLine], statuses: &[Status]) -> Vec<ReplicaInfo> {
    let status_of = |id: u64| statuses.iter().find(|status| u64::from(status.protocol.replica.0) == id);
    let mut replicas: Vec<_> = members
        .iter()
        .map(|member| match status_of(member.id) {
            Some(status) => here(status, Some(member), members, statuses),
            None => elsewhere(member, statuses.first()),
        })
        .collect();
    for status in statuses {
        if members.iter().all(|member| member.id != u64::from(status.protocol.replica.0)) {
            replicas.push(here(status, None, members, statuses));
        }
    }
    // The order of the members changes with them.
    replicas.sort_by_key(|replica| replica.id);
    replicas
}

/// A replica of this process, which knows itself.
fn here(status: &Status, member: Option<&MemberLine>, members: &[MemberLine], all: &[Status]) -> ReplicaInfo {
    let (protocol, runs) = (&status.protocol, status.health.is_running());
    let furthest = all.iter().map(|status| status.protocol.op.0).max().unwrap_or_default();
    // Who asks to be a member has no place yet.
    let inside = members.iter().filter(|other| other.role != "outside").enumerate();
    let hears = inside.filter(|(place, _)| protocol.peers >> place & 1 == 1);
    let hears = hears.map(|(_, other)| other.id).filter(|other| *other != u64::from(protocol.replica.0));
    ReplicaInfo {
        id: protocol.replica.0.into(),
        role: member.map_or("outside", |member| member.role).to_owned(),
        // One that was left behind may not know it yet, one that gives up its role does.
        is_primary: runs && protocol.is_primary && member.is_some_and(|member| member.is_primary),
        state: state(status),
        unready: status.readiness().err().map(|reason| error_message(&reason)),
        address: member.map(|member| member.address.clone()).unwrap_or_default(),
        view: Some(protocol.view.to_string()),
        op: Some(protocol.op.0),
        commit: Some(protocol.commit.0),
        applied: Some(protocol.applied.0),
        // A replica alone in its process is behind what it has heard to be committed, as far as it knows.
        behind: Some(furthest.max(protocol.commit_target.0) - protocol.op.0),
        hears: runs.then(|| hears.collect()),
    }
}

/// A replica of another process, as `own` hears it. Its messages would not be taken if it were in another view.
fn elsewhere(member: &MemberLine, own: Option<&Status>) -> ReplicaInfo {
    let own = own.filter(|status| member.heard && status.health.is_running()).map(|status| &status.protocol);
    ReplicaInfo {
        id: member.id,
        role: member.role.to_owned(),
        is_primary: member.heard && member.is_primary,
        state: if member.heard { "reachable" } else { "silent" }.to_owned(),
        unready: None,
        address: member.address.clone(),
        view: own.filter(|_| member.role != "outside").map(|own| own.view.to_string()),
        // Only the primary is told how far the others are.
        op: own.zip(member.behind).map(|(own, behind)| own.op.0.saturating_sub(behind)),
        commit: own.filter(|_| member.is_primary).map(|own| own.commit_target.0),
        applied: None,
        behind: member.behind,
        hears: None,
    }
}
