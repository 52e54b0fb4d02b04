//! `restore` and `force --from`: create a new group from an archive, a backup or a copy.

use super::{ArchiveRestore, OfflineError, Restore, confirm, print, with_history};
use crate::{
    archive::is_archive,
    backup::{input_path, is_stream},
    machine::App,
    progress,
    settings::{Peer, cluster_of, random_cluster_for},
};
use std::{iter, path::Path, slice};
use vsr_actor::{
    FileLog,
    vsr_core::{ClusterId, Record},
};

/// Creates a group of one from an archive or a backup. Returns the next steps for the operator.
pub(crate) async fn restore(
    app: &App,
    Restore { from, data, peer }: Restore,
    of_archive: ArchiveRestore,
) -> Result<String, OfflineError> {
    if from.is_file() && of_archive.is_given() {
        let reason = format!(
            "{} is a backup, which has only one moment and no keys: give an archive in --from, or only --data and --peer",
            from.display()
        );
        return Err(OfflineError::Archive { reason });
    }
    if !is_archive(&from) && !of_archive.is_given() {
        return restore_from(app, &data, &from, &peer, true).await;
    }

    let group = NewGroup::new(&data, &peer)?;
    let prepared = of_archive.prepare(app, &from).await?;
    prepared.print(&group.announcement(&prepared));

    let effects = prepared.advice_on_effects();
    let record =
        prepared.run(app, &group.log, peer.id, &|original| group.cluster(original)).await?;

    let mut steps = group.next_steps(app, &record);
    steps += &app.program.message(
        "\nIf it replaces the original group, give it the same --archive and --archive-key-file. In a rehearsal, give it \
         another path or none, so that its line is never taken for that of production.",
    );
    if app.program.actors.is_some() {
        steps += &app.program.message(&format!("\n{effects}"));
    }
    Ok(steps)
}

pub(super) async fn restore_from(
    app: &App,
    data: &Path,
    from: &Path,
    peer: &Peer,
    yes: bool,
) -> Result<String, OfflineError> {
    let group = NewGroup::new(data, peer)?;
    if is_archive(from) {
        let reason = "--from names an archive: use `restore` for it".into();
        return Err(OfflineError::Archive { reason });
    }
    if !is_stream(from) {
        from.metadata().map_err(|error| OfflineError::NoSource { path: from.into(), error })?;
    }

    print(&group.announcement(&from.display()));
    if !yes {
        confirm()?;
    }

    let _spinner = progress::spinner("restoring");
    let choose = |original| group.cluster(original);
    match app.machine.restore(&group.log, input_path(from), peer.id, &choose).await {
        Ok(record) => Ok(group.next_steps(app, &record)),
        Err(_) if is_unrelated_directory(from) => {
            let reason = format!(
                "{} holds neither an archive nor a replica: check the path in --from, and that its volume is mounted",
                from.display()
            );
            Err(OfflineError::Archive { reason })
        }
        Err(error) => Err(error.into()),
    }
}

fn is_unrelated_directory(path: &Path) -> bool {
    let log = FileLog::new(path);
    path.is_dir() && matches!(log.record(), Ok(None)) && !log.is_interrupted()
}

/// A group of one in a directory that holds no replica yet.
struct NewGroup<'a> {
    log: FileLog,
    peer: &'a Peer,
}

impl<'a> NewGroup<'a> {
    fn new(data: &Path, peer: &'a Peer) -> Result<Self, OfflineError> {
        let log = FileLog::new(data);
        if log.record()?.is_some() {
            return Err(OfflineError::InUse { path: data.into() });
        }
        Ok(Self { log, peer })
    }

    fn announcement(&self, source: &dyn std::fmt::Display) -> String {
        format!(
            "{} becomes a new group of one replica, {}, from {source}. The original group is not affected.\n",
            self.log.directory().display(),
            self.peer.id,
        )
    }

    /// The original group may still be running, and so may another copy of it, so the cluster id is a new one.
    fn cluster(&self, original: ClusterId) -> ClusterId {
        let usual = cluster_of(slice::from_ref(self.peer));
        let mut drawn = iter::repeat_with(|| random_cluster_for(usual));
        drawn.find(|cluster| *cluster != original).expect("the draws do not end")
    }

    fn next_steps(&self, app: &App, record: &Record) -> String {
        let Self { log, peer } = self;
        let cluster = record.cluster;
        let history = with_history(record);
        let end = super::inspect::end_of_data(log);
        let join = app.program.message("--join");

        let data = log.directory().display();
        let flags =
            format!("--id {} --peer {peer} --data '{data}' --cluster-id {}", peer.id.0, cluster.0);
        let start = app.program.serve_line(&flags);

        app.program.after_new_group(format!(
            "The new group is {cluster}{history}.\n\
             - {end}\n\
             - Restore on this machine only. The other replicas start on empty directories, with {join}.\n\
             - Peer certificates name the cluster, so those of the original group do not work: issue new ones with the DNS name {cluster}, or r<ID>.{cluster} for a single replica.\n\
             Start it with `{start}`, and with other ports if the default ones are in use.",
        ))
    }
}
