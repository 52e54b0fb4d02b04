//! Forcing and restoring replace a directory's files with those of a new group (rule R10).

use super::super::FileLog;
use crate::{ReplicaBuilder, ReplicaError, ReplicaId, doc_example::Counter};
use std::{fs, path::Path};
use vsr_core::{ClusterId, EpochNumber, Record};
use vsr_test_support::Directory as Scratch;

pub(super) const ID: ReplicaId = ReplicaId(0);

/// Starts a replica that is alone, adds a number, and ends it. What comes of the number.
pub(super) async fn add(directory: &Path, number: i64) -> Result<i64, ReplicaError> {
    let replica =
        ReplicaBuilder::new(ID, [ID], Counter::default()).data_dir(directory).start().await?;
    let sum = replica.client().request(number).await.expect("it is the whole group");
    replica.shutdown().await?;
    Ok(sum)
}

pub(super) fn files(directory: &Path) -> Vec<String> {
    let all =
        fs::read_dir(directory).expect("it is there").map(|entry| entry.expect("it is there"));
    let files = all.filter(|entry| entry.path().is_file() && entry.file_name() != "lock");
    files.map(|entry| entry.file_name().into_string().expect("our names are text")).collect()
}

pub(super) fn moved(from: &Path, to: &Path, files: &[String]) {
    fs::create_dir_all(to).expect("there is room");
    files.iter().for_each(|name| fs::rename(from.join(name), to.join(name)).expect("it is there"));
}

pub(super) fn epoch(record: &Record) -> EpochNumber {
    record.membership.as_ref().expect("it is in a group").epoch
}

#[tokio::test(flavor = "current_thread")]
async fn a_crash_while_files_are_moved_costs_nothing() {
    let scratch = Scratch::default();
    let directory = &*scratch;
    assert_eq!(add(directory, 5).await.expect("it is new"), 5);
    let log = FileLog::new(directory);
    let mut sum = 5;
    // The first steps take the old files away, the others bring the new ones.
    for step in 0.. {
        let old = files(directory);
        let record = log.force(Counter::default()).await.expect("it is whole");
        let (aside, new) = (directory.join(format!("before-{}", epoch(&record))), files(directory));
        assert_eq!(files(&aside).len(), old.len(), "nothing is lost");
        if step < old.len() {
            moved(directory, &directory.join("forced.whole"), &new);
            moved(&aside, directory, &old[step..]);
            fs::rename(&aside, directory.join("forced.whole/old")).expect("it is there");
        } else if step < old.len() + new.len() {
            moved(directory, &directory.join("forced.arriving"), &new[step - old.len()..]);
            if step == old.len() {
                fs::rename(&aside, directory.join("forced.arriving/old")).expect("it is there");
            }
        } else {
            break;
        }
        let found = log.inspect().expect("it can be read").expect("wherever it is");
        assert_eq!((found.record, found.damage), (record, None), "step {step}");
        assert!(log.is_interrupted(), "step {step}");
        sum += 1;
        assert_eq!(add(directory, 1).await.expect("the next start goes on"), sum, "step {step}");
        assert_eq!(files(&aside).len(), old.len());
    }
    log.wipe().expect("nobody uses it");
    let left = fs::read_dir(directory).expect("it is there").count();
    assert_eq!(left, 1, "all is gone but the lock");
}

#[tokio::test(flavor = "current_thread")]
async fn force_accepts_a_log_that_may_have_lost_unflushed_writes() {
    let scratch = Scratch::default();
    let directory = &*scratch;
    assert_eq!(add(directory, 5).await.expect("it is new"), 5);
    // The machine went down, and part of the log may be missing.
    fs::write(directory.join("unflushed"), "another boot").expect("there is room");
    let log = FileLog::new(directory);
    let found = log.inspect().expect("it can be read").expect("a replica was there");
    assert!(found.record.replica == ID && found.damage.is_some());
    assert!(found.op.0 >= 2 && found.commit <= found.op);
    let record = log.force(Counter::default()).await.expect("there is a log");
    assert!(epoch(&record) >= EpochNumber(1 << 16));
    assert_eq!(add(directory, 7).await.expect("it is a group"), 12);
}

