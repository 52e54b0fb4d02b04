//! Replicas with a `FileLog` on a real disk.

use crate::common::{Ask, Directory, Journal, add, read};
use std::path::Path;
use vsr_replica::{
    Cluster, Config, FileLog, Handle, LogStorage, Persisted, ReplicaBuilder, ReplicaError,
    ReplicaId,
    vsr_core::{Entry, LogState},
};

const ALONE: ReplicaId = ReplicaId(0);

async fn alone(directory: &Path) -> Result<Handle<Journal>, ReplicaError> {
    ReplicaBuilder::new(ALONE, [ALONE], Journal::default()).data_dir(directory).start().await
}

#[tokio::test]
async fn a_cluster_comes_back_from_its_directories() {
    let directory = Directory::new();
    let start = || {
        let mut config = Config::default();
        config.limits.snapshot_interval_ops = 8;
        config.limits.log_keep_ops = 8;
        Cluster::builder(3, Journal::default).config(config).data_dir(&directory.0).start()
    };
    for round in 0..3 {
        let cluster = start().await.expect("the directories are good");
        for item in 0..20 {
            let count = add(&cluster.client(), round * 20 + item).await.expect("there is a quorum");
            assert_eq!(count, round * 20 + item + 1);
        }
        if round == 1 {
            // The whole process, for all that the directories know.
            for id in cluster.ids() {
                cluster.crash(*id).await.expect("it runs");
            }
        } else {
            cluster.shutdown().await.expect("nothing failed");
        }
    }
    assert_eq!(directory.files("replica-1", "snapshot-").len(), 2, "two are kept");
}

#[tokio::test]
async fn a_lost_or_damaged_log_is_recovered_and_a_wiped_replica_is_rejected() {
    let directory = Directory::new();
    let cluster = Cluster::builder(3, Journal::default)
        .data_dir(&directory.0)
        .start()
        .await
        .expect("it is new");
    for item in 0..5 {
        add(&cluster.client(), item).await.expect("there is a quorum");
    }
    let id = cluster.ids()[2];
    cluster.crash(id).await.expect("it runs");
    cluster.lose_log(id).expect("it is down");
    cluster.restart(id).await.expect("the record is there");
    cluster.await_convergence().await.expect("it gets its log back");
    while cluster.handle(id).expect("it runs").dump().await.expect("it runs").pending_writes > 0 {
        tokio::task::yield_now().await;
    }
    // A bit has turned in the middle of its log.
    cluster.crash(id).await.expect("it runs");
    let log = directory.files("replica-2", "log-").remove(0);
    let mut bytes = std::fs::read(&log).expect("it can be read");
    bytes[600] ^= 1;
    std::fs::write(&log, bytes).expect("it can be written");
    cluster.restart(id).await.expect("the record is there");
    cluster.await_convergence().await.expect("it gets its log back");
    add(&cluster.client_at(id).expect("it is a member"), 5).await.expect("it takes part");
    cluster.crash(id).await.expect("it runs");
    cluster.wipe(id).expect("it is down");
    assert_eq!(directory.files("replica-2", "record").len(), 0);
    // It may take longer than a restart waits until somebody says so.
    let _ = cluster.restart(id).await;
    let ended = cluster.handle(id).expect("it was started").join().await;
    assert!(matches!(ended, Err(ReplicaError::Fenced(_))), "{ended:?}");
}

