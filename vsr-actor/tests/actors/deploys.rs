//! Handlers that change between binaries, or are not deterministic.

use super::*;
use crate::common::{
    Directory,
    machines::{IDS, Machines},
};
use std::{
    collections::HashSet,
    hash::{BuildHasher, RandomState},
};
use vsr_actor::{Handle, Snapshot, StateMachine};

/// Each build has another handler for the same stored types.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Order<const BUILD: u8> {
    cents: u64,
    ids: HashSet<u64>,
}

#[derive(Serialize, Deserialize)]
struct Pay<const BUILD: u8>(u64);

impl<const BUILD: u8> Effect for Pay<BUILD> {
    const NAME: &str = "pay";
    type Actor = Order<BUILD>;
    type Output = ();
}

impl<const BUILD: u8> vsr_actor::actors::Publish for Order<BUILD> {
    type Event = u64;
}

impl<const BUILD: u8> Actor for Order<BUILD> {
    const NAME: &str = "order";
    type Message = u64;
    type Reply = u64;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, cents: u64) -> u64 {
        assert!(BUILD > 0 || cents != 13, "the bug of the first build");
        if BUILD > 0 {
            cx.publish(cents);
        }
        cx.effect(Pay(cents));
        self.ids.insert(RandomState::new().hash_one(cents));
        self.cents += cents;
        self.cents
    }
}

type Shop<const BUILD: u8> = Actors<Order<BUILD>>;

async fn keys(system: &ActorSystem) -> Vec<Position> {
    system.effects(None).await.unwrap().iter().map(|effect| effect.id).collect()
}

async fn snapshot_at<M: StateMachine>(replica: &Handle<M>, op: vsr_actor::OpNumber) -> Vec<u8> {
    while replica.status().protocol.commit < op {
        sleep(SECOND).await;
    }
    let write = |state: &M| {
        let mut bytes = Vec::new();
        Snapshot::snapshot(state).write(&mut bytes).unwrap();
        bytes
    };
    replica.client().read_stale(write).await.unwrap().value
}

#[tokio::test(start_paused = true)]
async fn a_changed_handler_does_not_change_the_log_that_a_crash_has_left() {
    let directory = Directory::new();
    let cluster =
        Cluster::builder(3, Shop::<0>::default).data_dir(&directory.0).start().await.unwrap();
    let system = ActorSystem::new(cluster.client());
    let ada = system.actor::<Order<0>>("ada");
    assert_eq!(ada.request(5).await, Ok(5));
    assert_eq!(ada.request(13).await, Err(Failure::Panicked.into()));
    assert_eq!(ada.request(7).await, Ok(12));
    let before = (keys(&system).await, ada.state().await.unwrap().0.ids);
    for id in cluster.ids() {
        cluster.crash(*id).await.unwrap();
    }
    drop(cluster);

    let cluster =
        Cluster::builder(3, Shop::<1>::default).data_dir(&directory.0).start().await.unwrap();
    assert!(
        cluster.statuses().iter().all(|status| status.protocol.snapshot.0 == 0),
        "the log is replayed"
    );
    let system = ActorSystem::new(cluster.client());
    let ada = system.actor::<Order<1>>("ada");
    assert_eq!((keys(&system).await, ada.state().await.unwrap().0.ids), before);
    assert_eq!(system.stats().await.unwrap().events, 0);
    assert_eq!(ada.request(13).await, Ok(25));
    assert_eq!(system.stats().await.unwrap().events, 1);
}

#[tokio::test(start_paused = true)]
async fn replicas_of_two_builds_hold_the_same_bytes_whichever_is_the_primary() {
    let mut machines = Machines::new();
    machines.config.replicated.digest_interval_ops = 2;
    let new = machines.start::<Shop<1>>(IDS[0]).await;
    let olds = [machines.start::<Shop<0>>(IDS[1]).await, machines.start::<Shop<0>>(IDS[2]).await];
    let system = ActorSystem::new(olds[0].client());
    let ada = system.actor::<Order<0>>("ada");
    for count in 1..=10 {
        assert_eq!(ada.request(13).await, Ok(13 * count));
    }
    new.shutdown().await.unwrap();
    let new = machines.start::<Shop<1>>(IDS[0]).await;
    assert_eq!(ada.request(13).await, Err(Failure::Panicked.into()));
    for count in 1..=10 {
        assert_eq!(ada.request(1).await, Ok(130 + count));
    }

    let stats = system.stats().await.unwrap();
    assert_eq!((stats.events, stats.pending_effects), (10, 20));
    let op = olds[0].status().protocol.commit;
    let bytes = snapshot_at(&new, op).await;
    for old in &olds {
        assert_eq!(snapshot_at(old, op).await, bytes);
    }
}

#[tokio::test(start_paused = true)]
async fn a_primary_that_holds_deliveries_handles_only_calls() {
    let mut machines = Machines::new();
    machines.config.hold_deliveries = true;
    let replicas = machines.start_all::<Machine>().await;
    let system = ActorSystem::new(replicas[0].client());
    assert_eq!(
        system.run("ada", [Note(1), send("ada", [Note(2)]), timer("t", 1, [Note(3)])]).await,
        1
    );
    let op = replicas[0].status().protocol.op;
    sleep(60 * SECOND).await;
    assert_eq!(replicas[0].status().protocol.op, op, "no tick is logged meanwhile");
    assert_eq!(system.run("ada", []).await, 1);

    machines.config.hold_deliveries = false;
    let mut restarted = Vec::new();
    for replica in replicas {
        replica.shutdown().await.unwrap();
        restarted.push(machines.start::<Machine>(replica.id()).await);
    }
    let system = ActorSystem::new(restarted[0].client());
    system.until(|stats| stats.timers + stats.queued_messages == 0).await;
    assert_eq!(system.run("ada", []).await, 3);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_backup_reports_no_reconfiguration_in_progress() {
    let (cluster, system) = start().await;
    system.run("ada", []).await;
    let backup = cluster.ids()[2];
    cluster.crash(backup).await.unwrap();
    cluster.restart(backup).await.unwrap();
    cluster.await_convergence().await.unwrap();
    sleep(SECOND).await;
    let members = cluster.handle(backup).unwrap().members();
    assert!(members.now.epoch.0 > 0 && members.settled, "{members:?}");
}

#[tokio::test(start_paused = true)]
async fn a_new_group_accepts_a_change_right_after_its_start() {
    let cluster = Cluster::in_process(3, Machine::default).await.unwrap();
    let primary = cluster.statuses().iter().position(|it| it.protocol.is_primary).unwrap();
    let handle = cluster.handle(cluster.ids()[primary]).unwrap();
    let changed = handle
        .change(handle.members().now.change().without(cluster.ids()[(primary + 1) % 3]))
        .await;
    assert!(changed.is_ok(), "{changed:?}");
}
