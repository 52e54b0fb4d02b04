//! Applies the whole log of a surviving replica, and starts a new storage with the resulting state (rule
//! R10).

mod file_log;
mod replaying;

pub(crate) use replaying::Continuation;

use super::{
    background::{Job, write_state},
    checkpoints::{is_checkpoint, records_config},
    machine::{Machine, MachineType, StateReader, freeze, restore},
};
use crate::{
    Appended, FileLog, LogStorage, Persisted, ReplicaError, StateMachine, StorageError,
    codec::Description, storage::records_damage, util::random::entropy,
};
use replaying::Replay;
use std::{future::pending, path::Path, sync::Arc, time::Duration};
use tokio::time::sleep;
use vsr_core::{
    ClusterId, Config, Entry, Membership, Record, Remains, RemainsError, ReplicaId, Restored,
    StartError, State,
};
use vsr_disk::EngineSet;

impl From<RemainsError> for ReplicaError {
    fn from(error: RemainsError) -> Self {
        match error {
            RemainsError::Broken(error) => Self::Start(error),
            other => Self::Storage(StorageError::new(other.to_string()).for_a_person()),
        }
    }
}

/// The data that a new group starts from.
pub(crate) struct Source {
    remains: Remains,
    /// The log in `remains`, for the type check.
    entries: Vec<Entry>,
    description: Description,
    /// The records that its snapshot needs if that is a checkpoint.
    engine_set: Option<Arc<dyn EngineSet>>,
    /// What follows the log in `remains`.
    continuation: Option<Box<dyn Continuation>>,
    /// Whether it is a copy of data whose group may still run.
    is_copy: bool,
}

impl Source {
    fn new(
        restored: Restored,
        description: Description,
        from: &Path,
    ) -> Result<Self, RemainsError> {
        Ok(Self {
            entries: restored.entries.clone(),
            remains: Remains::new(restored)?,
            description,
            engine_set: FileLog::engine_set_of(from),
            continuation: None,
            is_copy: false,
        })
    }

    /// The source of a seeded group.
    fn empty(config: &Config) -> Self {
        Self {
            remains: Remains::empty(config),
            entries: Vec::new(),
            description: Description::default(),
            engine_set: None,
            continuation: None,
            is_copy: false,
        }
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.remains.record().cluster
    }
}

#[cfg(feature = "archive")]
impl Source {
    /// Reads and verifies a backup file. It blocks.
    pub(crate) fn of_backup(file: &Path) -> Result<Self, ReplicaError> {
        let (restored, description) = FileLog::read_copy(file, file)?;
        Ok(Self { engine_set: None, is_copy: true, ..Self::new(restored, description, file)? })
    }

    pub(crate) fn continued_by(self, continuation: Box<dyn Continuation>) -> Self {
        Self { continuation: Some(continuation), ..self }
    }
}

/// The only member of a new group.
pub(crate) struct Founder {
    machine: Machine,
    replica: ReplicaId,
    /// See [`Config::actor_memory_bytes`](crate::Config::actor_memory_bytes).
    memory_bytes: u64,
}

impl Founder {
    pub(crate) fn new<M: StateMachine>(machine: M, replica: ReplicaId, memory_bytes: u64) -> Self {
        Self { machine: Machine::new(machine), replica, memory_bytes }
    }

    fn with_usual_memory<M: StateMachine>(machine: M, replica: ReplicaId) -> Self {
        Self::new(machine, replica, crate::Config::default().actor_memory_bytes)
    }

    /// Creates a group of one in an empty storage. Returns once it is durable.
    pub(crate) async fn found(
        self,
        source: Source,
        cluster: ClusterId,
        storage: FileLog,
    ) -> Result<Record, ReplicaError> {
        found(source, self, cluster, storage).await
    }
}

/// Refuses a state machine whose `VERSION` is below the active version of the data (rule R14).
pub(crate) fn check_version(
    own: &MachineType,
    membership: Option<&Membership>,
) -> Result<(), ReplicaError> {
    let version = membership.map_or(0, |membership| membership.version);
    let known = own.version;
    if version > known {
        return Err(StartError::OldBuild { version, known }.into());
    }

    let is_foreign = membership.is_some_and(Membership::logs_results) && !own.can_log_results;
    if is_foreign { Err(StartError::CannotLogResults.into()) } else { Ok(()) }
}

