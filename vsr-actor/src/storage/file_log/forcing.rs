//! Creates a single-replica group from the directory of a surviving replica, or from a backup (rule R10).

use super::{
    FileLog, Inspection,
    files::{Directory, failed_at},
    lock,
    names::TYPES,
    opening,
    replacement::{self, Replacement},
};
use crate::{
    ReplicaError, StateMachine, StorageError,
    replica::{
        force_new_group::{Source, found},
        types::Description,
    },
};
use std::{fs, path::Path, sync::Arc};
use vsr_core::{ClusterId, Record, ReplicaId};

impl FileLog {
    /// Turns the replica in this directory into a group of one, after a majority of its group is permanently
    /// lost. The replica must be stopped, and `machine` is the initial state, as for a start. Returns the
    /// record of the new group. Then start the replica as usual.
    ///
    /// Operations that only other replicas had are lost, and so are all sessions: clients get an unknown
    /// outcome for their last requests. The new group records the old one as its predecessor, so old members
    /// that return stop as removed. **Never call this while a majority may be alive**;
    /// [`probe`](crate::probe()) helps to check. Force only one replica: two forced replicas form separate
    /// groups that both serve, and an operator must stop one. The old files are moved to a new subdirectory
    /// `before-e…`; files that do not belong to the log stay in place.
    ///
    /// The change is atomic. If an earlier call was [interrupted](Self::is_interrupted) after its commit
    /// point, this call completes it.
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
    /// Returns an error if the replica is running, the directory has no readable data, or the state machine
    /// fails. The directory is then unchanged.
    pub async fn force<M: StateMachine>(&self, machine: M) -> Result<Record, ReplicaError> {
        let lock = lock::take(&self.directory)?;
        if replacement::is_pending(&self.directory) {
            replacement::finish(&self.directory)?;
            if let Some(record) = self.record()? {
                return Ok(record);
            }
        }
        let source = self.source(self.look()?)?;
        let (cluster, replica) = (source.remains.record().cluster, source.remains.record().replica);
        let replacement = Replacement::begin(&self.directory, lock)?;
        match found(source, machine, cluster, replica, replacement.log()).await {
            Ok(record) => Ok(replacement.commit().map(|()| record)?),
            Err(error) => {
                replacement.abandon();
                Err(error)
            }
        }
    }

    /// Restores a backup into this directory, which must be empty, as a new group of one. `from` is a backup,
    /// a snapshot file of another replica, or a copy of a replica's directory. It is only read, and a backup
    /// or snapshot may also come from a pipe.
    ///
    /// The new group belongs to `cluster`, which must differ from the cluster of `from`, because the original
    /// group may still be running. That group is not affected.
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
    /// Returns an error if `from` cannot be read, the directory is in use, the cluster is the same, or the
    /// state cannot be written. After a failed write or an interruption, no replica starts in the directory
    /// until the call is repeated.
    pub async fn force_from<M: StateMachine>(
        &self,
        from: impl AsRef<Path>,
        replica: ReplicaId,
        cluster: ClusterId,
        machine: M,
    ) -> Result<Record, ReplicaError> {
        self.force_from_with(from, replica, |_| cluster, machine).await
    }

