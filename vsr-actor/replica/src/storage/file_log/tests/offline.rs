//! Offline operations touch only the log's own files, and an interrupted one is never mistaken for an empty
//! directory.

use super::{
    super::FileLog,
    forcing::{ID, add, epoch, files, moved},
};
use crate::{Backup, Config, ErrorChain, ReplicaError, doc_example::Counter};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};
use vsr_core::{ClusterId, Record};
use vsr_test_support::Directory as Scratch;

/// Most of them start like the name of one of the log's files.
const FOREIGN: [&str; 8] = [
    "notes.txt",
    "log-rotation.conf",
    "snapshot-monday",
    "spare-keys",
    "stage-plan.md",
    "before-upgrade/record",
    "forced/notes.txt",
    "lost+found/#12",
];

fn write_foreign(directory: &Path, names: &[&str]) {
    for path in names.iter().map(|name| directory.join(name)) {
        fs::create_dir_all(path.parent().expect("a parent")).expect("writable");
        fs::write(path, "foreign").expect("writable");
    }
}

fn assert_foreign(directory: &Path, names: &[&str], after: &str) {
    for name in names {
        assert!(directory.join(name).exists(), "{name} is gone after {after}");
    }
}

/// All files below a directory, with their checksums.
fn tree(directory: &Path) -> BTreeMap<PathBuf, u64> {
    let mut found = BTreeMap::new();
    for path in
        fs::read_dir(directory).expect("readable").map(|entry| entry.expect("readable").path())
    {
        if path.is_dir() {
            found.extend(tree(&path));
        } else {
            let sum = vsr_core::checksum(&fs::read(&path).expect("readable"));
            found.insert(path, sum);
        }
    }
    found
}

async fn seed(directory: &Path, total: i64) -> Result<Record, ReplicaError> {
    FileLog::new(directory).seed(ID, &Config::default(), Counter { total }).await
}

/// A snapshot file whose counter is 5.
async fn snapshot(scratch: &Scratch) -> PathBuf {
    let directory = scratch.join("source");
    seed(&directory, 5).await.expect("an empty directory");
    directory.join(
        files(&directory).iter().find(|name| name.starts_with("snapshot-")).expect("a snapshot"),
    )
}

#[tokio::test]
async fn foreign_files_stay_in_place() {
    let scratch = Scratch::default();
    let (directory, log) = (&*scratch, FileLog::new(&*scratch));
    write_foreign(directory, &FOREIGN);
    seed(directory, 5).await.expect("foreign files are ignored");
    assert_foreign(directory, &FOREIGN, "seed");
    assert_eq!(add(directory, 1).await.expect("it starts"), 6);
    assert_foreign(directory, &FOREIGN, "a start");
    log.force(Counter::default()).await.expect("a whole log");
    assert_foreign(directory, &FOREIGN, "force");
    assert_eq!(add(directory, 1).await.expect("it starts"), 7);
    log.lose_log().expect("not in use");
    assert_foreign(directory, &FOREIGN, "lose_log");
    log.wipe().expect("not in use");
    assert_foreign(directory, &FOREIGN, "wipe");
    assert_eq!(tree(directory).len(), FOREIGN.len() + 1, "only the lock is left of the log");
}

#[tokio::test]
async fn an_interrupted_seed_stops_the_replica_until_it_is_repeated() {
    // The second file is what earlier releases leave.
    for left in ["forced.new/stage-1", "stage-1"] {
        let scratch = Scratch::default();
        let directory = &*scratch;
        write_foreign(directory, &[left]);
        for _ in 0..2 {
            let error = add(directory, 1).await.expect_err("the state is incomplete");
            assert!(ErrorChain(&error).to_string().contains("did not finish"), "{error}");
            assert!(matches!(error, ReplicaError::Storage(error) if error.needs_a_person()));
        }
        assert_eq!(FileLog::new(directory).record().expect("readable"), None);
        seed(directory, 5).await.expect("it can be repeated");
        assert_eq!(add(directory, 1).await.expect("it starts"), 6);
        assert!(
            tree(directory).keys().all(|path| path.parent() == Some(directory)),
            "nothing is left below"
        );
    }
}

#[tokio::test]
async fn a_cancelled_seed_stops_the_replica() {
    let scratch = Scratch::default();
    // It is polled once, and dropped where it first waits.
    tokio::select! {
        biased;
        seeded = seed(&scratch, 5) => panic!("{seeded:?}"),
        () = async {} => {}
    }
    add(&scratch, 1).await.expect_err("the state is incomplete");
}

#[tokio::test]
async fn a_restore_that_cannot_read_its_source_leaves_no_mark() {
    let scratch = Scratch::default();
    let (cut, directory) = (scratch.join("cut"), scratch.join("new"));
    let bytes = fs::read(snapshot(&scratch).await).expect("readable");
    fs::write(&cut, &bytes[..bytes.len() - 1]).expect("writable");
    let log = FileLog::new(&directory);
    let error = log
        .force_from(&cut, ID, ClusterId(7), Counter::default())
        .await
        .expect_err("it is cut off");
    assert!(ErrorChain(&error).to_string().contains("truncated"), "{error}");
    assert_eq!(add(&directory, 1).await.expect("the directory is empty"), 1);
    seed(&directory, 5).await.expect_err("the directory is in use");
    assert_eq!(add(&directory, 1).await.expect("the seed changed nothing"), 2);
}

