//! Checks at a start that the storage belongs to this replica and is consistent (rule F3).
//!
//! A restarted replica begins with the highest stored commit-number, and applies everything above its
//! snapshot again. It becomes a backup if it had installed its view's log, and otherwise continues the view
//! change. A primary moves to the next view.

use crate::{
    config::Config,
    entry::Entry,
    id::{EpochNumber, OpNumber},
    log::{Log, Point},
    membership::{Member, Membership, Record},
    mutation::Mutation,
    snapshot::{Replicated, Snapshot},
    stop::StartError,
};
use alloc::vec::Vec;

/// Checks that the storage belongs to this replica and has the configured members (rule P12). The stored
/// replicated limits override the configured ones (rule P10).
pub(crate) fn check_record(config: &mut Config, record: Record) -> Result<Record, StartError> {
    if (record.cluster, record.group, record.replica)
        != (config.cluster, config.group, config.replica)
    {
        return Err(StartError::OtherReplica {
            found_cluster: record.cluster,
            found_group: record.group,
            found_replica: record.replica,
            cluster: config.cluster,
            group: config.group,
            replica: config.replica,
        });
    }

    if let Some(membership) = &record.membership {
        let epoch = membership.epoch;
        // The record of a forked replica lists it, and that of a removed one does not (see
        // `stop_forked`).
        if record.is_removed()
            && membership.lists(Member { id: record.replica, incarnation: record.incarnation })
        {
            return Err(StartError::Forked { replica: record.replica, epoch });
        }
        if record.is_removed() {
            return Err(StartError::Removed { replica: record.replica, epoch });
        }

        // After a reconfiguration, the configured members may be out of date.
        if epoch == EpochNumber(0)
            && !config.joins
            && !membership.members.iter().map(|member| member.id).eq(config.members.iter().copied())
        {
            return Err(StartError::OtherMembers);
        }

        // A binary that is too old would execute the log differently from the group (rules R14 and
        // L4).
        let version = membership.version;
        let known = config.version;
        if version > known && !config.mutated(Mutation::RunAnyVersion) {
            return Err(StartError::OldBuild { version, known });
        }
        if membership.logs_results() && !config.can_log_results {
            return Err(StartError::CannotLogResults);
        }

        // The stored limits win, because other ones would make this replica's state diverge.
        config.replicated = membership.limits;
    }

    if record.log_view > record.view {
        return Err(StartError::Broken {
            at: record.start_op,
            what: "the log's view is higher than the replica's view",
        });
    }
    Ok(record)
}

/// Decodes a snapshot's protocol part, and checks that it belongs to this group (rule E1).
pub(crate) fn restore_replicated(
    snapshot: &Snapshot,
    membership: Option<&Membership>,
) -> Result<Replicated, StartError> {
    let broken = |what| StartError::Broken { at: snapshot.op(), what };
    let replicated = snapshot.replicated().ok_or(broken("the snapshot cannot be read"))?;

    // The record may have entered later epochs since the snapshot was taken.
    let fits =
        |now: &Membership| replicated.membership.epoch < now.epoch || replicated.membership == *now;
    if !membership.is_some_and(fits) {
        return Err(broken("the snapshot belongs to another membership"));
    }
    Ok(replicated)
}

/// Builds the log from the stored entries. It starts at the snapshot or at the first entry, whichever is
/// lower.
pub(crate) fn restore_log(snapshot: Point, entries: Vec<Entry>) -> Result<Log, StartError> {
    let mut log = match entries.first() {
        Some(first) if first.first() <= snapshot.op => Log::starting_at(Point {
            op: OpNumber(first.first().0.saturating_sub(1)),
            hash: first.parent(),
            timestamp: 0,
        }),
        _ => Log::starting_at(snapshot),
    };

    for entry in entries {
        let end = log.end();
        if !entry.is_intact() || entry.first() != end.op.next() || entry.parent() != end.hash {
            return Err(StartError::Broken {
                at: entry.first(),
                what: "the entry does not follow the one before it",
            });
        }
        log.append(entry);
    }

    // Entries that do not continue the snapshot would be applied to the wrong state.
    match log.hash_at(snapshot.op) {
        Some(hash) if hash == snapshot.hash => Ok(log),
        _ => Err(StartError::Broken {
            at: snapshot.op,
            what: "the log does not connect to the snapshot",
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{config::ReplicatedLimits, id::Hash, session::Sessions};
    use bytes::Bytes;

    #[test]
    fn a_snapshot_of_the_storage_must_be_readable_and_of_the_same_membership() {
        let limits = ReplicatedLimits::default();
        let membership =
            |epoch| Membership { epoch: EpochNumber(epoch), limits, ..Membership::default() };
        let at = Point { op: OpNumber(3), hash: Hash(1), timestamp: 1 };
        let snapshot = |protocol| Snapshot::new(at, protocol, Bytes::new().into());
        let replicated =
            Replicated { membership: membership(1), sessions: Sessions::new(limits), replies: 4 };
        let good = snapshot(replicated.encode());

        for epoch in [1, 2] {
            let restored =
                restore_replicated(&good, Some(&membership(epoch))).expect("it is this group's");
            assert_eq!((restored.sessions, restored.replies), (Sessions::new(limits), 4));
        }

        let broken = |what| Err(StartError::Broken { at: OpNumber(3), what });
        let other = restore_replicated(&good, Some(&membership(0)));
        assert_eq!(other, broken("the snapshot belongs to another membership"));
        let unreadable =
            restore_replicated(&snapshot(Bytes::from_static(b"?")), Some(&membership(1)));
        assert_eq!(unreadable, broken("the snapshot cannot be read"));
    }
}
