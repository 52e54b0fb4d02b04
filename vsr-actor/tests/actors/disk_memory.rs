//! The log follows the memory budget. `.ci/release memory` runs servers under real limits.

use super::{disk::ID, disk_group::calm, *};
use crate::common::Directory;
use vsr_actor::{ReplicaId, vsr_core};

const MIB: u64 = 1 << 20;

/// An operation that arrives alone takes at least this much memory.
const LONE_OPERATION_BYTES: u64 = 192;

async fn start(replicas: usize, directory: &Directory, budget_mib: u64) -> Cluster<Machine> {
    let mut config = calm();
    config.actor_memory_bytes = budget_mib * MIB;

    let builder = Cluster::builder(replicas, Machine::default).config(config);
    builder.data_dir(&directory.0).start().await.unwrap()
}

fn status(cluster: &Cluster<Machine>) -> vsr_core::Status {
    cluster.handle(ID).unwrap().status().protocol
}

#[tokio::test(start_paused = true)]
async fn the_entries_for_an_absent_replica_stay_within_the_budget() {
    const BUDGET_MIB: u64 = 32;
    const TEXT_BYTES: usize = 50_000;

    let directory = Directory::new();
    let cluster = start(3, &directory, BUDGET_MIB).await;
    let system = ActorSystem::new(cluster.client_at(ID).unwrap());
    let absent = ReplicaId(2);
    system.run("first", [Note(1)]).await;
    cluster.crash(absent).await.unwrap();

    // The log gets twice the budget, although the live data is 5 MB.
    let mut most = 0;
    for _ in 0..14 {
        for key in (0..100).map(|key| key.to_string()) {
            system.run(&key, [Delete]).await;
            system.run(&key, [Grow(TEXT_BYTES)]).await;
            most = most.max(status(&cluster).catch_up_bytes);
        }
        sleep(SECOND).await;
    }
    assert!((MIB..=BUDGET_MIB * MIB / 2).contains(&most), "{most} bytes were kept");

    cluster.restart(absent).await.unwrap();
    cluster.await_convergence().await.unwrap();
}

#[tokio::test(start_paused = true)]
#[ignore = "makes 255 000 calls: run .ci/release memory"]
async fn lone_calls_keep_the_log_within_the_budget_also_at_a_restart() {
    const BUDGET_MIB: u64 = 24;

    let directory = Directory::new();
    let cluster = start(1, &directory, BUDGET_MIB).await;
    let system = ActorSystem::new(cluster.client());

    let mut most = 0;
    for _ in 0..255_000 {
        system.run("only", [SetBroken(false)]).await;
        most = most.max(status(&cluster).log_ops);
    }
    assert!(
        most * LONE_OPERATION_BYTES < BUDGET_MIB * MIB * 2 / 3,
        "the log had {most} operations"
    );

    cluster.crash(ID).await.unwrap();
    cluster.restart(ID).await.unwrap();
    assert!(status(&cluster).log_ops <= most);
}
