//! A start may fail, but a supervisor can repeat it, and then finds all orders.

use super::group::{check_restart, settle, small, stored_orders, try_start};
use crate::{
    directories::{copy, paths_in},
    disk::Kind::{self, *},
    faults::{ALL, Fault, Filter, Trace},
};
use std::{collections::BTreeSet, fs, path::Path};
use vsr_actor::{ClusterError, ErrorChain, ReplicaError};

const KINDS: &[Kind] = &[Open, Create, Read, ReadAt, Write, Fsync, Rename, Remove];

async fn start_and_stop(directory: &Path) -> Result<(), ClusterError> {
    let (group, _) = try_start(1, directory, small()).await?;
    settle().await;
    group.shutdown().await
}

fn check_may_be_repeated(error: &ClusterError) {
    let text = ErrorChain(error).to_string();
    let ClusterError::Replica { error: ReplicaError::Storage(cause), .. } = error else {
        panic!("the error does not blame the storage: {text}");
    };
    assert!(
        !cause.needs_a_person() && !text.contains("damaged"),
        "the error counts as final: {text}"
    );
}

async fn sweep(filter: Filter, kinds: &[Kind], sample: usize) {
    let original = stored_orders(1).await;
    let traced = copy(&original);
    let trace = Trace::start(&traced, filter);
    start_and_stop(&traced).await.unwrap();

    let mut hit = BTreeSet::new();
    for point in trace.points(kinds, sample) {
        for fault in [Fault::Once, Fault::Outage] {
            let directory = copy(&original);
            let mut injection = fault.inject(&directory, filter, point);
            let result = start_and_stop(&directory).await;
            hit.extend(injection.end().then_some(point.kind));

            check_restart(1, &directory).await;
            result.unwrap_or_else(|error| check_may_be_repeated(&error));
        }
    }
    // The number of operations varies a little with the order of the replica's threads.
    assert_eq!(Vec::from_iter(hit), kinds);
}

#[tokio::test(start_paused = true)]
async fn a_start_survives_faults() {
    sweep(|_| true, KINDS, 2).await;
}

#[tokio::test(start_paused = true)]
#[ignore = "exhaustive"]
async fn a_start_survives_every_fault() {
    sweep(|_| true, KINDS, ALL).await;
}

/// A start removes all records if it concludes that the snapshot is no checkpoint.
#[tokio::test(start_paused = true)]
async fn a_failed_read_of_the_checkpoint_loses_nothing() {
    let filter: Filter = |operation| {
        operation.kind.is_read() && operation.path.to_string_lossy().contains("snapshot")
    };
    sweep(filter, &[ReadAt], ALL).await;
}

#[tokio::test(start_paused = true)]
async fn a_stray_file_is_named_and_is_not_damage() {
    // An interrupted `rsync` leaves such a name.
    const STRAY: &str = ".7.Xa3kQz";

    let directory = stored_orders(3).await;
    let tables = paths_in(&directory).into_iter().filter(|path| path.ends_with("tables"));
    let strays: Vec<_> = tables.map(|path| path.join(STRAY)).collect();
    strays.iter().for_each(|path| fs::write(path, "").unwrap());

    let error = try_start(3, &directory, small()).await.map(drop).unwrap_err();
    assert!(ErrorChain(&error).to_string().contains(STRAY), "{error:?}");

    strays.iter().for_each(|path| fs::remove_file(path).unwrap());
    check_restart(3, &directory).await;
}
