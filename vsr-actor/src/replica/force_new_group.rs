//! Applies the whole log of a surviving replica, and starts a new storage with the resulting state (rule
//! R10).

use crate::{
    Appended, LogStorage, Persisted, ReplicaError, StateMachine, StorageError,
    replica::{
        background::{Job, write_state},
        state_machine::{Machine, freeze, restore},
        state_reader::StateReader,
        types::Description,
    },
    util::random::entropy,
};
use std::{future::pending, time::Duration};
use tokio::time::sleep;
use vsr_core::{
    ClusterId, Config, Entry, Membership, Record, Remains, RemainsError, ReplicaId, Restored, StartError,
};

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
    pub(crate) remains: Remains,
    /// The log in `remains`, for the type check.
    entries: Vec<Entry>,
    description: Description,
}

impl Source {
    pub(crate) fn new(restored: Restored, description: Description) -> Result<Self, RemainsError> {
        Ok(Self { entries: restored.entries.clone(), remains: Remains::new(restored)?, description })
    }

    /// The source of a seeded group.
    pub(crate) fn empty(config: &Config) -> Self {
        Self { remains: Remains::empty(config), entries: Vec::new(), description: Description::default() }
    }
}

/// Refuses a state machine whose `VERSION` is below the active version of the data (rule R14).
pub(crate) fn check_version<M: StateMachine>(membership: Option<&Membership>) -> Result<(), ReplicaError> {
    let (version, known) = (membership.map_or(0, |it| it.version), M::VERSION);
    if version > known {
        return Err(StartError::OldBuild { version, known }.into());
    }
    let is_foreign = membership.is_some_and(Membership::logs_results) && M::RESULT_HOOKS.is_none();
    if is_foreign { Err(StartError::CannotLogResults.into()) } else { Ok(()) }
}

/// Creates a group of one in an empty storage. Returns once it is durable.
pub(crate) async fn found<M: StateMachine>(
    Source { mut remains, entries, description }: Source,
    machine: M,
    cluster: ClusterId,
    replica: ReplicaId,
    mut storage: impl LogStorage,
) -> Result<Record, ReplicaError> {
    check_version::<M>(remains.record().membership.as_ref())?;
    let persisted = Persisted::default();
    if storage.open(persisted.clone()).await?.record.is_some() {
        return Err(StorageError::new("the new storage is already in use").for_a_person().into());
    }
    let mut config = Config::new(replica, Vec::new());
    (config.cluster, config.group) = (cluster, remains.record().group);
    config.identity_seed = Some(entropy());
    let (stage, types_file) = (storage.stage(), storage.types_file());
    let mut job = Job::start(move || {
        let mut machine = Machine::new(machine);
        let (types, state) = (machine.types().clone(), remains.snapshot().map(|it| it.state()));
        let version = remains.record().membership.as_ref().map(|it| it.version);
        types.check_stored(description, state, &entries, version)?;
        if let Some(state) = state {
            restore(machine.state_mut(), &types, StateReader::new(state))?;
        }
        machine.version = remains.version();
        while let Some((entry, mut range)) = remains.next_run() {
            (machine.version, machine.has_results) = (remains.version(), remains.logs_results());
            while !range.is_empty() {
                machine.apply(&entry, range.clone())?;
                range.start += machine.applied().replies.len();
            }
        }
        let frozen = freeze(machine.state(), machine.version)?;
        machine.check_names(&frozen);
        let stored_type = frozen.stored_type;
        let state = write_state(frozen, stage)?;
        types.check_written(&state, stored_type)?;
        types_file.map(|file| types.keep_in(file)).transpose()?;
        Ok::<_, ReplicaError>(remains.found(&config, 0, state))
    });
    job.done().await;
    let Some(Some(write)) = job.take() else {
        // The runtime is shutting down, and will drop this task.
        return pending().await;
    };
    let write = write?;
    let record =
        write.record.as_deref().cloned().ok_or_else(|| StorageError::new("a group needs a record"))?;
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
