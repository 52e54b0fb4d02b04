//! A new group of one in the place of what a replica has left (rule R10).
//!
//! It is made in a directory below, and takes the place of the old files when it is whole. They are moved aside, for nobody else may have them. A
//! crash at any step costs nothing: the next start of anybody goes on.

use super::{
    FileLog,
    files::{Directory, Files, failed_at},
    lock, record_file,
    segment::tolerant,
    subdirectories::{ARRIVING, ASIDE, UNFINISHED, WHOLE, is_below},
};
use crate::{ReplicaError, StateMachine, StorageError, replica::remains::found};
use std::{
    fs, io,
    path::{Path, PathBuf},
};
use vsr_core::{ClusterId, EpochNumber, Record, Remains, ReplicaId};

impl FileLog {
    /// Makes the replica of this directory a group of its own, when the majority of its group is lost for ever. The replica must be stopped, and
    /// `machine` is as for its start. Returns the record of the new group; start the replica as before.
    ///
    /// What is lost is all that only others had, and all sessions: clients are told that they do not know what came of their last requests. The
    /// other members, if they come back, are told that they were removed. **Never do this while a majority may be alive**, and not at two
    /// replicas of one group: both would serve. The old files are moved to `before-e…` in the directory.
    ///
    /// ```
    /// use vsr_actor::{FileLog, ReplicaBuilder, ReplicaId, prelude::*};
    ///
    /// # use vsr_actor::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let directory = std::env::temp_dir().join(format!("vsr-doc-force-{}", std::process::id()));
    /// # let id = ReplicaId(0);
    /// # let replica = ReplicaBuilder::new(id, [id], Counter::default()).data_dir(&directory).start().await?;
    /// # assert_eq!(replica.client().request(5).await?, 5);
    /// # replica.shutdown().await?;
    /// let record = FileLog::new(&directory).force(Counter::default()).await?;
    /// let replica = ReplicaBuilder::new(record.replica, [record.replica], Counter::default()).data_dir(&directory).start().await?;
    /// assert_eq!(replica.client().request(7).await?, 12);
    /// # replica.shutdown().await?;
    /// # Ok(std::fs::remove_dir_all(&directory)?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// The replica runs, nothing can be read, or the state machine fails. Then the directory is as it was.
    pub async fn force<M: StateMachine>(&self, machine: M) -> Result<Record, ReplicaError> {
        let _lock = lock::take(&self.directory)?;
        finish(&self.directory)?;
        let found_here = self.look()?;
        let restored = found_here.map(super::Inspection::into_restored).unwrap_or_default();
        let remains = Remains::new(restored)?;
        let (cluster, replica) = (remains.record().cluster, remains.record().replica);
        let record = found(remains, machine, cluster, replica, self.unfinished()?).await?;
        let directory = |name| self.directory.join(name);
        fs::rename(directory(UNFINISHED), directory(WHOLE))
            // Before the old files are moved it must be sure that the new ones are found.
            .and_then(|()| Directory(self.directory.clone()).sync_names())
            .map_err(|error| failed_at(&directory(UNFINISHED).display(), "rename", error))?;
        finish(&self.directory)?;
        Ok(record)
    }

    /// Makes a group of one in this directory, which must be empty, of a copy: `from` is a snapshot out of another replica's directory, or a copy
    /// of that directory. The new group belongs to `cluster`, which must not be the one that the copy is of: that may be alive, and is not
    /// touched.
    ///
    /// ```
    /// # use vsr_actor::{FileLog, ReplicaError, ReplicaId, vsr_core::ClusterId};
    /// # use vsr_actor::doc_example::Counter;
    /// async fn look_at_yesterday() -> Result<(), ReplicaError> {
    ///     FileLog::new("staging").force_from("backup/replica-0", ReplicaId(0), ClusterId(7), Counter::default()).await?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// As [`force`](Self::force); and the directory is in use, or the cluster is the same.
    pub async fn force_from<M: StateMachine>(
        &self,
        from: impl AsRef<Path>,
        replica: ReplicaId,
        cluster: ClusterId,
        machine: M,
    ) -> Result<Record, ReplicaError> {
        let from = from.as_ref();
        let found_there =
            if from.is_dir() { Self::new(from).inspect()? } else { Some(Self::inspect_snapshot(from)?) };
        let restored = found_there.map(super::Inspection::into_restored).unwrap_or_default();
        let remains = Remains::new(restored)?;
        if remains.record().cluster == cluster {
            let what = format!(
                "{} is of {cluster}: a copy must be of another cluster, for its original may be alive",
                from.display()
            );
            return Err(StorageError::new(what).for_a_person().into());
        }
        found(remains, machine, cluster, replica, Self::new(&self.directory)).await
    }

    /// An empty log below the directory.
    fn unfinished(&self) -> Result<Self, StorageError> {
        let directory = self.directory.join(UNFINISHED);
        tolerant(fs::remove_dir_all(&directory))
            .map_err(|error| failed_at(&directory.display(), "remove", error))?;
        Ok(Self::new(directory))
    }
}

/// The directory in which the record is, if a crash came in between: a new group that is whole counts.
pub(super) fn place_of_record(directory: &Path) -> PathBuf {
    let below = [WHOLE, ARRIVING].map(|below| directory.join(below));
    let found = below.into_iter().find(|below| below.join(record_file::NAME).exists());
    found.unwrap_or_else(|| directory.into())
}

/// Removes what is below, for good.
pub(super) fn remove_below(directory: &Path) -> Result<(), StorageError> {
    let remove = || -> io::Result<()> {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_name().to_str().is_some_and(is_below) {
                fs::remove_dir_all(entry.path())?;
            }
        }
        Ok(())
    };
    tolerant(remove())
        .map(drop)
        .map_err(|error| failed_at(&directory.display(), "remove directories from", error))
}

/// Lets a new group that is whole take the place of the old files. To be called with the lock.
pub(super) fn finish(directory: &Path) -> Result<(), StorageError> {
    let below = |name: &str| directory.join(name);
    let failed = |error: io::Error| {
        failed_at(&directory.display(), "put a new group in the place of the old files in", error)
    };
    if below(WHOLE).exists() {
        let record = FileLog::new(below(WHOLE)).record()?;
        let epoch = record.and_then(|it| it.membership).map_or(EpochNumber(0), |it| it.epoch);
        let aside = below(&format!("{ASIDE}{epoch}"));
        fs::create_dir_all(&aside).map_err(failed)?;
        move_files(directory, &aside).map_err(failed)?;
        fs::rename(below(WHOLE), below(ARRIVING)).map_err(failed)?;
        Directory(directory.into()).sync_names().map_err(failed)?;
    }
    if below(ARRIVING).exists() {
        move_files(&below(ARRIVING), directory).map_err(failed)?;
        fs::remove_dir_all(below(ARRIVING)).map_err(failed)?;
        Directory(directory.into()).sync_names().map_err(failed)?;
    }
    Ok(())
}

/// Moves all but the lock, and what is below.
fn move_files(from: &Path, to: &Path) -> io::Result<()> {
    let (from, to) = (Directory(PathBuf::from(from)), Directory(PathBuf::from(to)));
    for name in from.list()?.into_iter().filter(|name| name != lock::NAME) {
        fs::rename(from.0.join(&name), to.0.join(&name))?;
    }
    to.sync_names()?;
    from.sync_names()
}
