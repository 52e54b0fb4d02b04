//! A copy of the state of a running group.

use crate::{
    Handle, ReplicaError, RequestError, StateMachine, StorageError,
    replica::{
        background::Job,
        control::{Control, FrozenBackup},
        force_new_group::check_version,
        state_machine::restore,
        state_reader::StateReader,
        types::TypeCheck,
    },
    storage::{read_whole, write_alone},
};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};
use vsr_core::{ClusterId, OpNumber, Snapshot};

/// What is in a backup: the state of a group after one of its operations.
///
/// ```
/// use vsr_actor::{Backup, BackupError, prelude::*};
///
/// # use vsr_actor::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let file = std::env::temp_dir().join(format!("vsr-doc-backup-{}", std::process::id()));
/// let cluster = Cluster::in_process(3, Counter::default).await?;
/// cluster.client().request(5).await?;
/// let written: Backup = cluster.handle(cluster.ids()[1])?.backup(&file, |bytes| println!("{bytes} bytes")).await?;
///
/// let again = cluster.handle(cluster.ids()[0])?.backup(&file, |_| ()).await;
/// assert!(matches!(again, Err(BackupError::Exists { .. })));
/// assert_eq!(Backup::verify(&file)?, written);
/// let (_, counter) = Backup::load(&file, Counter::default())?;
/// assert_eq!(counter.total, 5);
/// # std::fs::remove_file(&file)?;
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backup {
    /// The cluster that the group belongs to.
    pub cluster: ClusterId,
    /// The last operation that is in the state.
    pub op: OpNumber,
    /// When it was proposed, by the clock of the group's primary.
    pub time: SystemTime,
    /// Of all that is in the file.
    pub digest: u128,
    /// How large the state is.
    pub bytes: u64,
}

/// Why there is no backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// Nobody can tell whether this replica has everything. To save what one replica has when the others are gone, stop it and copy its directory.
    #[error("the replica cannot find out whether it has all that was answered, so there is no backup: {0}")]
    NotCurrent(RequestError),
    /// A backup never takes the place of another file.
    #[error("{} is there already: give the backup another name", path.display())]
    Exists {
        /// The file.
        path: PathBuf,
    },
    /// The replica has ended, or the state cannot be written.
    #[error(transparent)]
    Replica(#[from] ReplicaError),
}

impl Backup {
    fn of(cluster: ClusterId, snapshot: &Snapshot) -> Self {
        let header = snapshot.header();
        let time = UNIX_EPOCH + Duration::from_nanos(header.timestamp);
        Self { cluster, op: header.op, time, digest: header.digest, bytes: header.state_bytes }
    }

    /// Reads a backup, and checks every byte of it.
    ///
    /// # Errors
    /// The file is no backup, is damaged, or was written by a later version.
    pub fn verify(file: impl AsRef<Path>) -> Result<Self, StorageError> {
        read_whole(file.as_ref()).map(|(cluster, snapshot, _)| Self::of(cluster, &snapshot))
    }

    /// The same, and the state itself: `machine` takes it over, as at the start of a replica.
    ///
    /// # Errors
    /// Those of [`verify`](Self::verify); and the state is not one of this type.
    pub fn load<M: StateMachine>(file: impl AsRef<Path>, mut machine: M) -> Result<(Self, M), ReplicaError> {
        let (cluster, snapshot, description) = read_whole(file.as_ref())?;
        check_version::<M>(snapshot.membership().as_ref())?;
        let types = TypeCheck::new::<M>();
        types.check_stored(description, Some(snapshot.state()), &[], None)?;
        restore(&mut machine, &types, StateReader::new(snapshot.state()))?;
        Ok((Self::of(cluster, &snapshot), machine))
    }
}

impl<M: StateMachine> Handle<M> {
    /// Writes the state of the group to a new file, while clients go on. Any replica can: it asks a quorum first, so that all is in it that was
    /// answered before this call. `progress` hears how many bytes of the state are written, on a thread that may block.
    ///
    /// [`FileLog::force_from`](crate::FileLog::force_from) begins another group with it. What is in the log but not in the state, sessions for
    /// instance, is not saved. If the future is dropped, the backup is given up.
    ///
    /// # Errors
    /// See [`BackupError`]. Then there is no file.
    pub async fn backup(
        &self,
        file: impl Into<PathBuf>,
        progress: impl FnMut(u64) + Send + 'static,
    ) -> Result<Backup, BackupError> {
        let path = file.into();
        if path.exists() {
            return Err(BackupError::Exists { path });
        }
        self.client().read_linearizable(|_| ()).await.map_err(BackupError::NotCurrent)?;
        let FrozenBackup { record, part, frozen, types } = loop {
            match self.ask(Control::FreezeForBackup).await? {
                Some(copy) => break copy,
                // It is between two epochs, or takes over a snapshot.
                None => self.timers().sleep(self.heartbeat_timeout() / 10).await,
            }
        };
        let cluster = record.cluster;
        let wanted = Arc::new(());
        let is_wanted = Arc::downgrade(&wanted);
        let mut job =
            Job::start(move || write_alone(&path, &record, part, frozen, &types, progress, is_wanted));
        job.done().await;
        match job.take().flatten() {
            Some(written) => Ok(Backup::of(cluster, &written?)),
            // The runtime is shut down, and this task with it.
            None => std::future::pending().await,
        }
    }
}
