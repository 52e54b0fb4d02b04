//! Reads as much of a stopped replica's directory as possible, without changing it (rule R10).

use super::{
    FileLog,
    files::{Files, failed_at},
    format::Identity,
    lock, marker, names,
    opening::stand_on,
    record_file::RecordFile,
    replacement, scan,
    snapshots::{Snapshots, read_alone},
};
use crate::{StorageError, codec::Description};
use std::{
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use vsr_core::{
    Entry, EpochNumber, LogState, Membership, OpNumber, Record, Restored, Snapshot, State,
    ViewNumber,
};

/// The contents of a stopped replica's directory, as returned by [`FileLog::inspect`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Inspection {
    /// The replica's identity, membership and view numbers.
    pub record: Record,
    /// The last operation that can be read, committed or not.
    pub op: OpNumber,
    /// The last operation that the replica knew to be committed.
    pub commit: OpNumber,
    /// The op of the snapshot from which the log continues, or 0 if there is none.
    pub snapshot: OpNumber,
    /// A description of the first damage found. The other fields cover only the data that is still usable.
    pub damage: Option<String>,
    /// What keeps the actors on disk from being read. The other fields describe the log, which does not depend on them.
    pub records_damage: Option<String>,
    /// Why the actors on disk could not be checked. They may be intact.
    pub records_unchecked: Option<String>,
    restored: Restored,
}

impl Inspection {
    /// Returns the memberships that the log proposes and the record does not have yet, oldest first. The
    /// other replicas may have committed them.
    #[must_use]
    pub fn later_memberships(&self) -> Vec<Membership> {
        let epoch = self.record.membership.as_ref().map(|it| it.epoch);
        self.restored
            .entries
            .iter()
            .filter_map(Entry::decides)
            .filter(|it| Some(it.epoch) > epoch)
            .collect()
    }

    /// Returns the time of the last operation in the snapshot. After a force or a restore, the data ends there.
    #[must_use]
    pub fn snapshot_time(&self) -> Option<SystemTime> {
        Some(UNIX_EPOCH + Duration::from_nanos(self.restored.snapshot.as_ref()?.header().timestamp))
    }

    pub(super) fn into_restored(self) -> Restored {
        self.restored
    }
}

/// Reads the records in `directory` that a snapshot's state needs, and describes their damage, if they have any.
///
/// # Errors
/// Describes what has prevented the check.
#[cfg(feature = "disk")]
pub(crate) fn records_damage(directory: &Path, state: &State) -> Result<Option<String>, String> {
    let magic = vsr_disk::Checkpoint::MAGIC;
    if !state.read(0, magic.len()).is_ok_and(|start| *start == magic) {
        return Ok(None);
    }

    let checkpoint = state
        .read(0, usize::MAX)
        .map_err(|error| format!("the checkpoint cannot be read: {error}"))?;
    let Err(error) = vsr_disk::verify_records(directory, &mut &checkpoint[..]) else {
        return Ok(None);
    };

    let what = crate::ErrorChain(&error).to_string();
    if error.may_pass() { Err(what) } else { Ok(Some(what)) }
}

#[cfg(not(feature = "disk"))]
pub(crate) fn records_damage(_directory: &Path, _state: &State) -> Result<Option<String>, String> {
    Ok(None)
}

/// Returns the contents of a storage that has only this snapshot.
pub(super) fn restored_from(owner: Identity, snapshot: Snapshot) -> Restored {
    let op = snapshot.op();
    let membership = snapshot.membership();
    let view = ViewNumber::first_of(membership.as_ref().map_or(EpochNumber(0), |it| it.epoch));
    let record = Record {
        cluster: owner.cluster,
        group: owner.group,
        replica: owner.replica,
        incarnation: owner.incarnation,
        membership,
        formed: true,
        view,
        log_view: view,
        start_op: op,
    };
    Restored {
        record: Some(record),
        snapshot: Some(Arc::new(snapshot)),
        commit: op,
        ..Restored::default()
    }
}

impl FileLog {
    /// Reads the whole directory of a stopped replica. Returns `None` if it holds no replica. Nothing is
    /// written there, so the directory may be read-only. Actors on disk are read through links in the temporary directory.
    ///
    /// # Errors
    /// Returns an error if the replica is running, or if its record or another file cannot be read.
    pub fn inspect(&self) -> Result<Option<Inspection>, StorageError> {
        self.inspect_with(|found| {
            let records = replacement::current_path(&self.directory, names::ACTOR_RECORDS);
            let state = found.restored.snapshot.as_ref().map(|snapshot| snapshot.state());
            match state.map_or(Ok(None), |state| records_damage(&records, state)) {
                Ok(records_damage) => Inspection { records_damage, ..found },
                Err(reason) => Inspection { records_unchecked: Some(reason), ..found },
            }
        })
    }

