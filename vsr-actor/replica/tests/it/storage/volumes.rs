//! Replicas whose volume is mounted late, is full, hangs, or loses power.
#![cfg(unix)]

use crate::common::Directory;
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
    sync::mpsc,
    thread,
    time::Duration,
};
use tokio::{task::yield_now, time::timeout};
use vsr_replica::{
    Durability, ErrorChain, FileLog, Handle, LogStorage, ReplicaBuilder, ReplicaError, ReplicaId,
    prelude::*,
};
use vsr_test_support::{Disk, Fault};

const ID: ReplicaId = ReplicaId(0);

/// Only a failing test waits this long.
const PATIENCE: Duration = Duration::from_secs(8);

/// Validates its text, so the layout of what follows it is only seen in a real value.
#[derive(Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Iban(String);

impl TryFrom<String> for Iban {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text.starts_with("DE") { Ok(Self(text)) } else { Err("not an IBAN") }
    }
}

#[derive(Serialize, Deserialize)]
enum Operation {
    Add(u64),
    /// The first one changes the file `types`.
    AddFrom(Iban, u64),
}

fn new_kind(amount: u64) -> Operation {
    Operation::AddFrom(Iban("DE02".into()), amount)
}

#[derive(Default, Serialize, Deserialize)]
struct Total(u64);

impl StateMachine for Total {
    type Operation = Operation;
    type Reply = u64;

    fn handle_commit(&mut self, _: &Commit, operation: Operation) -> u64 {
        let (Operation::Add(amount) | Operation::AddFrom(_, amount)) = operation;
        self.0 += amount;
        self.0
    }
}

async fn start(storage: impl LogStorage) -> Result<Handle<Total>, ReplicaError> {
    ReplicaBuilder::new(ID, [ID], Total::default()).storage(storage).start().await
}

/// Starts a replica, and adds 1.
async fn serving(storage: impl LogStorage) -> Handle<Total> {
    let replica = start(storage).await.expect("the storage is new");
    assert_eq!(replica.client().request(Operation::Add(1)).await, Ok(1));
    replica
}

/// Imitates a mount: the path leads to another directory, and open files stay where they are.
fn mount_over(data: &Path) -> PathBuf {
    let covered = data.with_file_name("covered");
    fs::rename(data, &covered).expect("it exists");
    fs::create_dir(data).expect("there is room");
    covered
}

#[tokio::test]
async fn a_replica_stops_when_a_volume_is_mounted_over_its_directory() {
    for operation in [Operation::Add(2), new_kind(2)] {
        let root = Directory::new();
        let data = root.0.join("data");
        let replica = serving(FileLog::new(&data)).await;
        let covered = mount_over(&data);
        let client = replica.client();
        let error = tokio::select! {
            ended = replica.join() => ended.expect_err("it has failed"),
            Ok(total) = client.request(operation) => panic!("{total} was acknowledged"),
        };
        let text = ErrorChain(&error).to_string();
        assert!(text.contains("no longer the directory that the replica opened"), "{text}");
        assert!(matches!(error, ReplicaError::Storage(error) if error.needs_a_person()));
        assert_eq!(fs::read_dir(&data).expect("it exists").count(), 0, "the volume is untouched");
        let replica = start(FileLog::new(covered)).await.expect("all files are in one place");
        assert!(replica.client().request(Operation::Add(0)).await.is_ok_and(|total| total >= 1));
    }
}

#[tokio::test]
async fn a_shutdown_writes_nothing_to_a_volume_that_was_mounted_late() {
    let root = Directory::new();
    let data = root.0.join("data");
    let replica = serving(FileLog::new(&data)).await;
    mount_over(&data);
    drop(replica.shutdown().await);
    assert_eq!(fs::read_dir(&data).expect("it exists").count(), 0);
}

/// Runs `test` in a child process that has few file descriptors. Returns true in that child.
fn is_child_with_few_descriptors(test: &str) -> bool {
    if std::env::var_os("HAS_FEW_DESCRIPTORS").is_some() {
        return true;
    }
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -n 128 && exec \"$0\" --exact \"storage::volumes::$1\""]);
    command
        .arg(std::env::current_exe().expect("it runs"))
        .arg(test)
        .env("HAS_FEW_DESCRIPTORS", "1");
    let output = command.output().expect("there is a shell");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("ok. 1 passed"), "{text}");
    false
}

/// Takes all free descriptors until the storage stalls, including those that other threads release.
async fn stall(replica: &Handle<Total>) -> Vec<File> {
    let mut taken = Vec::new();
    loop {
        taken.extend(std::iter::from_fn(|| File::open("/dev/null").ok()));
        if replica.status().storage_stalled.is_some() {
            return taken;
        }
        tokio::select! {
            biased;
            ended = replica.join() => panic!("the replica has stopped: {ended:?}"),
            () = yield_now() => {}
        }
    }
}