async fn in_background<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let mut job = Job::start(work);
    job.done().await;
    match job.take().flatten() {
        Some(outcome) => outcome,
        // The runtime is shutting down, and will drop this task.
        None => pending().await,
    }
}

/// Returns an error that names the damage of the records in `directory`, if they have any. The step that has met it
/// knows only that a read has failed.
fn damaged_records(directory: &Path, state: &State) -> Option<ReplicaError> {
    let damage = records_damage(directory, state).ok()??;
    let what = format!(
        "{damage}. Nothing was changed. If this replica and the other survivors are a majority, start them: it then \
         fetches the actors from them. Otherwise force another survivor, or restore the archive or a backup"
    );
    Some(StorageError::new(what).for_a_person().into())
}

async fn found(
    Source { mut remains, entries, description, engine_set, continuation, is_copy }: Source,
    Founder { mut machine, replica, memory_bytes }: Founder,
    cluster: ClusterId,
    mut storage: FileLog,
) -> Result<Record, ReplicaError> {
    check_version(&machine.of_type, remains.record().membership.as_ref())?;

    let persisted = Persisted::default();
    if storage.open(persisted.clone()).await?.record.is_some() {
        return Err(StorageError::new("the new storage is already in use").for_a_person().into());
    }

    let mut config = Config::new(replica, Vec::new());
    config.cluster = cluster;
    config.group = remains.record().group;
    config.identity_seed = Some(entropy());
    let stage = storage.stage();
    let types_file = storage.types_file();
    let scratch = storage.engine_set();

    let replay = Replay::new(continuation, memory_bytes);
    let budget = crate::Config { actor_memory_bytes: memory_bytes, ..crate::Config::default() };

    let state = remains.snapshot().map(|snapshot| snapshot.state().clone());
    let records = engine_set.as_ref().and_then(|source| source.directory()).map(Path::to_owned);

    let write = in_background(move || {
        let types = machine.types().clone();
        let state = remains.snapshot().map(|snapshot| snapshot.state());
        let version = remains.record().membership.as_ref().map(|membership| membership.version);
        types.check_stored(description, state, &entries, version)?;

        if let Some(state) = state {
            let has_only_changes = is_checkpoint(state)
                .map_err(|error| StorageError::caused_by("cannot read the snapshot", error))?;
            if has_only_changes
                && let Some(source) = engine_set.as_ref().and_then(|source| source.directory())
                && let Some(scratch) = &scratch
            {
                let failed = |error| {
                    StorageError::caused_by(
                        format!("cannot link the actors in {}", source.display()),
                        error,
                    )
                };
                scratch.link_from(source).map_err(failed)?;
            }

            // A whole state may not fit into memory, so it passes through an engine in the new directory too.
            if let Some((machine, engine_set)) = machine.on_disk().zip(scratch.clone()) {
                machine.attach(records_config(engine_set, &budget), None);
            }
            restore(machine.get_mut(), &types, StateReader::new(state))?;
        }

        replay.run(&mut remains, &mut machine)?;
        if is_copy {
            remains.forget_addresses();
        }

        let frozen = freeze(machine.get(), machine.version)?;
        machine.check_names(&frozen);
        let stored_type = frozen.stored_type;
        let state = write_state(frozen, stage)?;
        drop(machine);
        scratch.inspect(|engine_set| engine_set.remove_others(&[]));

        types.check_written(&state, stored_type)?;
        types_file.map(|file| types.keep_in(file)).transpose()?;
        Ok::<_, ReplicaError>(remains.found(&config, 0, state))
    });

    let write = match (write.await, records.zip(state)) {
        (Err(error), Some((records, state))) => {
            return Err(in_background(move || damaged_records(&records, &state))
                .await
                .unwrap_or(error));
        }
        (written, _) => written?,
    };
    let record = write
        .record
        .as_deref()
        .cloned()
        .ok_or_else(|| StorageError::new("a group needs a record"))?;

    // The old primary may serve reads until its lease expires.
    let lease = record.membership.as_ref().map_or(0, |members| members.limits.lease_ms);
    sleep(Duration::from_millis(lease.into())).await;

    let sequence = write.id.sequence;
    if storage.append(write)? == Appended::Pending {
        while persisted.sequence() < sequence {
            if let Some(error) = persisted.error() {
                return Err(error.clone().into());
            }
            persisted.changed().await;
        }
    }
    storage.close().await;
    Ok(record)
}
