//! Compares the directory with the settings before the replica starts, so that an error can name the setting
//! to change.

use super::{DirectoryError, ServeError, restoring};
use crate::{
    Program,
    settings::{Options, Peer, cluster_of, is_cluster_for, paths},
};
use std::slice;
use tracing::warn;
use vsr_actor::{
    FileLog, ReplicaError,
    vsr_core::{ClusterId, EpochNumber, Membership, Record, StartError},
};

/// Returns the record of the directory, if the replica may start on it with these members.
pub(super) fn check(
    program: &Program,
    options: &mut Options,
) -> Result<Option<Record>, ServeError> {
    let path = options.data.clone();
    let log = FileLog::new(&path);
    paths::check_data(&path, &log)?;

    let record = log.record().map_err(ReplicaError::from)?;
    if record.is_none() && log.is_interrupted() && !restoring::is_founder(options) {
        return Err(DirectoryError::UnfinishedRestore { path }.into());
    }

    let has_way_in = !options.join.is_empty() || options.auto_replace || options.restore.is_some();
    match record.as_ref().and_then(|record| Some((record, record.membership.as_ref()?))) {
        None if options.no_new_group && !has_way_in => {
            return Err(DirectoryError::NoGroup { path, id: options.id.0 }.into());
        }
        Some((record, membership)) if record.replica == options.id => {
            if membership.history().is_some()
                && is_cluster_for(record.cluster, options.config.cluster)
            {
                options.config.cluster = record.cluster;
            }
            // The founder of a restore is the only member for a while.
            if !restoring::is_unfinished(&path) {
                check_members(program, options, record, membership)?
            }
        }
        // The replica itself refuses the directory of another one.
        _ => {}
    }
    Ok(record)
}

fn check_members(
    program: &Program,
    options: &Options,
    record: &Record,
    membership: &Membership,
) -> Result<(), ServeError> {
    let ids = options.peers.iter().map(|peer| peer.id);
    if membership.epoch == EpochNumber(0)
        && options.join.is_empty()
        && !ids.eq(membership.everybody().map(|it| it.id))
    {
        // Other members also give another default cluster id, but --cluster-id would not help.
        return Err(ReplicaError::from(StartError::OtherMembers).into());
    }
    let names_others =
        options.peers.len() > 1 || options.join.iter().any(|address| *address != options.listen);
    let own = options.peers.iter().find(|peer| peer.id == options.id);
    if let Some(own) =
        own.filter(|_| names_others && !record.is_removed() && is_freshly_restored(membership))
    {
        let error = DirectoryError::Restored {
            path: options.data.clone(),
            flags: flags_alone(own, record.cluster),
        };
        // A group that an earlier release restored may be in service with these flags, and an upgrade must
        // not stop it.
        let has_started_so = membership.history().is_none()
            && (!options.join.is_empty() || options.config.cluster == record.cluster);
        if !has_started_so {
            return Err(error.into());
        }
        warn!("{}", program.error_message(&error));
    }
    Ok(())
}

/// Returns whether the members have not changed since a restore. A force and every change store addresses; a
/// restore stores none.
fn is_freshly_restored(membership: &Membership) -> bool {
    membership.epoch > EpochNumber(0)
        && membership.everybody().count() == 1
        && membership.places.is_empty()
}

fn flags_alone(own: &Peer, cluster: ClusterId) -> String {
    if is_cluster_for(cluster, cluster_of(slice::from_ref(own))) {
        format!("--peer {own}")
    } else {
        format!("--peer {own} --cluster-id {}", cluster.0)
    }
}

/// Refuses a directory that was prepared for another cluster. With `--join`, call it once the cluster is
/// known.
pub(super) fn check_cluster(
    options: &Options,
    record: Option<&Record>,
) -> Result<(), DirectoryError> {
    let wanted = options.config.cluster;
    match record {
        Some(Record { membership: None, cluster: found, .. }) if *found != wanted => {
            Err(DirectoryError::PreparedForOtherCluster {
                path: options.data.clone(),
                found: *found,
                wanted,
            })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;
    use vsr_actor::vsr_core::{GroupId, Incarnation, Member, OpNumber, ReplicaId, ViewNumber};

    #[test]
    fn a_group_that_an_earlier_release_restored_keeps_its_flags() {
        let (replica, incarnation, view) = (ReplicaId(0), Incarnation(1), ViewNumber(0));
        let members = vec![Member { id: replica, incarnation }];
        let membership =
            Membership { epoch: EpochNumber(1 << 16), members, ..Membership::default() };
        let record = Record {
            cluster: ClusterId(7),
            group: GroupId(0),
            replica,
            incarnation,
            membership: Some(membership.clone()),
            formed: true,
            view,
            log_view: view,
            start_op: OpNumber(0),
        };
        let start = |cluster_id| {
            let peer = ["0=a:1", "1=b:1"].map(|peer| peer.parse().expect("a peer")).into();
            let flags = Settings {
                id: Some(0),
                peer,
                data: Some("d".into()),
                cluster_id,
                ..Settings::default()
            };
            check_members(
                &Program::new("bank"),
                &flags.options(Default::default()).expect("complete"),
                &record,
                &membership,
            )
            .map_err(|it| it.to_string())
        };
        assert_eq!(start(Some(7)), Ok(()));
        assert!(
            start(None).is_err_and(|error| error.contains("only `--peer 0=a:1 --cluster-id 7`"))
        );
    }
}
