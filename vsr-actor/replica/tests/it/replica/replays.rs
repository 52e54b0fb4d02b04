//! A state machine whose `handle_commit` has changed since its log was written.

use crate::common::{
    Directory,
    machines::{IDS, Machines},
};
use std::{collections::HashMap, time::Duration};
use tokio::time::sleep;
use vsr_replica::{ClusterError, ErrorChain, ReplicaBuilder, ReplicaError, ReplicaId, prelude::*};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Default, Serialize, Deserialize)]
#[serde(rename = "Bank")]
struct Bank<const FEE: u64, const VERSION: u32 = 0> {
    cents: u64,
}

impl<const FEE: u64, const VERSION: u32> StateMachine for Bank<FEE, VERSION> {
    type Operation = u64;
    type Reply = u64;
    const VERSION: u32 = VERSION;
    const NAMED_SINCE: Option<u32> = Some(0);

    fn handle_commit(&mut self, _: &Commit, cents: u64) -> u64 {
        self.cents += cents - FEE;
        self.cents
    }
}

async fn alone<M: StateMachine + Default>(
    directory: &Directory,
) -> Result<Cluster<M>, ClusterError> {
    Cluster::builder(1, M::default).data_dir(&directory.0).start().await
}

/// Leaves a log with deposits of 100 in total.
async fn crashed() -> Directory {
    let directory = Directory::new();
    let cluster = alone::<Bank<0>>(&directory).await.unwrap();
    for _ in 0..10 {
        cluster.client().request(10).await.unwrap();
    }
    // The replica notes its digests ten times a second.
    sleep(SECOND).await;
    cluster.crash(ReplicaId(0)).await.unwrap();
    directory
}

fn refusal<T>(started: Result<T, ClusterError>) -> String {
    ErrorChain(&started.err().expect("it does not start")).to_string()
}

#[tokio::test(start_paused = true)]
async fn a_replay_with_other_results_is_refused_and_the_advice_works() {
    let directory = crashed().await;
    for _ in 0..2 {
        let error = refusal(alone::<Bank<1>>(&directory).await);
        assert!(error.contains("Start the previous binary and stop it gracefully"), "{error}");
    }
    let error = refusal(alone::<Bank<1, 1>>(&directory).await);
    assert!(error.contains("replays the log with other results"), "{error}");

    alone::<Bank<0>>(&directory).await.unwrap().shutdown().await.unwrap();
    let cluster = alone::<Bank<1>>(&directory).await.unwrap();
    assert_eq!(cluster.client().request(10).await, Ok(109));
}

#[tokio::test(start_paused = true)]
async fn without_the_note_the_new_results_are_accepted() {
    let directory = crashed().await;
    let error = refusal(alone::<Bank<1>>(&directory).await);
    std::fs::remove_file(error.rsplit_once("remove ").unwrap().1).unwrap();
    let cluster = alone::<Bank<1>>(&directory).await.unwrap();
    assert_eq!(cluster.client().request(10).await, Ok(99));
}

#[tokio::test(start_paused = true)]
async fn a_canary_with_a_higher_version_that_differs_from_the_majority_stops() {
    let mut machines = Machines::new();
    machines.config.replicated.digest_interval_ops = 4;
    let olds = [machines.start::<Bank<0>>(IDS[0]).await, machines.start::<Bank<0>>(IDS[1]).await];
    let canary = machines.start::<Bank<1, 1>>(IDS[2]).await;
    for _ in 0..6 {
        olds[0].client().request(10).await.unwrap();
    }
    let stopped = tokio::time::timeout(60 * SECOND, canary.join()).await.expect("it stops");
    assert!(matches!(stopped, Err(ReplicaError::Fenced(_))), "{stopped:?}");
    assert_eq!(olds[0].client().request(10).await, Ok(70));
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename = "Bank")]
struct WithOwner {
    cents: u64,
    #[serde(default)]
    owner: Option<String>,
}

impl StateMachine for WithOwner {
    type Operation = u64;
    type Reply = u64;
    const NAMED_SINCE: Option<u32> = Some(0);