#[tokio::test]
async fn a_second_force_keeps_the_files_of_the_first() {
    let scratch = Scratch::default();
    let directory = &*scratch;
    add(directory, 5).await.expect("an empty directory");
    let (log, old) = (FileLog::new(directory), files(directory));
    let first = log.force(Counter::default()).await.expect("a whole log");
    let aside = directory.join(format!("before-{}", epoch(&first)));
    // The operator undoes the force with a copy of the old files, and forces again.
    files(directory)
        .iter()
        .for_each(|name| fs::remove_file(directory.join(name)).expect("it exists"));
    for name in &old {
        fs::copy(aside.join(name), directory.join(name)).expect("it exists");
    }
    add(directory, 1).await.expect("the old group");
    let kept = tree(&aside);
    log.force(Counter::default()).await.expect("a whole log");
    assert_eq!(tree(&aside), kept);
    assert_eq!(add(directory, 1).await.expect("it starts"), 7);
}

#[tokio::test]
async fn a_force_that_an_earlier_release_left_half_done_is_finished() {
    let scratch = Scratch::default();
    let directory = &*scratch;
    add(directory, 5).await.expect("an empty directory");
    let (log, old) = (FileLog::new(directory), files(directory));
    let record = log.force(Counter::default()).await.expect("a whole log");
    let aside = directory.join(format!("before-{}", epoch(&record)));
    // It moved some old files and a foreign one, and then failed at `lost+found`.
    moved(directory, &directory.join("forced"), &files(directory));
    moved(&aside, directory, &old[1..]);
    write_foreign(&aside, &["secured"]);
    write_foreign(directory, &["lost+found/#12"]);

    let before = tree(directory);
    assert_eq!(log.inspect().expect("readable").expect("a replica").record, record);
    assert_eq!(tree(directory), before, "inspect changes nothing");
    assert_eq!(log.force(Counter::default()).await.expect("it finishes"), record);
    assert_foreign(directory, &["secured", "lost+found/#12"], "the repair");
    assert_eq!(files(&aside).len(), old.len());
    assert_eq!(add(directory, 1).await.expect("it starts"), 6);
}

#[tokio::test]
async fn reading_a_copy_creates_no_lock_file() {
    let scratch = Scratch::default();
    let copy = scratch.join("copy");
    add(&copy, 5).await.expect("an empty directory");
    fs::remove_file(copy.join("lock")).expect("it exists");
    let before = tree(&copy);
    let log = FileLog::new(scratch.join("new"));
    log.force_from(&copy, ID, ClusterId(7), Counter::default()).await.expect("a whole log");
    assert_eq!(tree(&copy), before);
}

#[cfg(unix)]
#[tokio::test]
async fn a_backup_is_read_from_a_pipe() {
    use std::{io::Write as _, os::fd::AsRawFd as _};
    let scratch = Scratch::default();
    let bytes = fs::read(snapshot(&scratch).await).expect("readable");
    let through_a_pipe = |bytes: &[u8]| {
        let (reader, mut writer) = std::io::pipe().expect("a pipe");
        writer.write_all(bytes).expect("it fits into the pipe's buffer");
        drop(writer);
        Backup::load(format!("/dev/fd/{}", reader.as_raw_fd()), Counter::default())
    };
    assert_eq!(through_a_pipe(&bytes).expect("a whole backup").1.total, 5);
    let error = through_a_pipe(&bytes[..bytes.len() - 1]).map(drop).expect_err("it is cut off");
    assert!(ErrorChain(&error).to_string().contains("truncated"), "{error}");
}

#[tokio::test]
async fn a_group_that_never_had_an_operation_is_forced_but_a_lost_log_is_not() {
    let scratch = Scratch::default();
    let cluster = crate::Cluster::builder(2, Counter::default).data_dir(&*scratch).start().await;
    let cluster = cluster.expect("a valid configuration");
    for id in cluster.ids() {
        cluster
            .handle(*id)
            .expect("it runs")
            .client()
            .read_linearizable(|_| ())
            .await
            .expect("a quorum");
    }
    cluster.shutdown().await.expect("healthy replicas");
    let [first, second] = ["replica-0", "replica-1"].map(|name| FileLog::new(scratch.join(name)));
    assert_eq!(first.inspect().expect("readable").expect("a replica").op.0, 0);
    first.force(Counter::default()).await.expect("its log is whole");
    assert_eq!(add(first.directory(), 1).await.expect("it starts"), 1);
    second.lose_log().expect("not in use");
    let error = second.force(Counter::default()).await.expect_err("it may have had operations");
    assert!(ErrorChain(&error).to_string().contains("lost or damaged"), "{error}");
}
