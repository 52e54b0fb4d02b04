//! A replica that cannot load a transferred state tries again by itself.

use super::group::{OrderCluster, check_orders, settle, start, store_orders, until_all_are_ready};
use crate::{
    directories::paths_in,
    disk::{
        Kind::{self, *},
        Operation,
    },
    faults::{ALL, Fault, Trace},
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};
use vsr_actor::{ReplicaId, actors::ActorSystem};
use vsr_test_support::Directory;

const KINDS: &[Kind] = &[Open, Create, Read, ReadAt, Write, Fsync, Rename, Remove];

/// A load reads the received snapshot, and writes the records.
fn is_of_load(operation: &Operation) -> bool {
    operation.is_on_records()
        || operation.kind.is_read() && operation.path.to_string_lossy().contains("snapshot")
}

/// A group with a stopped replica that has missed all orders.
struct Lagging {
    group: OrderCluster,
    replica: ReplicaId,
    replica_directory: PathBuf,
}

impl Lagging {
    async fn new(directory: &Path) -> Self {
        let (group, system) = start(3, directory).await;
        until_all_are_ready(&group).await;

        let replica = group.ids()[2];
        group.crash(replica).await.unwrap();
        store_orders(&system).await;

        let replicas = paths_in(directory)
            .into_iter()
            .filter(|path| path.is_dir() && path.parent() == Some(directory));
        Self { group, replica, replica_directory: replicas.max().unwrap() }
    }

    async fn catch_up(&self) {
        self.group.restart(self.replica).await.unwrap();
        until_all_are_ready(&self.group).await;
        settle().await;
    }

    /// Makes the replica the primary, so that the replies come from its own records.
    async fn check(self) {
        until_all_are_ready(&self.group).await;
        let primary = self.group.handle(self.group.primary().await.unwrap()).unwrap();
        primary.hand_over(Some(self.replica)).await.unwrap();

        check_orders(&ActorSystem::new(self.group.client())).await;
        assert_eq!(self.group.primary().await.unwrap(), self.replica);
        self.group.shutdown().await.unwrap();
    }
}

async fn sweep(faults: &[Fault], sample: usize) {
    let directory = Directory::default();
    let lagging = Lagging::new(&directory).await;
    let trace = Trace::start(&lagging.replica_directory, is_of_load);
    lagging.catch_up().await;
    let points = trace.points(KINDS, sample);
    lagging.check().await;

    let mut hit = BTreeSet::new();
    for point in points {
        for fault in faults {
            let directory = Directory::default();
            let lagging = Lagging::new(&directory).await;
            let mut injection = fault.inject(&lagging.replica_directory, is_of_load, point);
            lagging.catch_up().await;

            hit.extend(injection.end().then_some(point.kind));
            lagging.check().await;
        }
    }
    assert_eq!(Vec::from_iter(hit), KINDS);
}

#[tokio::test(start_paused = true)]
async fn a_state_transfer_survives_faults() {
    sweep(&[Fault::Outage], 1).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "exhaustive"]
async fn a_state_transfer_survives_every_fault() {
    sweep(&[Fault::Once, Fault::Outage], ALL).await;
}