    fn handle_commit(&mut self, _: &Commit, cents: u64) -> u64 {
        self.owner.get_or_insert_with(|| "Ada".into());
        self.cents += cents;
        self.cents
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_keeps_a_dropped_field_or_is_refused() {
    for (operations, is_kept) in [(1, true), (40, false)] {
        let mut machines = Machines::new();
        let olds = machines.start_all::<WithOwner>().await;
        olds[0].client().request(10).await.unwrap();
        sleep(SECOND).await;
        olds[2].shutdown().await.unwrap();
        // Only with enough operations does the canary take a snapshot.
        let canary = machines.start::<Bank<0, 1>>(IDS[2]).await;
        for _ in 0..operations {
            olds[0].client().request(10).await.unwrap();
        }
        sleep(SECOND).await;
        canary.shutdown().await.unwrap();

        match machines.try_start::<WithOwner>(IDS[2]).await {
            Ok(replica) if is_kept => {
                let owner = replica.client().read_linearizable(|bank| bank.owner.clone()).await;
                assert_eq!(owner, Ok(Some("Ada".into())));
            }
            Err(error) if !is_kept => {
                let error = ErrorChain(&error).to_string();
                assert!(error.contains("lacks the field `owner`"), "{error}");
            }
            other => panic!("after {operations} operations: {:?}", other.map(drop)),
        }
    }
}

#[tokio::test]
async fn a_graceful_stop_under_load_leaves_no_log_to_replay() {
    let (directory, id) = (Directory::new(), ReplicaId(0));
    let replica = ReplicaBuilder::new(id, [id], Bank::<0>::default()).data_dir(&directory.0);
    let replica = replica.start().await.unwrap();
    let client = replica.client();
    let load = tokio::spawn(async move { while client.request(10).await.is_ok() {} });
    while replica.client().request(10).await.unwrap() < 1000 {}
    replica.shutdown().await.unwrap();
    load.abort();
    let status = replica.status().protocol;
    assert_eq!(status.snapshot, status.applied);
    let changed = ReplicaBuilder::new(id, [id], Bank::<1>::default()).data_dir(&directory.0);
    changed.start().await.unwrap();
}

/// Replies with all balances, which each run encodes in another order.
#[derive(Default, Serialize, Deserialize)]
struct Balances<const FEE: u64>(HashMap<u64, u64>);

impl<const FEE: u64> StateMachine for Balances<FEE> {
    type Operation = u64;
    type Reply = HashMap<u64, u64>;

    fn handle_commit(&mut self, _: &Commit, account: u64) -> Self::Reply {
        *self.0.entry(account).or_default() += 5 - FEE;
        self.0.clone()
    }
}

/// Makes 20 deposits and crashes. Returns the sum of the balances.
async fn deposit_and_crash(directory: &Directory) -> u64 {
    let mut config = vsr_replica::Config::default();
    // No round ends at a snapshot, which would leave nothing to replay.
    config.limits.snapshot_interval_ops = 35;
    let builder = Cluster::builder(1, Balances::<0>::default).config(config).data_dir(&directory.0);
    let cluster = builder.start().await.unwrap();

    let mut balances = HashMap::new();
    for account in 0..20 {
        balances = cluster.client().request(account).await.unwrap();
        sleep(SECOND).await;
    }
    cluster.crash(ReplicaId(0)).await.unwrap();
    balances.values().sum()
}

#[tokio::test(start_paused = true)]
async fn replies_with_a_hash_map_pass_the_check_unless_their_values_differ() {
    let directory = Directory::new();
    // The later rounds start from snapshots.
    for round in 1..=4 {
        assert_eq!(deposit_and_crash(&directory).await, 100 * round);
        let error = refusal(alone::<Balances<1>>(&directory).await);
        assert!(error.contains("replays the log with other results"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn replies_with_a_hash_map_pass_with_the_note_of_an_earlier_release() {
    type EarlierFields = ([u8; 12], u64, u128, (u32, u64, Option<u128>), (u32, u64));

    let directory = Directory::new();
    deposit_and_crash(&directory).await;

    let file = directory.0.join("replica-0/applied");
    let mut note = std::fs::read(&file).unwrap();
    let (_, length): (EarlierFields, _) =
        bincode::decode_from_slice(&note, bincode::config::standard()).unwrap();
    note.truncate(length);
    note.resize(120, 0);
    note.extend(vsr_core::checksum(&note).to_le_bytes());
    std::fs::write(file, note).unwrap();

    assert_eq!(deposit_and_crash(&directory).await, 200);
}

#[tokio::test(start_paused = true)]
async fn replicas_whose_hash_maps_have_one_order_by_chance_do_not_outvote_the_third() {
    for _ in 0..10 {
        let mut config = vsr_replica::Config::default();
        config.replicated.digest_interval_ops = 4;
        let cluster =
            Cluster::builder(3, Balances::<0>::default).config(config).start().await.unwrap();
        let client = cluster.client();
        for account in [0, 0, 1, 1, 1] {
            client.request(account).await.unwrap();
        }
        sleep(10 * SECOND).await;
        cluster.shutdown().await.expect("no replica has stopped");
    }
}

/// Replies with a list in the order of a `HashMap`. `BUILD` stands for a changed binary.
#[derive(Default, Serialize, Deserialize)]
struct Listing<const BUILD: u8>(HashMap<u64, ()>);

impl<const BUILD: u8> StateMachine for Listing<BUILD> {
    type Operation = u64;
    type Reply = Vec<u64>;

    fn handle_commit(&mut self, _: &Commit, account: u64) -> Vec<u64> {
        self.0.insert(account, ());
        self.0.keys().copied().collect()
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_unchanged_program_may_reorder_a_list() {
    let directory = Directory::new();
    let cluster = alone::<Listing<0>>(&directory).await.unwrap();
    for account in 0..20 {
        cluster.client().request(account).await.unwrap();
    }
    sleep(SECOND).await;
    cluster.crash(ReplicaId(0)).await.unwrap();

    assert!(refusal(alone::<Listing<1>>(&directory).await).contains("other results"));
    alone::<Listing<0>>(&directory).await.unwrap();
}
