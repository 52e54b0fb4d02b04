//! The groups of a node on disk: what they cost, and how they are found and started again.

use crate::common::{Directory, Journal, add, read};
use std::{fs, path::Path, time::Duration};
use tokio::{task::JoinSet, time::sleep};
use vsr_replica::{
    Handle, Node, NodeError, NodeNetwork, Reopened, ReplicaBuilder, ReplicaId, vsr_core::GroupId,
};
use vsr_test_support::{Disk, Fault};

const IDS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(2)];

fn nodes(directory: &Directory) -> [Node; 3] {
    let network = NodeNetwork::default();
    IDS.map(|id| network.node(id).data_dir(directory.0.join(id.to_string())))
}

fn alone(directory: &Path) -> Node {
    NodeNetwork::default().node(IDS[0]).data_dir(directory)
}

async fn start(node: &Node, group: u64, members: &[ReplicaId]) -> Handle<Journal> {
    let builder = ReplicaBuilder::new(node.id(), members.to_vec(), Journal::default());
    node.start(GroupId(group), builder).await.expect("the directory is good")
}

async fn reopen(node: &Node) -> Reopened<Journal> {
    node.reopen(|stored| stored.builder(Journal::default()))
        .await
        .expect("the directory can be listed")
}

async fn shutdown(nodes: &[Node]) {
    for node in nodes {
        node.shutdown().await.expect("nothing failed");
    }
}

#[tokio::test(start_paused = true)]
async fn groups_are_reopened_with_their_own_members_and_data() {
    let directory = Directory::new();
    let (first, reversed) = (nodes(&directory), [IDS[2], IDS[1], IDS[0]]);
    assert!(first[0].stored_groups().await.expect("a missing directory is empty").is_empty());
    let groups: [(u64, &[ReplicaId]); 3] = [(2, &IDS), (9, &IDS[..2]), (10, &reversed)];
    for (group, members) in groups {
        let mut replicas = Vec::new();
        for id in members {
            replicas.push(start(&first[id.0 as usize], group, members).await);
        }
        add(&replicas[0].client(), group).await.expect("there is a quorum");
    }
    shutdown(&first).await;

    let second = nodes(&directory);
    let stored = second[0].stored_groups().await.expect("the directory can be listed");
    let stored: Vec<_> =
        stored.iter().flatten().map(|stored| (stored.group.0, &stored.members[..])).collect();
    assert_eq!(stored, groups);
    let all = [reopen(&second[0]).await, reopen(&second[1]).await, reopen(&second[2]).await];
    assert_eq!(
        all.each_ref().map(|it| (it.replicas.len(), it.errors.len())),
        [(3, 0), (3, 0), (2, 0)]
    );
    for (group, replica) in &all[0].replicas {
        assert_eq!(read(&replica.client()).await, [group.0]);
    }
    let again = reopen(&second[0]).await;
    assert!(again.replicas.is_empty() && again.errors.is_empty(), "running groups are skipped");
    shutdown(&second).await;
}

#[tokio::test(start_paused = true)]
async fn a_learner_is_reopened() {
    let directory = Directory::new();
    let first = nodes(&directory);
    let voter = start(&first[0], 1, &IDS[..1]).await;
    let joining = ReplicaBuilder::join(IDS[1], [IDS[0]], Journal::default());
    let learner = first[1].start(GroupId(1), joining).await.expect("the directory is new");
    add(&voter.client(), 1).await.expect("it is its own quorum");
    voter.change(voter.members().now.change().learner(IDS[1], "")).await.expect("the learner runs");
    let applies_all = async |voter: &Handle<Journal>, learner: &Handle<Journal>| {
        let mut watch = learner.watch_status();
        while watch.latest().protocol.applied < voter.status().protocol.applied {
            watch.next().await.expect("the learner runs");
        }
    };
    add(&voter.client(), 2).await.expect("it is its own quorum");
    applies_all(&voter, &learner).await;
    shutdown(&first).await;

    let second = nodes(&directory);
    let [voter, learner] = [reopen(&second[0]).await, reopen(&second[1]).await]
        .map(|mut it| it.replicas.remove(&GroupId(1)).unwrap_or_else(|| panic!("{:?}", it.errors)));
    assert_eq!(add(&voter.client(), 3).await, Ok(3));
    applies_all(&voter, &learner).await;
    shutdown(&second).await;
}