/// As when a virtual machine is reset to an older snapshot.
#[tokio::test]
async fn a_replica_started_from_an_older_copy_of_its_directory_recovers_its_log() {
    let directory = Directory::new();
    let cluster = Cluster::builder(3, Journal::default)
        .data_dir(&directory.0)
        .start()
        .await
        .expect("it is new");
    let id = cluster.ids()[2];
    let add_five = async |from| {
        for item in from..from + 5 {
            add(&cluster.client(), item).await.expect("there is a quorum");
        }
        cluster.await_convergence().await.expect("all are there");
    };
    add_five(0).await;
    cluster.crash(id).await.expect("it runs");
    let (own, copy) = (directory.0.join("replica-2"), directory.0.join("copy"));
    std::fs::create_dir(&copy).expect("there is room");
    for file in std::fs::read_dir(&own).expect("it is there") {
        let file = file.expect("it can be read");
        std::fs::copy(file.path(), copy.join(file.file_name())).expect("there is room");
    }
    cluster.restart(id).await.expect("nothing has changed");
    add_five(5).await;
    let view = cluster.handle(id).expect("it runs").status().protocol.view;
    cluster.crash(id).await.expect("it runs");
    std::fs::remove_dir_all(&own).expect("nobody uses it");
    std::fs::rename(&copy, &own).expect("nobody uses it");
    cluster.restart(id).await.expect("log and record fit together");
    cluster.await_convergence().await.expect("it gets its log anew");
    let status = cluster.handle(id).expect("it runs").status();
    assert!(
        status.protocol.view > view,
        "it leaves all views that it can have forgotten: {status}"
    );
    cluster.crash(cluster.primary().await.expect("a primary")).await.expect("it runs");
    assert_eq!(read(&cluster.client()).await, (0..10).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_directory_has_one_user_at_a_time() {
    let directory = Directory::new();
    let first = alone(&directory.0).await.expect("it is new");
    let error = alone(&directory.0).await.expect_err("it is in use");
    let error = error.to_string();
    assert!(error.contains("in use") && error.contains(&*directory.0.to_string_lossy()), "{error}");
    first.shutdown().await.expect("nothing failed");
    // Dropped in the middle of whatever it does, it is free as soon as nobody writes to it.
    for item in 0..20 {
        let running = alone(&directory.0).await.expect("it is free");
        let client = running.client();
        let asking = tokio::spawn(async move { add(&client, item).await });
        for _ in 0..item {
            tokio::task::yield_now().await;
        }
        drop(running);
        asking.abort();
    }
    alone(&directory.0).await.expect("it is in order").shutdown().await.expect("nothing failed");
}

#[tokio::test]
async fn a_data_directory_at_or_below_a_regular_file_is_an_error() {
    let directory = Directory::new();
    std::fs::create_dir_all(&directory.0).expect("there is room");
    let file = directory.0.join("file");
    std::fs::write(&file, "in the way").expect("there is room");
    let error = alone(&file).await.expect_err("it is a file").to_string();
    assert!(error.contains("file"), "{error}");
    let error = alone(&file.join("below")).await.expect_err("it is below a file").to_string();
    assert!(error.contains("create the directory"), "{error}");
}

#[tokio::test]
async fn another_replicas_directory_is_refused() {
    let directory = Directory::new();
    alone(&directory.0).await.expect("it is new").shutdown().await.expect("nothing failed");
    let other = ReplicaId(1);
    let error = ReplicaBuilder::new(other, [other], Journal::default())
        .data_dir(&directory.0)
        .start()
        .await;
    let error = error.expect_err("it is replica 0's").to_string();
    assert!(error.contains("R0") && error.contains("R1"), "{error}");
}

#[tokio::test]
async fn a_write_may_be_larger_than_a_segment() {
    let directory = Directory::new();
    let start = || {
        let log = FileLog::new(&directory.0).segment_bytes(64 << 10);
        ReplicaBuilder::new(ALONE, [ALONE], Journal::default()).storage(log).start()
    };
    let replica = start().await.expect("it is new");
    for bytes in [10, 3 << 20, 10, 100 << 10] {
        replica.client().request(Ask::Pad(vec![7; bytes])).await.expect("it runs");
    }
    replica.shutdown().await.expect("nothing failed");
    let mut storage = FileLog::new(&directory.0);
    let restored = storage.open(Persisted::default()).await.expect("it is free");
    assert_eq!(restored.log, LogState::Intact);
    let sizes: Vec<_> =
        restored.entries.iter().map(Entry::bytes).filter(|bytes| *bytes > 50).collect();
    assert!(sizes[0] > 3 << 20 && sizes[1] > 100 << 10 && sizes.len() == 2, "{sizes:?}");
    drop(storage);
    assert_eq!(read(&start().await.expect("it is good").client()).await, [0; 0]);
}

/// Defaults of a later program, or other flags, are for new groups.
#[tokio::test]
async fn a_group_keeps_the_limits_it_was_formed_with() {
    let directory = Directory::new();
    let start = |window, sessions_max, lease_ms| {
        let mut config = Config::default();
        config.replicated.window = window;
        config.replicated.sessions_max = sessions_max;
        config.replicated.lease_ms = lease_ms;
        Cluster::builder(3, Journal::default).config(config).data_dir(&directory.0).start()
    };
    let cluster = start(4, 8, 0).await.expect("it forms");
    add(&cluster.client(), 0).await.expect("there is a quorum");
    cluster.shutdown().await.expect("nothing failed");
    for (window, sessions_max, lease_ms) in [(1024, 1024, 400), (1, 2, 0)] {
        let cluster =
            start(window, sessions_max, lease_ms).await.expect("the directories are good");
        let client = cluster.client();
        let before = read(&client).await.len() as u64;
        let mut tickets = Vec::new();
        for item in 0..16 {
            tickets
                .push(client.submit(Ask::Add(item)).await.expect("it takes them, four at a time"));
        }
        for (index, ticket) in tickets.into_iter().enumerate() {
            assert_eq!(ticket.await.expect("there is a quorum"), [before + index as u64 + 1]);
        }
        cluster.shutdown().await.expect("nothing failed");
    }
}

/// A runtime with nothing to do moves its clock on: a flush would take as long as any time-out.
#[tokio::test(start_paused = true)]
async fn a_paused_clock_waits_for_the_disk() {
    let directory = Directory::new();
    let cluster = Cluster::builder(3, Journal::default)
        .data_dir(&directory.0)
        .start()
        .await
        .expect("it is new");
    let primary = cluster.primary().await.expect("it is formed");
    let view = || cluster.handle(primary).expect("it runs").status().protocol.view;
    let (first, began) = (view(), tokio::time::Instant::now());
    for item in 0..100 {
        assert_eq!(add(&cluster.client(), item).await, Ok(item + 1));
    }
    assert_eq!(view(), first, "a healthy primary was given up");
    assert!(began.elapsed() < Config::default().heartbeat_timeout, "{:?}", began.elapsed());
    cluster.shutdown().await.expect("nothing failed");
}