#[tokio::test]
async fn a_new_layout_is_stored_once_there_are_descriptors() {
    if !is_child_with_few_descriptors("a_new_layout_is_stored_once_there_are_descriptors") {
        return;
    }
    let data = Directory::new();
    let replica = serving(FileLog::new(&data.0)).await;
    let (client, before) = (replica.client(), fs::read(data.0.join("types")).expect("it exists"));
    let taken: Vec<_> = std::iter::from_fn(|| File::open("/dev/null").ok()).collect();
    assert_eq!(client.request(new_kind(2)).await, Ok(3));
    drop(taken);
    let stored = async {
        while fs::read(data.0.join("types")).expect("it exists") == before {
            yield_now().await;
        }
    };
    timeout(PATIENCE, stored).await.expect("the replica keeps trying");
}

#[tokio::test]
async fn a_shutdown_gives_up_the_writes_of_a_stalled_storage() {
    if !is_child_with_few_descriptors("a_shutdown_gives_up_the_writes_of_a_stalled_storage") {
        return;
    }
    for operation in [Operation::Add, new_kind] {
        let data = Directory::new();
        let replica = serving(FileLog::new(&data.0)).await;
        let client = replica.client();
        let writing =
            tokio::spawn(async move { while client.request(operation(1)).await.is_ok() {} });
        let taken = stall(&replica).await;
        timeout(PATIENCE, replica.shutdown()).await.expect("it ends").expect("nothing was lost");
        writing.abort();
        drop(taken);
        start(FileLog::new(&data.0)).await.expect("the directory is unlocked and intact");
    }
}

#[test]
fn a_disk_that_hangs_under_the_types_file_blocks_no_other_replica() {
    let (hanging, healthy) = (Directory::new(), Directory::new());
    let (paths, (tell, told)) = ([hanging.0.clone(), healthy.0.clone()], mpsc::channel());
    thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("it is small");
        runtime.block_on(async {
            let (one, other) =
                (serving(FileLog::new(&paths[0])).await, serving(FileLog::new(&paths[1])).await);
            // Opening a pipe without a reader blocks, as a disk that hangs does.
            let made = Command::new("mkfifo").arg(paths[0].join("types.new")).status();
            assert!(made.is_ok_and(|it| it.success()));
            one.client().request(new_kind(2)).await.expect("the log works");
            for _ in 0..20 {
                other.client().request(Operation::Add(1)).await.expect("its disk works");
            }
            tell.send(one.client().read_linearizable(|total| total.0).await)
                .expect("the test waits");
        });
    });
    assert_eq!(told.recv_timeout(PATIENCE), Ok(Ok(3)));
    // This releases the blocked thread.
    drop(File::options().read(true).write(true).open(hanging.0.join("types.new")));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_ends_with_an_error_if_the_disk_hangs() {
    let replica = serving(Disk::with(Fault::HangsAtClose)).await;
    let ended = timeout(Duration::from_secs(15), replica.shutdown()).await.expect("it ends");
    let text = ErrorChain(&ended.expect_err("the storage was not closed")).to_string();
    assert!(text.contains("check the disk"), "{text}");
}

#[tokio::test]
async fn a_group_of_one_is_damaged_after_a_power_loss_until_it_is_forced() {
    let data = Directory::new();
    let log = || FileLog::new(&data.0).durability(Durability::Interval(Duration::from_millis(100)));
    let damage = || log().inspect().expect("it is readable").expect("it was used").damage;
    serving(log()).await.shutdown().await.expect("it runs");
    assert_eq!(damage(), None);
    fs::write(data.0.join("unflushed"), "an earlier boot").expect("there is room");
    assert!(damage().is_some_and(|what| what.contains("fsynced")));
    // The start gives the log up, and replaces the marker.
    let refused = async { start(log()).await?.join().await };
    refused.await.expect_err("no other replica has the log");
    assert!(damage().is_some());
    log().force(Total::default()).await.expect("the log is readable");
    assert_eq!(damage(), None);
    let replica = start(log()).await.expect("it is a group again");
    assert_eq!(replica.client().request(Operation::Add(2)).await, Ok(3));
}

#[tokio::test]
async fn a_missing_segment_or_snapshot_is_damage() {
    for prefix in ["log-", "snapshot-"] {
        let data = Directory::new();
        FileLog::new(&data.0)
            .seed(ID, &vsr_replica::Config::default(), Total(1))
            .await
            .expect("it is new");
        data.files("", prefix).iter().for_each(|file| fs::remove_file(file).expect("it exists"));
        let found = FileLog::new(&data.0).inspect().expect("it is readable").expect("it was used");
        assert!(found.damage.is_some(), "{prefix}");
    }
}