    /// Like [`force_from`](Self::force_from), but `cluster` computes the new cluster id from that of the
    /// copy. The copy is read only once.
    ///
    /// ```
    /// # use vsr_actor::{FileLog, ReplicaError, ReplicaId, vsr_core::ClusterId};
    /// # use vsr_actor::doc_example::Counter;
    /// async fn restore_from_stdin() -> Result<ClusterId, ReplicaError> {
    ///     let next = |original: ClusterId| ClusterId(original.0.wrapping_add(1));
    ///     let record = FileLog::new("data").force_from_with("/dev/stdin", ReplicaId(0), next, Counter::default()).await?;
    ///     Ok(record.cluster)
    /// }
    /// ```
    ///
    /// # Errors
    /// The same as for [`force_from`](Self::force_from).
    pub async fn force_from_with<M: StateMachine>(
        &self,
        from: impl AsRef<Path>,
        replica: ReplicaId,
        cluster: impl FnOnce(ClusterId) -> ClusterId,
        machine: M,
    ) -> Result<Record, ReplicaError> {
        let from = from.as_ref();
        let is_directory =
            fs::metadata(from).map_err(|error| failed_at(&from.display(), "read", error))?.is_dir();
        let read = |scratch: &Path| {
            let source = if is_directory {
                let copy = Self::new(from);
                copy.source(copy.inspect()?)?
            } else {
                let (copy, description) = Self::inspect_snapshot(from, scratch)?;
                Source::new(copy.into_restored(), description)?
            };
            let cluster = cluster(source.remains.record().cluster);
            if source.remains.record().cluster == cluster {
                let what = format!(
                    "cannot restore {} into its own {cluster}, because the original group may still be \
                     running: choose another cluster id",
                    from.display()
                );
                return Err(StorageError::new(what).for_a_person().into());
            }
            Ok((source, cluster))
        };
        self.create_group(read, replica, machine).await
    }

    /// Returns whether a [`force`](Self::force), [`force_from`](Self::force_from) or [`seed`](Self::seed) has
    /// left work undone.
    ///
    /// If there is a [`record`](Self::record), the new group is complete, and the next start or `force` moves
    /// its files into place. Otherwise no replica starts in the directory until the call is repeated.
    ///
    /// ```
    /// assert!(!vsr_actor::FileLog::new("no/such/directory").is_interrupted());
    /// ```
    #[must_use]
    pub fn is_interrupted(&self) -> bool {
        replacement::is_pending(&self.directory) || replacement::is_unfinished(&self.directory)
    }

    /// Creates a group in a directory that holds no replica. `read` gets a directory for temporary files.
    pub(super) async fn create_group<M: StateMachine>(
        &self,
        read: impl FnOnce(&Path) -> Result<(Source, ClusterId), ReplicaError>,
        replica: ReplicaId,
        machine: M,
    ) -> Result<Record, ReplicaError> {
        let was_interrupted = self.is_interrupted();
        // The mark comes first, because reading a large backup takes long enough to be interrupted.
        let replacement = self.begin_in_empty_directory()?;
        let log = replacement.log();
        let (source, cluster) = match read(log.directory()) {
            Ok(source) => source,
            Err(error) => {
                if !was_interrupted {
                    replacement.abandon();
                }
                return Err(error);
            }
        };
        let record = found(source, machine, cluster, replica, log).await?;
        replacement.commit()?;
        Ok(record)
    }

    fn begin_in_empty_directory(&self) -> Result<Replacement, StorageError> {
        let (directory, shown) = (Arc::new(Directory(self.directory.clone())), self.directory.display());
        directory.create_durably().map_err(|error| failed_at(&shown, "create the directory", error))?;
        let lock = lock::take(&self.directory)?;
        let in_use = || {
            let what = format!("{shown} is already in use: give the new group an empty directory");
            StorageError::new(what).for_a_person()
        };
        if self.record()?.is_some() {
            return Err(in_use());
        }
        // The mark precedes the opening, which writes files and takes long enough to be interrupted.
        let was_interrupted = self.is_interrupted();
        let replacement = Replacement::begin(&self.directory, lock)?;
        // Opening refuses a log whose record is missing, so only leftovers of a first start are removed
        // below.
        let opened = opening::open(directory.clone(), self.options());
        if let Err(error) = opened.and_then(|it| it.restored.record.map_or(Ok(()), |_| Err(in_use()))) {
            if !was_interrupted {
                replacement.abandon();
            }
            return Err(error);
        }
        directory.remove_all().map_err(|error| failed_at(&shown, "remove files from", error))?;
        Ok(replacement)
    }

    /// Returns what this directory holds, with the description of its types.
    fn source(&self, found: Option<Inspection>) -> Result<Source, ReplicaError> {
        let description = Description::read(&replacement::current_path(&self.directory, TYPES))?;
        Ok(Source::new(found.map(Inspection::into_restored).unwrap_or_default(), description)?)
    }
}
