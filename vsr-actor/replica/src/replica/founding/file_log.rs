//! The methods of `FileLog` that create a group of one: from a surviving replica, a backup or a given state.

use super::{Founder, Source, in_background};
use crate::{Config, FileLog, ReplicaError, StateMachine, StorageError, storage::failed_at};
use std::{
    fs,
    future::ready,
    ops::ControlFlow,
    path::{Path, PathBuf},
};
use vsr_core::{ClusterId, Record, ReplicaId};

impl FileLog {
    /// Turns the replica in this directory into a group of one, after a majority of its group is permanently
    /// lost. The replica must be stopped, and `machine` is the initial state, as for a start. Returns the
    /// record of the new group. Then start the replica as usual.
    ///
    /// Operations that only other replicas had are lost, and so are all sessions: clients get an unknown
    /// outcome for their last requests. The new group records the old one as its predecessor, so old members
    /// that return stop as removed. **Never call this while a majority may be alive.**
    /// Force only one replica: two forced replicas form separate groups that both serve, and an
    /// operator must stop one. The old files are moved to a new subdirectory `before-e…`; files
    /// that do not belong to the log stay in place.
    ///
    /// Over TCP, first call [`probe`](crate::probe()) for every known
    /// address, as a server's `force` command does. The result's `cluster` and `is_empty` tell a
    /// member that is still running from one that was restarted on an empty disk.
    ///
    /// The change is atomic. If an earlier call was [interrupted](Self::is_interrupted) after its commit
    /// point, this call completes it.
    ///
    /// ```
    /// use vsr_replica::{FileLog, ReplicaBuilder, ReplicaId, prelude::*};
    ///
    /// # use vsr_replica::doc_example::Counter;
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
        let (source, replacement) = match self
            .begin_in_place(|restored, types| Ok(Source::new(restored, types, self.directory())?))?
        {
            ControlFlow::Continue(begun) => begun,
            ControlFlow::Break(record) => return Ok(record),
        };

        let cluster = source.cluster();
        let founder = Founder::with_usual_memory(machine, source.remains.record().replica);
        match founder.found(source, cluster, replacement.log()).await {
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
    /// A pipe is first copied to a temporary file in this directory, so leave room for it.
    ///
    /// The new group belongs to `cluster`, which must differ from the cluster of `from`, because the original
    /// group may still be running. That group is not affected.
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
        fs::metadata(from).map_err(|error| failed_at(&from.display(), "read", error))?;

        let read = |scratch: &Path| {
            let (restored, description) = Self::read_copy(from, scratch)?;
            let source = Source::new(restored, description, from)?;
            let cluster = cluster(source.cluster());
            if source.cluster() == cluster {
                let what = format!(
                    "cannot restore {} into its own {cluster}, because the original group may still be \
                     running: choose another cluster id",
                    from.display()
                );
                return Err(StorageError::new(what).for_a_person().into());
            }
            Ok((source, cluster))
        };

        let founder = Founder::with_usual_memory(machine, replica);
        self.create_group(|scratch| ready(read(&scratch)), founder).await
    }

    /// For `vsr-server`: like [`force_from`](Self::force_from), but `cluster` may be that of the copy. The caller has
    /// made sure that no member of the original group runs at the new group's addresses.
    #[doc(hidden)]
    pub async fn restore_as<M: StateMachine>(
        &self,
        from: &Path,
        replica: ReplicaId,
        cluster: ClusterId,
        machine: M,
    ) -> Result<Record, ReplicaError> {
        // A server answers its probes meanwhile, so the file is read on another thread.
        let from = from.to_owned();
        let read = |scratch: PathBuf| {
            in_background(move || {
                let (restored, description) = Self::read_copy(&from, &scratch)?;
                Ok((
                    Source { is_copy: true, ..Source::new(restored, description, &from)? },
                    cluster,
                ))
            })
        };
        self.create_group(read, Founder::with_usual_memory(machine, replica)).await
    }

    /// Creates a new group whose initial state is that of `machine`, so that a large data set need not pass
    /// through the log. The directory must be empty. `replica` is the only member: start it with the same
    /// `config`, and [let other replicas join](crate::ReplicaBuilder::join).
    ///
    /// ```
    /// use vsr_replica::{Config, FileLog, ReplicaBuilder, ReplicaId, prelude::*};
    ///
    /// # use vsr_replica::doc_example::Counter;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let directory = std::env::temp_dir().join(format!("vsr-doc-seed-{}", std::process::id()));
    /// let id = ReplicaId(0);
    /// FileLog::new(&directory).seed(id, &Config::default(), Counter { total: 1_000_000 }).await?;
    /// let replica = ReplicaBuilder::new(id, [id], Counter::default()).data_dir(&directory).start().await?;
    /// assert_eq!(replica.client().request(1).await?, 1_000_001);
    /// # replica.shutdown().await?;
    /// # Ok(std::fs::remove_dir_all(&directory)?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns an error if the directory is in use or the state cannot be written. After a failed write or an
    /// interruption, no replica starts in the directory until the call is repeated: see
    /// [`is_interrupted`](Self::is_interrupted).
    pub async fn seed<M: StateMachine>(
        &self,
        replica: ReplicaId,
        config: &Config,
        machine: M,
    ) -> Result<Record, ReplicaError> {
        let mut core = config.core(replica, Vec::new(), 0);
        core.version = M::VERSION;
        core.can_log_results = M::RESULT_HOOKS.is_some();
        let founder = Founder::with_usual_memory(machine, replica);
        self.create_group(|_| ready(Ok((Source::empty(&core), config.cluster))), founder).await
    }

    /// Creates a group in a directory that holds no replica. `read` gets a directory for temporary files.
    async fn create_group<F: Future<Output = Result<(Source, ClusterId), ReplicaError>>>(
        &self,
        read: impl FnOnce(PathBuf) -> F,
        founder: Founder,
    ) -> Result<Record, ReplicaError> {
        let was_interrupted = self.is_interrupted();
        // The mark comes first, because reading a large backup takes long enough to be interrupted.
        let replacement = self.begin_in_empty_directory()?;
        let log = replacement.log();
        let (source, cluster) = match read(log.directory().into()).await {
            Ok(source) => source,
            Err(error) => {
                if !was_interrupted {
                    replacement.abandon();
                }
                return Err(error);
            }
        };
        let record = founder.found(source, cluster, log).await?;
        replacement.commit()?;
        Ok(record)
    }
}
