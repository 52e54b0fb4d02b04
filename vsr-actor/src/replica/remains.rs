//! What one replica has left is executed to its end, and a new storage begins with the state that comes of it (rule R10).

use crate::{
    Appended, LogStorage, Persisted, ReplicaError, StateMachine, StorageError,
    random::entropy,
    replica::background::{Job, write_state},
    replica::state_machine::{Machine, restore},
    replica::state_reader::StateReader,
};
use std::{future::pending, time::Duration};
use tokio::time::sleep;
use vsr_core::{ClusterId, Config, Membership, Record, Remains, RemainsError, ReplicaId, StartError};

impl From<RemainsError> for ReplicaError {
    fn from(error: RemainsError) -> Self {
        match error {
            RemainsError::Broken(error) => Self::Start(error),
            other => Self::Storage(StorageError::new(other.to_string()).for_a_person()),
        }
    }
}

/// Refuses a state machine that does not know the version of what it is to take over (rule R14).
pub(crate) fn check_version<M: StateMachine>(membership: Option<&Membership>) -> Result<(), ReplicaError> {
    let (version, known) = (membership.map_or(0, |it| it.version), M::VERSION);
    if version > known { Err(StartError::OldBuild { version, known }.into()) } else { Ok(()) }
}

/// Begins a group of one in an empty storage. Returns when that is durable.
pub(crate) async fn found<M: StateMachine>(
    mut remains: Remains,
    machine: M,
    cluster: ClusterId,
    replica: ReplicaId,
    mut storage: impl LogStorage,
) -> Result<Record, ReplicaError> {
    check_version::<M>(remains.record().membership.as_ref())?;
    let persisted = Persisted::default();
    if storage.open(persisted.clone()).await?.record.is_some() {
        return Err(StorageError::new("the new storage is in use already").for_a_person().into());
    }
    let mut config = Config::new(replica, Vec::new());
    (config.cluster, config.group) = (cluster, remains.record().group);
    config.identity_seed = Some(entropy());
    let stage = storage.stage();
    let mut job = Job::start(move || {
        let mut machine = Machine::new(machine);
        if let Some(snapshot) = remains.snapshot() {
            restore(machine.state_mut(), StateReader::new(snapshot.state()))?;
        }
        machine.version = remains.version();
        while let Some((entry, mut range)) = remains.next_run() {
            machine.version = remains.version();
            while !range.is_empty() {
                machine.apply(&entry, range.clone())?;
                range.start += machine.applied().replies.len();
            }
        }
        let state = write_state(machine.freeze()?, stage)?;
        Ok::<_, ReplicaError>(remains.found(&config, 0, state))
    });
    job.done().await;
    let Some(Some(write)) = job.take() else {
        // The runtime is shut down, and this task with it.
        return pending().await;
    };
    let write = write?;
    let record =
        write.record.as_deref().cloned().ok_or_else(|| StorageError::new("a group needs a record"))?;
    // The last primary may still serve reads without asking anybody.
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
