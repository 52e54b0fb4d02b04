//! Combines the member list and the status of local replicas into one row for each replica.

use super::update::ReplicaInfo;
use crate::{
    members::{MemberLine, state},
    program::error_message,
};
use vsr_actor::Status;

/// Returns a row for each member, each replica that asks to join, and each other local replica. `statuses`
/// are those of the replicas in this process.
pub(super) fn replicas(members: &[MemberLine], statuses: &[Status]) -> Vec<ReplicaInfo> {
    let status_of =
        |id: u64| statuses.iter().find(|status| u64::from(status.protocol.replica.0) == id);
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
    // The order of `members` changes with reconfigurations.
    replicas.sort_by_key(|replica| replica.id);
    replicas
}

/// Describes a replica of this process from its status.
fn here(
    status: &Status,
    member: Option<&MemberLine>,
    members: &[MemberLine],
    all: &[Status],
) -> ReplicaInfo {
    let (protocol, runs) = (&status.protocol, status.health.is_running());
    let furthest = all.iter().map(|status| status.protocol.op.0).max().unwrap_or_default();
    // A replica that asks to join has no position in the peer bitmap yet.
    let inside = members.iter().filter(|other| other.role != "outside").enumerate();
    let hears = inside.filter(|(place, _)| protocol.peers >> place & 1 == 1);
    let hears =
        hears.map(|(_, other)| other.id).filter(|other| *other != u64::from(protocol.replica.0));
    ReplicaInfo {
        id: protocol.replica.0.into(),
        role: member.map_or("outside", |member| member.role).to_owned(),
        // A deposed primary may still consider itself the primary, so the member list must agree.
        is_primary: runs && protocol.is_primary && member.is_some_and(|member| member.is_primary),
        state: state(status),
        unready: status.readiness().err().map(|reason| error_message(&reason)),
        address: member.map(|member| member.address.clone()).unwrap_or_default(),
        view: Some(protocol.view.to_string()),
        op: Some(protocol.op.0),
        commit: Some(protocol.commit.0),
        applied: Some(protocol.applied.0),
        // Without other local replicas, the lag is measured against the highest known commit number.
        behind: Some(furthest.max(protocol.commit_target.0) - protocol.op.0),
        hears: runs.then(|| hears.collect()),
    }
}

/// Describes a replica of another process, as `own` sees it. A reachable replica is in the same view, or its
/// messages would be rejected.
fn elsewhere(member: &MemberLine, own: Option<&Status>) -> ReplicaInfo {
    let own = own
        .filter(|status| member.heard && status.health.is_running())
        .map(|status| &status.protocol);
    ReplicaInfo {
        id: member.id,
        role: member.role.to_owned(),
        is_primary: member.heard && member.is_primary,
        state: if member.heard { "reachable" } else { "silent" }.to_owned(),
        unready: None,
        address: member.address.clone(),
        view: own.filter(|_| member.role != "outside").map(|own| own.view.to_string()),
        // Only the primary knows how far the others lag.
        op: own.zip(member.behind).map(|(own, behind)| own.op.0.saturating_sub(behind)),
        commit: own.filter(|_| member.is_primary).map(|own| own.commit_target.0),
        applied: None,
        behind: member.behind,
        hears: None,
    }
}