#[tokio::test(start_paused = true)]
async fn each_bad_entry_has_its_own_error_and_hides_no_group() {
    let directory = Directory::new();
    let (node, path) = (alone(&directory.0), |name: &str| directory.0.join(name));
    for group in 1..=6 {
        add(&start(&node, group, &IDS[..1]).await.client(), group)
            .await
            .expect("it is its own quorum");
    }
    // The other members never start.
    start(&node, 7, &IDS).await;
    node.shutdown().await.expect("nothing failed");
    let spoil = || {
        fs::write(path("group-2/record"), [1; 8192])?;
        fs::remove_file(path("group-3/record"))?;
        fs::rename(path("group-4"), path("group-40"))?;
        fs::write(path("group-5/types"), [0xff; 100])?;
        fs::write(path("group-9"), "a file")?;
        ["group-8", "group-01", "lost+found"]
            .into_iter()
            .try_for_each(|name| fs::create_dir(path(name)))
    };
    spoil().expect("the files can be changed");

    let node = alone(&directory.0);
    let reopened = reopen(&node).await;
    assert_eq!(node.groups(), [GroupId(1), GroupId(6)]);
    let errors: Vec<_> = reopened.errors.iter().map(NodeError::to_string).collect();
    let expected = [
        "group-01 is not a group of this node, because its name is not",
        "group-2/record are damaged",
        "holds a log but no file `record`",
        "group-7 stopped before it had formed or joined the group",
        "group-8 stopped before it had formed or joined the group",
        "group-9 is not a group of this node, because it is not a directory",
        "group-40 is not a group of this node, because it holds R0 of",
        "group-5/types",
    ];
    assert_eq!(errors.len(), expected.len(), "{errors:#?}");
    for (error, expected) in errors.iter().zip(expected) {
        assert!(error.replace('\\', "/").contains(expected), "{error}");
    }
    // The advice for an incomplete group works.
    assert_eq!(add(&start(&node, 8, &IDS[..1]).await.client(), 8).await, Ok(1));
    start(&node, 7, &IDS).await;
    assert_eq!(reopen(&node).await.errors.len(), expected.len() - 2);
    node.shutdown().await.expect("nothing failed");

    let other = NodeNetwork::default().node(IDS[1]).data_dir(&directory.0);
    assert!(
        other
            .stored_groups()
            .await
            .expect("the directory can be listed")
            .iter()
            .all(Result::is_err)
    );
}

#[tokio::test]
async fn a_data_directory_that_is_unset_or_a_file_is_an_error() {
    let error =
        NodeNetwork::default().node(IDS[0]).stored_groups().await.expect_err("it has no directory");
    assert!(error.to_string().contains("call `Node::data_dir` first"), "{error}");
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml");
    let error = alone(&file).stored_groups().await.expect_err("it is a file");
    assert!(
        matches!(error, NodeError::DataDir { .. }) && error.to_string().contains("Cargo.toml"),
        "{error}"
    );
}

#[cfg(unix)]
#[tokio::test(start_paused = true)]
async fn a_small_group_allocates_little_disk_space() {
    use std::os::unix::fs::MetadataExt as _;
    let directory = Directory::new();
    for item in 0..3 {
        let node = alone(&directory.0);
        add(&start(&node, 1, &IDS[..1]).await.client(), item).await.expect("it is its own quorum");
        node.shutdown().await.expect("nothing failed");
        let files = directory
            .files("group-1", "")
            .into_iter()
            .map(|file| fs::metadata(file).expect("it exists"));
        let bytes: u64 = files.map(|file| file.len().max(file.blocks() * 512)).sum();
        assert!(bytes <= 512 << 10, "{bytes}");
    }
}

#[test]
fn writes_need_no_blocking_thread_and_outlive_their_runtime() {
    let directory = Directory::new();
    for item in 0..2 {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .max_blocking_threads(1)
            .enable_all()
            .build();
        // The runtime is dropped while its replica runs, which must unlock the directory for the next one.
        let runtime = runtime.expect("a runtime can be built");
        let _running = runtime.block_on(async {
            let node = alone(&directory.0);
            let replica = start(&node, 1, &IDS[..1]).await;
            let (_release, released) = std::sync::mpsc::channel::<()>();
            tokio::task::spawn_blocking(move || released.recv());
            assert_eq!(add(&replica.client(), item).await, Ok(item + 1));
            node
        });
        drop(runtime);
    }
}

#[tokio::test(start_paused = true)]
async fn few_groups_start_at_a_time_and_those_that_hang_do_not_block_the_rest() {
    let (node, disk) = (NodeNetwork::default().node(IDS[0]), Disk::with(Fault::HangsAtOpen));
    let mut starting = JoinSet::new();
    for group in 0..40 {
        let builder =
            ReplicaBuilder::new(IDS[0], [IDS[0]], Journal::default()).storage(disk.clone());
        let node = node.clone();
        starting.spawn(async move { node.start(GroupId(group), builder).await });
    }
    sleep(Duration::from_millis(500)).await;
    assert_eq!(disk.openings(), 16);
    assert_eq!(add(&start(&node, 40, &IDS[..1]).await.client(), 0).await, Ok(1));
    assert_eq!(disk.openings(), 40);
}