#[tokio::test(flavor = "current_thread")]
async fn a_damaged_log_counts_up_to_the_damage() {
    let scratch = Scratch::default();
    let directory = &*scratch;
    assert_eq!(add(directory, 5).await.expect("it is new"), 5);
    // After a crash, the log ends with an operation instead of a snapshot.
    let replica =
        ReplicaBuilder::new(ID, [ID], Counter::default()).data_dir(directory).start().await;
    let replica = replica.expect("it is there");
    assert_eq!(replica.client().request(7).await, Ok(12));
    replica.crash().await;
    let log = FileLog::new(directory);
    let whole = log.inspect().expect("it can be read").expect("a replica was there");
    let segment = directory.join("log-0000000000000001");
    let mut bytes = fs::read(&segment).expect("it is there");
    let last = bytes.iter().rposition(|byte| *byte != 0).expect("it has frames");
    bytes[last] ^= 1;
    fs::write(&segment, bytes).expect("there is room");
    let found = log.inspect().expect("it can be read").expect("a replica was there");
    assert!(found.op < whole.op, "{found:?}");
    assert!(found.damage.is_some_and(|what| what.contains("is damaged")));
    log.force(Counter::default()).await.expect("there is a beginning");
    assert!([5, 12].contains(&add(directory, 0).await.expect("it is a group")));
}

#[tokio::test(flavor = "current_thread")]
async fn a_copy_becomes_a_group_of_another_cluster() {
    let scratch = Scratch::default();
    let (original, copy) = (scratch.join("original"), scratch.join("copy"));
    assert_eq!(add(&original, 5).await.expect("it is new"), 5);
    let record = FileLog::new(&original).record().expect("it can be read").expect("it was used");
    let log = FileLog::new(&copy);
    let same = log.force_from(&original, ID, record.cluster, Counter::default()).await;
    assert!(same.is_err_and(|error| format!("{error:?}").contains("choose another cluster id")));
    let other = ClusterId(record.cluster.0 + 1);
    log.force_from(&original, ID, other, Counter::default()).await.expect("it is whole");
    let config = crate::Config { cluster: other, ..crate::Config::default() };
    let replica = ReplicaBuilder::new(ID, [ID], Counter::default()).config(config).data_dir(&copy);
    let replica = replica.start().await.expect("it is a group");
    assert_eq!(replica.client().request(1).await.expect("it is the whole group"), 6);
    replica.shutdown().await.expect("it runs");
    assert_eq!(add(&original, 1).await.expect("it was not touched"), 6);
    let snapshot = files(&copy)
        .into_iter()
        .find(|name| name.starts_with("snapshot-"))
        .expect("it began with one");
    let third = FileLog::new(scratch.join("third"));
    third
        .force_from(copy.join(snapshot), ID, ClusterId(77), Counter::default())
        .await
        .expect("it is whole");
    let fourth = FileLog::new(scratch.join("fourth"));
    let nothing = fourth
        .force_from(scratch.join("third/record"), ID, ClusterId(78), Counter::default())
        .await;
    assert!(nothing.is_err_and(|error| format!("{error:?}").contains("is not a backup")));
}

#[tokio::test(flavor = "current_thread")]
async fn a_restore_replaces_the_interrupted_first_write_of_a_replica_without_a_group() {
    let scratch = Scratch::default();
    let original = scratch.join("original");
    add(&original, 5).await.expect("it is new");

    // The file `record` is the last part of the first write.
    let target = scratch.join("target");
    let (transport, _arrived) = crate::InProcessNetwork::default().connect(ID, 1);
    let joiner = ReplicaBuilder::join(ID, [ReplicaId(1)], Counter::default()).transport(transport);
    let joiner = joiner.data_dir(&target).start().await.expect("it waits to be admitted");
    joiner.shutdown().await.expect("it runs");
    fs::remove_file(target.join("record")).expect("the first write was complete");

    let log = FileLog::new(&target);
    assert_eq!(log.record().expect("it can be read"), None);
    let record = log.force_from(&original, ID, ClusterId(77), Counter::default()).await;
    assert_eq!(record.expect("the directory has no data").cluster, ClusterId(77));
}
