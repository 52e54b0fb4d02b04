//! Why a replica stops, or does not start.

use crate::{
    config::{ConfigError, ReplicatedLimits},
    id::{ClusterId, EpochNumber, GroupId, Incarnation, OpNumber, ReplicaId},
};
use alloc::{
    format,
    string::{String, ToString},
    vec::Vec,
};

/// Why a running replica fenced itself off.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StopReason {
    /// A log that was proven to be the group's contradicts what this replica has committed.
    #[error(
        "{op} is committed here, and the group's log has something else there: this replica's storage was changed, or the protocol is broken; keep its data for examination"
    )]
    Divergence {
        /// Where they part.
        op: OpNumber,
    },
    /// The group knows another life of this replica's storage (P12).
    #[error(
        "{peer} belongs to a group in which {replica} has {expected}, but this storage is {found}: the storage of {replica} was wiped or replaced; restore it as it was at its end, if it is somewhere, or let an empty storage join and replace the former one"
    )]
    StrangeIncarnation {
        /// Who said so.
        peer: ReplicaId,
        /// This replica.
        replica: ReplicaId,
        /// What the group knows.
        expected: Incarnation,
        /// What this storage says.
        found: Incarnation,
    },
    /// The group has removed this replica, and does without it (rule R7).
    #[error(
        "the group has removed {replica}, in epoch {}: this storage is not needed any more; an empty one may join the group under any id",
        epoch.0
    )]
    Removed {
        /// This replica.
        replica: ReplicaId,
        /// The epoch in which it is no member.
        epoch: EpochNumber,
    },
    /// The group runs a version of the state machine that this program does not know (rule R14).
    #[error(
        "the group runs version {version} of the state machine, and this program knows {known}: start one that knows it, on the same storage"
    )]
    OldBuild {
        /// The version in force.
        version: u32,
        /// The latest that this program knows.
        known: u32,
    },
    /// Another replica is bound to another membership.
    #[error(
        "{peer} is bound to another membership than this replica: one of the members was wiped while the group was being formed, or is configured with other members; nothing was committed, so wipe all members and start again"
    )]
    BootstrapConflict {
        /// Who.
        peer: ReplicaId,
    },
    /// A quorum's state machines came to something else (P14).
    #[error(
        "the state machine is not deterministic: from an operation after {after} up to {until} a quorum of the other replicas has other replies, or another state, than this one; look for clocks, randomness, the order of a hash map, or different binaries"
    )]
    NotDeterministic {
        /// Up to here they were seen to agree.
        after: OpNumber,
        /// The first op at which they were seen to differ.
        until: OpNumber,
    },
    /// More replicas lost their logs at the same time than the others can make up for (rule F11).
    #[error(
        "{} lost their logs at the same time, and a lost log comes back only with the help of {needed} other replicas, of {replicas} in all: the group cannot go on; save the state of a replica that still runs, then wipe all of them and begin a new group from it",
        names(recovering)
    )]
    MemoryLost {
        /// Who is without a log, this replica among them.
        recovering: Vec<ReplicaId>,
        /// How many other replicas recovery needs.
        needed: usize,
        /// How many replicas the group has.
        replicas: usize,
    },
    /// Another replica is configured with other replicated limits (P10).
    #[error(
        "{peer} was configured with {}, this replica with {}: make them equal",
        unlike(theirs, ours),
        unlike(ours, theirs)
    )]
    LimitsDiffer {
        /// Who.
        peer: ReplicaId,
        /// What it has.
        theirs: ReplicatedLimits,
        /// What is configured here.
        ours: ReplicatedLimits,
    },
    /// The storage continued a history that its group has left, because it was emptied or rolled back (rule R16).
    #[error("{}", forked(*replica, *epoch))]
    Forked {
        /// This replica.
        replica: ReplicaId,
        /// The epoch that the group has reached without this storage.
        epoch: EpochNumber,
    },
}

fn forked(replica: ReplicaId, epoch: EpochNumber) -> String {
    format!(
        "the storage of {replica} was emptied or rolled back: its group has reached epoch {} without it, and does not have the writes that {replica} \
         acknowledged since then; move this storage aside, and let an empty one join the group and replace {replica}",
        epoch.0
    )
}

fn names(replicas: &[ReplicaId]) -> String {
    replicas.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// The limits in which the first differ from the second, by their names.
fn unlike(limits: &ReplicatedLimits, others: &ReplicatedLimits) -> String {
    let differing = limits.named().into_iter().zip(others.named()).filter(|(one, other)| one != other);
    differing.map(|((name, value), _)| format!("{name} {value}")).collect::<Vec<_>>().join(", ")
}

/// Why a replica did not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The configuration breaks a rule.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The storage belongs to somebody else.
    #[error(
        "the storage belongs to {found_replica} of {found_group} in {found_cluster}, but {replica} of {group} in {cluster} was started on it: give each replica the storage that is its own, or the id and cluster of this one"
    )]
    OtherReplica {
        /// What the storage says.
        found_cluster: ClusterId,
        /// What the storage says.
        found_group: GroupId,
        /// What the storage says.
        found_replica: ReplicaId,
        /// As configured.
        cluster: ClusterId,
        /// As configured.
        group: GroupId,
        /// As configured.
        replica: ReplicaId,
    },
    /// The storage's group has other members.
    #[error(
        "the storage's group has other members, or the same in another order, than the configuration: members are fixed for the life of a group, only their addresses may change"
    )]
    OtherMembers,
    /// The storage's group has other replicated limits. Not returned: the limits of the storage hold.
    #[error(
        "the group was formed with {}, but {} is configured: these limits cannot change, so configure the first ones again",
        unlike(stored, configured),
        unlike(configured, stored)
    )]
    OtherLimits {
        /// What the storage says.
        stored: ReplicatedLimits,
        /// What is configured.
        configured: ReplicatedLimits,
    },
    /// The group has removed this replica (rule R7).
    #[error(
        "the storage belongs to {replica}, which its group has removed in epoch {}: it is not needed any more; an empty one may join the group under any id",
        epoch.0
    )]
    Removed {
        /// The replica.
        replica: ReplicaId,
        /// The epoch in which it is no member.
        epoch: EpochNumber,
    },
    /// The group runs a version of the state machine that this program does not know (rule R14).
    #[error(
        "the storage's group runs version {version} of the state machine, and this program knows {known}: start one that knows it"
    )]
    OldBuild {
        /// The version in force.
        version: u32,
        /// The latest that this program knows.
        known: u32,
    },
    /// What the storage holds does not fit together.
    #[error(
        "the storage does not fit together at {at}: {what}; keep a copy for examination, and restore what was there before"
    )]
    Broken {
        /// Where.
        at: OpNumber,
        /// How.
        what: &'static str,
    },
    /// The storage continued a history that its group has left, because it was emptied or rolled back (rule R16).
    #[error("{}", forked(*replica, *epoch))]
    Forked {
        /// This replica.
        replica: ReplicaId,
        /// The epoch that the group has reached without this storage.
        epoch: EpochNumber,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_that_differ_are_named_and_no_others() {
        let ours = ReplicatedLimits::default();
        let theirs = ReplicatedLimits { window: 7, lease_ms: 80, ..ours };
        let told = StopReason::LimitsDiffer { peer: ReplicaId(1), theirs, ours }.to_string();
        let wanted = "R1 was configured with window 7, lease_ms 80, this replica with window 1024, lease_ms 0: make them equal";
        assert_eq!(told, wanted);
    }
}
