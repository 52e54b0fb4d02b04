//! Backups of a running group, and groups that are restored or seeded from a state.

use crate::common::{Directory, Journal, add, cluster, read};
use std::{fs, sync::mpsc};
use vsr_replica::{
    Backup, BackupError, Config, FileLog, ReplicaBuilder, ReplicaId, vsr_core::ClusterId,
};

const ID: ReplicaId = ReplicaId(7);

#[tokio::test]
async fn a_backup_of_a_running_group_begins_another() {
    let scratch = Directory::new();
    fs::create_dir_all(&scratch.0).expect("there is room");
    let file = scratch.0.join("monday");
    let group = cluster(3).await;
    let client = group.client();
    for number in 1..=100 {
        add(&client, number).await.expect("a quorum is there");
    }
    let primary = group.primary().await.expect("there is one");
    let backup = *group.ids().iter().find(|id| **id != primary).expect("two others");
    let (told, progress) = mpsc::channel();
    let handle = group.handle(backup).expect("it runs");
    let tell = move |bytes| told.send(bytes).expect("somebody listens");
    let written = handle.backup(&file, tell).await.expect("a quorum is there");
    assert_eq!(progress.iter().last(), Some(written.bytes), "it is told to the end");
    assert_eq!(Backup::verify(&file).expect("it is whole"), written);
    add(&client, 101).await.expect("the group goes on");

    let again = handle.backup(&file, |_| ()).await.expect_err("monday is not to be lost");
    assert!(matches!(again, BackupError::Exists { .. }), "{again}");
    assert_eq!(Backup::verify(&file).expect("it is as it was"), written);
    let taken = scratch.0.join("tuesday");
    let meanwhile = taken.clone();
    let take = move |_| fs::write(&meanwhile, "foreign").expect("writable");
    handle.backup(&taken, take).await.expect_err("the name was taken while the state was written");
    assert_eq!(fs::read(&taken).expect("it is still there"), b"foreign");
    fs::remove_file(taken).expect("it exists");
    let nowhere =
        handle.backup(scratch.0.join("no/such"), |_| ()).await.expect_err("there is no directory");
    assert!(nowhere.to_string().contains("no/such"), "{}", &nowhere);

    // All that was answered before, though it was made at a backup, and nothing later.
    let (_, state) = Backup::load(&file, Journal::default()).expect("it is a journal");
    let directory = scratch.0.join("restored");
    let log = FileLog::new(&directory);
    let same = log.force_from(&file, ID, written.cluster, Journal::default()).await;
    same.expect_err("the group is alive");
    log.force_from(&file, ID, ClusterId(8), Journal::default())
        .await
        .expect("the directory is empty");
    let start =
        || ReplicaBuilder::new(ID, [ID], Journal::default()).config(other()).data_dir(&directory);
    let restored = start().start().await.expect("it is whole");
    let expected: Vec<_> = (1..=100).collect();
    assert_eq!(read(&restored.client()).await, expected);
    assert_eq!(state.items(), expected);
    restored.shutdown().await.expect("nothing failed");
}

fn other() -> Config {
    let mut config = Config::default();
    config.cluster = ClusterId(8);
    config
}

#[tokio::test]
async fn verify_rejects_a_damaged_backup_and_accepts_an_intact_backup() {
    let scratch = Directory::new();
    fs::create_dir_all(&scratch.0).expect("there is room");
    let file = scratch.0.join("backup");
    let group = cluster(1).await;
    add(&group.client(), 1).await.expect("it is alone");
    group
        .handle(group.ids()[0])
        .expect("it runs")
        .backup(&file, |_| ())
        .await
        .expect("it is alone");
    let good = fs::read(&file).expect("it was written");
    // The rest of the first sector is not used.
    let used = (0..160).chain(512..good.len());
    for byte in used {
        let mut bad = good.clone();
        bad[byte] ^= 4;
        fs::write(&file, &bad).expect("there is room");
        let error = Backup::verify(&file).expect_err("a bit has turned");
        assert!(error.to_string().contains("backup"), "byte {byte}: {error}");
    }
    for length in [0, 1, 511, 512, good.len() - 1] {
        fs::write(&file, &good[..length]).expect("there is room");
        Backup::verify(&file).expect_err("the end is missing");
    }
    fs::write(&file, &good).expect("there is room");
    Backup::verify(&file).expect("it is whole again");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_cut_off_gives_no_backup() {
    let scratch = Directory::new();
    let group = cluster(3).await;
    let lonely = group.ids()[2];
    group.isolate(lonely).expect("it is there");
    let refused = group.handle(lonely).expect("it runs").backup(&scratch.0, |_| ()).await;
    assert!(matches!(refused, Err(BackupError::NotCurrent(_))), "{refused:?}");
    assert!(!scratch.0.exists());
}

#[tokio::test]
async fn a_seeded_group_starts_with_the_given_state() {
    let scratch = Directory::new();
    let log = FileLog::new(&scratch.0);
    let machine = || (1..=10_000).collect::<Journal>();
    log.seed(ID, &other(), machine()).await.expect("the directory is empty");
    log.seed(ID, &other(), machine()).await.expect_err("there is a group already");
    let first =
        ReplicaBuilder::new(ID, [ID], Journal::default()).config(other()).data_dir(&scratch.0);
    let first = first.start().await.expect("it is whole");
    add(&first.client(), 10_001).await.expect("it is alone");
    let all: Vec<_> = (1..=10_001).collect();
    assert_eq!(read(&first.client()).await, all);
    first.shutdown().await.expect("nothing failed");
}

#[tokio::test]
async fn a_cancelled_backup_leaves_no_file() {
    let scratch = Directory::new();
    fs::create_dir_all(&scratch.0).expect("there is room");
    let group = cluster(1).await;
    add(&group.client(), 1).await.expect("it is alone");
    let (begun, mut has_begun) = tokio::sync::mpsc::unbounded_channel();
    let (go_on, goes_on) = mpsc::channel::<()>();
    let handle = group.handle(group.ids()[0]).expect("it runs");
    let progress = move |_| {
        begun.send(()).expect("the test waits");
        goes_on.recv().expect_err("nothing is sent");
    };
    tokio::select! {
        _ = handle.backup(scratch.0.join("backup"), progress) => panic!("it cannot go on"),
        told = has_begun.recv() => told.expect("the state is written"),
    }
    drop(go_on);
    // It ends with the thread that writes.
    assert_eq!(has_begun.recv().await, None);
    assert_eq!(fs::read_dir(&scratch.0).expect("it is there").count(), 0);
}
