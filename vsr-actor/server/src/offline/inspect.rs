//! `inspect`: describes the directory of a stopped replica.

use super::OfflineError;
use crate::progress;
use std::{fmt::Write as _, path::Path};
use vsr_actor::{
    FileLog, Inspection,
    vsr_core::{Member, Membership},
};

/// Describes the directory of a stopped replica. Changes nothing.
///
/// # Errors
/// Fails if the replica is running, or if the directory is unreadable or holds no replica.
pub fn inspect(directory: &Path) -> Result<String, OfflineError> {
    let log = FileLog::new(directory);
    let found = read(&log)?;
    let Inspection { record, op, commit, snapshot, damage, records_damage, .. } = &found;
    let mut text = format!("{} of {}\n", record.replica, record.cluster);
    let mut line = |name: &str, value: String| {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{name:<18}{value}");
    };
    line("log of view", record.log_view.to_string());
    line("last operation", format!("{} ({} was known to be committed)", op.0, commit.0));
    line(
        "snapshot",
        if snapshot.0 == 0 { "none".into() } else { format!("of operation {}", snapshot.0) },
    );
    let now = record.membership.clone().unwrap_or_default();
    if let Some(history) = now.history() {
        let origin = if history.has_predecessor() { "forced" } else { "restored or seeded" };
        line("history", format!("{history} ({origin})"));
    }
    line("epoch", now.epoch.0.to_string());
    line("members", list(&now, &now.members));
    if !now.learners.is_empty() {
        line("learners", list(&now, &now.learners));
    }
    for later in found.later_memberships() {
        line(
            "proposed members",
            format!("{} (epoch {}, only in the log)", list(&later, &later.members), later.epoch.0),
        );
    }
    if log.is_interrupted() {
        line("interrupted", "a force or restore is unfinished: the next start completes it".into());
    }
    if record.is_removed() {
        line("removed", "this replica was removed from the group".into());
    }
    if let Some(what) = damage {
        line("damaged", format!("{what}: the figures above cover what is still readable"));
    }
    if let Some(what) = records_damage {
        line(
            "damaged actors",
            format!(
                "{what}. Prefer another survivor for `force`, or start this replica beside the others"
            ),
        );
    }
    if let Some(reason) = &found.records_unchecked {
        line("unchecked actors", format!("{reason}. They may be intact"));
    }
    Ok(text)
}

/// Reads a directory that must hold a replica.
pub(super) fn read(log: &FileLog) -> Result<Inspection, OfflineError> {
    let _spinner = progress::spinner("reading the directory");
    let path = log.directory().into();
    match log.inspect()? {
        Some(found) => Ok(found),
        None if log.is_interrupted() => Err(OfflineError::UnfinishedRestore { path }),
        None => Err(OfflineError::NoReplica { path }),
    }
}

fn list(membership: &Membership, members: &[Member]) -> String {
    let one =
        |member: &Member| match membership.place(member.id).filter(|it| !it.replicas.is_empty()) {
            Some(place) => format!("{} at {}", member.id, place.replicas),
            None => member.id.to_string(),
        };
    members.iter().map(one).collect::<Vec<_>>().join(", ")
}

/// Says from when on the operator of a new group must reconcile.
pub(super) fn end_of_data(log: &FileLog) -> String {
    let time = read(log).ok().and_then(|found| found.snapshot_time());
    let time = time.map_or("an unknown time".into(), |time| {
        humantime::format_rfc3339_seconds(time).to_string()
    });
    format!(
        "The data ends at {time}. Reconcile all that happened since with the systems around it."
    )
}
