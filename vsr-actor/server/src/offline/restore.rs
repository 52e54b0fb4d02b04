//! `restore` and `force --from`: create a new group from a backup or a copy.

use super::{OfflineError, Restore, confirm, print, with_history};
use crate::{
    backup::{input_path, is_stream},
    machine::App,
    progress,
    settings::{Peer, cluster_of},
};
use std::{
    hash::{BuildHasher as _, RandomState},
    path::Path,
    slice,
};
use vsr_actor::{FileLog, vsr_core::ClusterId};

/// Creates a group of one from a backup. Returns the next steps for the operator.
pub(crate) async fn restore(app: &App, flags: Restore) -> Result<String, OfflineError> {
    restore_from(app, &flags.data, &flags.from, &flags.peer, true).await
}

pub(super) async fn restore_from(
    app: &App,
    data: &Path,
    from: &Path,
    peer: &Peer,
    yes: bool,
) -> Result<String, OfflineError> {
    let log = FileLog::new(data);
    if log.record()?.is_some() {
        return Err(OfflineError::InUse { path: data.into() });
    }
    if !is_stream(from) {
        from.metadata().map_err(|error| OfflineError::NoSource { path: from.into(), error })?;
    }
    let (id, shown) = (peer.id, data.display());
    print(&format!(
        "{shown} becomes a new group of one replica, {id}, from {}. The original group is not affected.\n",
        from.display()
    ));
    if !yes {
        confirm()?;
    }
    let usual = cluster_of(slice::from_ref(peer));
    // The original group may still be running, so the new one needs a different cluster id.
    let choose = |original| {
        if original == usual { ClusterId(RandomState::new().hash_one(from) >> 1) } else { usual }
    };
    let _spinner = progress::spinner("restoring");
    let record = app.machine.restore(&log, input_path(from), id, &choose).await?;
    let (cluster, history) = (record.cluster, with_history(&record));
    let flag =
        if cluster == usual { String::new() } else { format!(" --cluster-id {}", cluster.0) };
    let start =
        app.program.serve_line(&format!("--id {} --peer {peer} --data '{shown}'{flag}", id.0));
    let end = super::inspect::end_of_data(&log);
    let join = app.program.message("--join");
    Ok(app.program.after_new_group(format!(
        "The new group is {cluster}{history}.\n\
         - {end}\n\
         - Restore on this machine only. The other replicas start on empty directories, with {join}.\n\
         - Peer certificates name the cluster, so those of the original group do not work: issue new ones with the DNS name {cluster}, or r<ID>.{cluster} for a single replica.\n\
         Start it with `{start}`, and with other ports if the default ones are in use.",
    )))
}
