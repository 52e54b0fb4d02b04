//! J3: whichever quorum starts the next view, the log that it chooses contains every committed operation.
//! This check fails long before a client could observe a loss.

use super::{Violation, agreement::Agreement};
use crate::host::Host;
use vsr_core::{EpochNumber, Member, Membership, OpNumber, ViewNumber};

/// The latest view of a log, and its end: by that a log is chosen.
type Key = (ViewNumber, OpNumber);

#[derive(Debug, Default)]
pub(super) struct Durability {
    checked: OpNumber,
}

impl Durability {
    pub(super) fn check(
        &mut self,
        hosts: &[Host],
        agreement: &Agreement,
        disk_changed: bool,
    ) -> Result<(), Violation> {
        let committed = agreement.committed();
        if !disk_changed && committed == self.checked {
            return Ok(());
        }
        self.checked = committed;
        let Some(newest) = hosts.iter().filter_map(membership).max_by_key(|it| it.epoch) else {
            return Ok(());
        };
        check_epoch(newest, hosts, agreement, committed)?;
        // Who has not heard of the newest epoch may still choose a log: it must hold what its own epoch ended
        // with (rule R2).
        let before =
            hosts.iter().filter_map(membership).find(|it| it.epoch.0 + 1 == newest.epoch.0);
        before.map_or(Ok(()), |before| check_epoch(before, hosts, agreement, newest.since))
    }
}

/// What the record of a replica that may vote says of its group: who is not formed has no vote (P12).
fn membership(host: &Host) -> Option<&Membership> {
    host.disk.record().filter(|record| record.formed).and_then(|record| record.membership.as_ref())
}

/// Whether the voters of an epoch keep what is committed up to `committed`.
fn check_epoch(
    members: &Membership,
    hosts: &[Host],
    agreement: &Agreement,
    committed: OpNumber,
) -> Result<(), Violation> {
    let Some(hash) = agreement.hash_at(committed) else { return Ok(()) };
    let votes = |host: &&Host| {
        // Who was told to go votes in nothing any more (rule R7).
        if host.has_left() {
            return false;
        }
        let own = host
            .disk
            .record()
            .map(|record| Member { id: record.replica, incarnation: record.incarnation });
        // Whoever believes to be a first member votes as one, whatever the others think (P12).
        let is_first = members.epoch == EpochNumber(0)
            && membership(host).is_some_and(|it| it.epoch == EpochNumber(0));
        is_first || own.is_some_and(|own| members.members.contains(&own))
    };
    // Nor has who lost its log (rule F8), or was rolled back and knows (rule F13).
    let voters =
        || hosts.iter().filter(votes).filter(|host| !host.disk.is_lost() && !host.rolled_back);
    // Who has not entered the epoch may do so with the log that it begins with.
    let key = |host: &Host| -> Option<Key> {
        match membership(host).map(|it| it.epoch) {
            Some(epoch) if epoch == members.epoch => Some((host.disk.log_view(), host.disk.op())),
            Some(epoch) if epoch > members.epoch => None,
            _ if members.epoch == EpochNumber(0) => None,
            _ => Some((ViewNumber::first_of(members.epoch), members.since)),
        }
    };
    let has = |host: &Host| {
        let entered = membership(host).is_some_and(|it| it.epoch == members.epoch);
        if !entered {
            return members.since >= committed;
        }
        host.disk.snapshot_op() >= committed || host.disk.hash_at(committed) == Some(hash)
    };
    // So many logs start a view: half of an even group.
    let needed = members.members.len().div_ceil(2);
    for host in voters().filter(|host| !has(host)) {
        let Some(end) = key(host) else { continue };
        // This log lacks it; it is chosen by a quorum of logs that are not better.
        let not_better = voters().filter_map(key).filter(|other| *other <= end).count();
        if not_better >= needed {
            let logs: Vec<_> = voters().map(|host| (host.id(), key(host))).collect();
            let what = format!(
                "{committed} is committed, and a view change may choose the log of {}, which lacks it; (log view, op) of all: {logs:?}",
                host.id()
            );
            return Err(Violation::new("J3 durability", what));
        }
    }
    Ok(())
}
