//! The reasons for a replica to stop, or to refuse to start.

use crate::{
    config::{ConfigError, ReplicatedLimits},
    id::{ClusterId, EpochNumber, GroupId, Incarnation, OpNumber, ReplicaId},
};
use alloc::{
    format,
    string::{String, ToString},
    vec::Vec,
};

/// Why a running replica stopped itself.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StopReason {
    /// The group's log contradicts an operation that this replica has committed.
    #[error(
        "the operation committed at {op} differs from the group's log: this replica's storage was changed, or the protocol has a bug; keep its data for examination"
    )]
    Divergence {
        /// An op-number at which the logs differ.
        op: OpNumber,
    },
    /// The group knows this replica under another incarnation (rule P12).
    #[error(
        "{peer} knows {replica} as incarnation {expected}, but this storage is {found}: the storage of {replica} was wiped or replaced; restore it if its latest contents still exist, or let an empty storage join and replace it"
    )]
    StrangeIncarnation {
        /// The replica that reported it.
        peer: ReplicaId,
        /// This replica.
        replica: ReplicaId,
        /// The incarnation in the group's membership.
        expected: Incarnation,
        /// The incarnation of this storage.
        found: Incarnation,
    },
    /// The group has removed this replica (rule R7).
    #[error(
        "the group has removed {replica} in epoch {}: this storage is no longer needed; an empty storage may join the group under any id",
        epoch.0
    )]
    Removed {
        /// This replica.
        replica: ReplicaId,
        /// The epoch in which it is no longer a member.
        epoch: EpochNumber,
    },
    /// The group runs a version of the state machine that this binary does not support (rule R14).
    #[error(
        "the group runs version {version} of the state machine, but this binary only supports up to {known}: start a newer binary on the same storage"
    )]
    OldBuild {
        /// The active version.
        version: u32,
        /// The highest version that this binary supports.
        known: u32,
    },
    /// Another replica is bound to a different initial membership.
    #[error(
        "{peer} and this replica disagree about the initial membership: a member was wiped while the group was being formed, or is configured with different members; nothing was committed, so wipe all members and start again"
    )]
    BootstrapConflict {
        /// The other replica.
        peer: ReplicaId,
    },
    /// This replica's replies or state differ from those of a quorum (rule P14).
    #[error(
        "the state machine is not deterministic: at an operation after {after} up to {until}, the replies or the state of this replica diverged from those of a quorum; look for clocks, randomness, the order of a hash map, or different binaries"
    )]
    NotDeterministic {
        /// The last op-number at which the digests were seen to match.
        after: OpNumber,
        /// The first op-number at which the digests were seen to differ.
        until: OpNumber,
    },
    /// Too many replicas lost their logs at the same time for any of them to recover (rule F11).
    #[error(
        "{} lost their logs at the same time, and recovering a log needs {needed} other replicas out of {replicas}: the group cannot continue by itself. Keep the data directories, and `force` the replica with the most recent log. If the logs were in memory, create a new group from the state of a replica that is still running",
        names(recovering)
    )]
    MemoryLost {
        /// The replicas without a log, including this one.
        recovering: Vec<ReplicaId>,
        /// The number of other replicas that recovery needs.
        needed: usize,
        /// The number of voters in the group.
        replicas: usize,
    },
    /// Another replica is configured with different replicated limits (rule P10).
    #[error(
        "{peer} was configured with {there}, this replica with {here}: make them equal",
        there = unlike(theirs, ours),
        here = unlike(ours, theirs)
    )]
    LimitsDiffer {
        /// The other replica.
        peer: ReplicaId,
        /// The other replica's limits.
        theirs: ReplicatedLimits,
        /// This replica's limits.
        ours: ReplicatedLimits,
    },
    /// The storage continued a history that its group has left, because it was emptied or rolled back (rule
    /// R16).
    #[error("{}", forked(*replica, *epoch))]
    Forked {
        /// This replica.
        replica: ReplicaId,
        /// The epoch that the group has reached without this storage.
        epoch: EpochNumber,
    },
    /// The group logs results, which this host cannot apply (rule L4).
    #[error("{CANNOT_LOG_RESULTS}")]
    CannotLogResults,
}

const CANNOT_LOG_RESULTS: &str = "the group logs the results of its actors, but this state machine executes logged requests: run \
     the `Actors` themselves, not a type that wraps them";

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

/// Lists the limits in which `limits` differs from `others`, with their values in `limits`.
fn unlike(limits: &ReplicatedLimits, others: &ReplicatedLimits) -> String {
    let differing =
        limits.named().into_iter().zip(others.named()).filter(|(one, other)| one != other);
    differing.map(|((name, value), _)| format!("{name} {value}")).collect::<Vec<_>>().join(", ")
}

/// Why a replica did not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The storage belongs to another replica, group or cluster.
    #[error(
        "the storage belongs to {found_replica} of {found_group} in {found_cluster}, but {replica} of {group} in {cluster} was started on it: start each replica on its own storage, or correct the configured id, group and cluster"
    )]
    OtherReplica {
        /// The cluster in the storage.
        found_cluster: ClusterId,
        /// The group in the storage.
        found_group: GroupId,
        /// The replica in the storage.
        found_replica: ReplicaId,
        /// The configured cluster.
        cluster: ClusterId,
        /// The configured group.
        group: GroupId,
        /// The configured replica.
        replica: ReplicaId,
    },
    /// The configured members differ from the stored ones. Only checked until the first reconfiguration.
    #[error(
        "the storage's group has other members than the configuration, or lists them in another order: configure the original members again, and use a membership change to add or remove members"
    )]
    OtherMembers,
    /// The configured replicated limits differ from the stored ones. This is never returned, because the
    /// stored limits take precedence.
    #[error(
        "the group was formed with {original}, but {changed} is configured: these limits cannot change, so configure the original values again",
        original = unlike(stored, configured),
        changed = unlike(configured, stored)
    )]
    OtherLimits {
        /// The stored limits.
        stored: ReplicatedLimits,
        /// The configured limits.
        configured: ReplicatedLimits,
    },
    /// The group has removed this replica (rule R7).
    #[error(
        "the storage belongs to {replica}, which its group has removed in epoch {}: it is no longer needed; an empty storage may join the group under any id",
        epoch.0
    )]
    Removed {
        /// The replica.
        replica: ReplicaId,
        /// The epoch in which it is no longer a member.
        epoch: EpochNumber,
    },
    /// The group runs a version of the state machine that this binary does not support (rule R14).
    #[error(
        "the storage's group runs version {version} of the state machine, but this binary only supports up to {known}: start a newer binary"
    )]
    OldBuild {
        /// The active version.
        version: u32,
        /// The highest version that this binary supports.
        known: u32,
    },
    /// The contents of the storage are inconsistent.
    #[error(
        "the storage is inconsistent at {at}: {what}; keep a copy for examination, then undo any change to the storage, or replace this replica"
    )]
    Broken {
        /// The op-number at which the inconsistency was found.
        at: OpNumber,
        /// A description of the inconsistency.
        what: &'static str,
    },
    /// The storage continued a history that its group has left, because it was emptied or rolled back (rule
    /// R16).
    #[error("{}", forked(*replica, *epoch))]
    Forked {
        /// This replica.
        replica: ReplicaId,
        /// The epoch that the group has reached without this storage.
        epoch: EpochNumber,
    },
    /// The group logs results, which this host cannot apply (rule L4).
    #[error("{CANNOT_LOG_RESULTS}")]
    CannotLogResults,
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