    /// Reads the log, and passes it to `check` while the directory is locked.
    pub(super) fn inspect_with(
        &self,
        check: impl FnOnce(Inspection) -> Inspection,
    ) -> Result<Option<Inspection>, StorageError> {
        if self.record()?.is_none() {
            return Ok(None);
        }
        let _lock = lock::share(&self.directory)?;
        Ok(self.look()?.map(check))
    }

    /// Reads a single snapshot or backup file.
    pub(super) fn inspect_snapshot(
        path: &Path,
        scratch: &Path,
    ) -> Result<(Restored, Description), StorageError> {
        let (owner, snapshot, description) = read_alone(path, scratch, &mut |_, _| ())?;
        Ok((restored_from(owner, snapshot), description))
    }

    /// Like [`inspect`](Self::inspect), for a caller that holds the lock.
    pub(super) fn look(&self) -> Result<Option<Inspection>, StorageError> {
        let files: Arc<dyn Files> = Arc::new(replacement::current_files(&self.directory));
        let names =
            files.list().map_err(|error| failed_at(&self.directory.display(), "read", error))?;
        if !names.iter().any(|name| name == names::RECORD) {
            return Ok(None);
        }
        let Some(newest) = RecordFile::open(&*files, &names)?.newest else { return Ok(None) };
        let identity = Identity::of(&newest.slot.record);
        let (mut log, mut damage) = scan::prefix(&*files, &names, newest.slot.log_from)?;
        let is_given_up = log.sequence == 0 && newest.slot.log_from > 0;
        if is_given_up {
            // A log that was marked as lost stays on disk until a new one replaces it.
            (log, damage) = scan::prefix(&*files, &names, 0)?;
        }
        let contents = &log.contents;
        let record =
            contents.record.clone().filter(|_| contents.record_sequence > newest.slot.sequence);
        let mut snapshots = Snapshots::new(files.clone(), &names);
        let (mut ground, mut newest_snapshot) = (None, None);
        for name in snapshots.kept().to_vec().into_iter().rev() {
            match snapshots.get(name, &identity)? {
                Ok(snapshot) => {
                    let snapshot = Arc::new(snapshot);
                    ground = stand_on(&*files, &log, Some(snapshot.clone()))?;
                    newest_snapshot.get_or_insert(snapshot);
                }
                Err(what) => damage = damage.or(Some(what)),
            }
            if ground.is_some() {
                break;
            }
        }
        let ground = match ground {
            Some(ground) => Some(ground),
            None => stand_on(&*files, &log, None)?,
        };
        let (has_ground, written) = (ground.is_some(), newest.slot.sequence);
        let (snapshot, entries) = match ground {
            Some(ground) => (ground.snapshot, ground.entries),
            None => (newest_snapshot, Vec::new()),
        };
        let at = snapshot.as_ref().map_or(OpNumber(0), |snapshot: &Arc<Snapshot>| snapshot.op());
        let op = entries.last().map_or(at, |entry| entry.last().max(at));
        let record = record.unwrap_or(newest.slot.record);
        let commit = contents.commit.min(op).max(at);
        let (boot, mount) =
            (marker::boot(), super::mount::identify(&self.directory).ok().flatten());
        let is_trusted =
            marker::is_trusted(&*files, &names, marker::Cache(boot.as_deref(), mount.as_deref()));
        let doubts = [
            (!is_trusted.unwrap_or(false), marker::UNTRUSTED),
            (is_given_up, "an earlier start did not trust the log, and gave it up"),
            (log.sequence < written.max(1), "the end of the log is missing"),
            (!has_ground, "the snapshot from which the log continues is missing"),
        ];
        let doubt = doubts.into_iter().find(|(applies, _)| *applies && record.formed);
        let damage = damage.or(doubt.map(|(_, what)| what.to_owned()));
        // Any part of a log is better than none. A log without operations counts only if the group never had
        // any.
        let is_whole = damage.is_none() && record.start_op.0 == 0;
        let log =
            if op.0 == 0 && record.formed && !is_whole { LogState::Lost } else { LogState::Intact };
        let restored = Restored { record: Some(record.clone()), snapshot, entries, commit, log };
        Ok(Some(Inspection {
            record,
            op,
            commit,
            snapshot: at,
            damage,
            records_damage: None,
            records_unchecked: None,
            restored,
        }))
    }
}
