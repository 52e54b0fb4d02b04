//! A volume with less free space than `disk_reserve_bytes` takes no new work, and serves everything else.

use super::{
    disk_group::{DiskGroup, WAIT, calm, disk_of, files_with, is_refused_for_space},
    workflows::{Flow, Flows},
    *,
};
use crate::common::{
    Directory,
    machines::{IDS, Machines},
};
use vsr_actor::{FileLog, Handle, Place, ReplicaBuilder, ReplicaId, vsr_core::ClusterId};
use vsr_test_support::ReplicaNetwork;

/// No volume has this much room.
const UNREACHABLE_RESERVE: Option<u64> = Some(u64::MAX);

const CUSTOMER: &str = "ada@example.com";

async fn keyed_call(system: &ActorSystem, key: &str) -> Result<usize, ActorError> {
    system.probe("bob").with_idempotency_key(key).request(vec![Note(2)]).await
}

/// Stores two actors and a running workflow, and restarts the group without room.
async fn nearly_full(replicas: usize, directory: &Directory) -> DiskGroup {
    let group = DiskGroup::start(replicas, &directory.0, calm()).await;
    group.system.run(CUSTOMER, [Note(1)]).await;
    keyed_call(&group.system, "accepted").await.unwrap();
    group.system.workflow("running").start(Flow(0)).await.unwrap();
    group.erase_everywhere().await;
    group.shutdown().await;

    let mut config = calm();
    config.disk_reserve_bytes = UNREACHABLE_RESERVE;
    let group = DiskGroup::start(replicas, &directory.0, config).await;
    group.system.until(|stats| stats.disk.is_nearly_full()).await;
    group
}

#[tokio::test(start_paused = true)]
async fn new_work_is_refused_with_its_remedy() {
    for replicas in [1, 3] {
        let directory = Directory::new();
        let group = nearly_full(replicas, &directory).await;
        let system = &group.system;

        let text = system.failure("new", [Note(1)]).await.to_string();
        assert!(
            text.contains("its disk is nearly full, so enlarge that or delete actors"),
            "{text}"
        );

        for step in [Grow(1), Publish(1), Charge(1), send("bob", []), timer("later", 1000, [])] {
            let outcome = system.probe(CUSTOMER).request(vec![step.clone()]).await;
            assert!(outcome.as_ref().is_err_and(is_refused_for_space), "{step:?}: {outcome:?}");
        }

        let outcome = system.workflow("new").start(Flow(0)).await;
        assert!(outcome.as_ref().is_err_and(is_refused_for_space), "{outcome:?}");
        assert_eq!(system.stats().await.unwrap().actors["probe"], 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_adds_only_an_idempotency_key_is_refused() {
    let directory = Directory::new();
    let group = nearly_full(1, &directory).await;
    assert_eq!(group.system.run(CUSTOMER, []).await, 1);

    let outcome =
        group.system.probe(CUSTOMER).with_idempotency_key("new").request(Vec::new()).await;
    assert!(outcome.as_ref().is_err_and(is_refused_for_space), "{outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn reads_repeats_and_signals_are_served() {
    for replicas in [1, 3] {
        let directory = Directory::new();
        let group = nearly_full(replicas, &directory).await;
        assert_eq!(keyed_call(&group.system, "accepted").await, Ok(1));
        assert_eq!(group.system.notes("bob").await, [2]);

        let flow = group.system.workflow("running");
        assert_eq!(flow.start(Flow(0)).await, Ok(false));
        flow.signal("approved".into()).await.unwrap();
        assert_eq!(timeout(60 * SECOND, flow.result()).await.unwrap(), Ok(Ok("approved".into())));
    }
}

#[tokio::test(start_paused = true)]
async fn deletions_and_an_erasure_are_served() {
    for replicas in [1, 3] {
        let directory = Directory::new();
        let group = nearly_full(replicas, &directory).await;

        group.system.run(CUSTOMER, [Delete]).await;
        assert_eq!(group.system.delete_actor("probe", "bob").await, Ok(true));
        group.system.delete_workflow("flow", "running").await.unwrap();
        assert_eq!(group.system.stats().await.unwrap().actors.values().sum::<u64>(), 0);
        assert!(!files_with(CUSTOMER, &directory.0).is_empty());

        group.erase_everywhere().await;
        assert_eq!(files_with(CUSTOMER, &directory.0), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_call_succeeds_with_the_same_key_once_there_is_room() {
    let directory = Directory::new();
    let group = nearly_full(1, &directory).await;
    assert!(is_refused_for_space(&keyed_call(&group.system, "refused").await.unwrap_err()));
    group.shutdown().await;

    let group = DiskGroup::start(1, &directory.0, calm()).await;
    assert_eq!(keyed_call(&group.system, "refused").await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn a_primary_that_alone_is_short_of_space_hands_over() {
    // One of them is the first primary.
    for short in IDS {
        let mut machines = Machines::new();
        let mut replicas = Vec::new();
        for id in IDS {
            machines.config.disk_reserve_bytes =
                if id == short { UNREACHABLE_RESERVE } else { Some(0) };
            replicas.push(machines.start::<Flows>(id).await);
        }

        let replica = replicas.iter().find(|replica| replica.id() == short).unwrap();
        let system = ActorSystem::new(replica.client());
        system.run("nobody", [Delete]).await;
        WAIT.until("it is nearly full", async || disk_of(replica).await.is_nearly_full()).await;

        WAIT.until("it is a backup", async || !replica.status().protocol.is_primary).await;
        assert_eq!(system.run("new", [Note(1)]).await, 1);
    }
}

/// Starts three replicas. Returns the one that is short of space, and the two that have room.
async fn start_with_one_short(machines: &mut Machines) -> (Handle<Flows>, [Handle<Flows>; 2]) {
    machines.config.disk_reserve_bytes = Some(0);
    let others = [machines.start::<Flows>(IDS[0]).await, machines.start(IDS[1]).await];
    machines.config.disk_reserve_bytes = UNREACHABLE_RESERVE;
    let short = machines.start::<Flows>(IDS[2]).await;

    let system = ActorSystem::new(short.client());
    system.run("nobody", [Delete]).await;
    WAIT.until("it is nearly full", async || disk_of(&short).await.is_nearly_full()).await;
    (short, others)
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_short_of_space_hands_over_each_time_it_becomes_the_primary() {
    let mut machines = Machines::new();
    let (short, others) = start_with_one_short(&mut machines).await;
    let system = ActorSystem::new(short.client());

    let primary = || others.iter().find(|replica| replica.status().protocol.is_primary);
    WAIT.until("another one leads", async || primary().is_some()).await;

    for round in 1..=3 {
        let view = short.status().protocol.view;
        // The call reports a failure if the role comes back before it has seen the successor lead.
        _ = primary().unwrap().hand_over(Some(short.id())).await;
        assert!(short.status().protocol.view > view);

        WAIT.until("it has handed over", async || primary().is_some()).await;
        assert_eq!(system.run("new", [Note(1)]).await, round);
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_primary_refuses_nothing_while_a_majority_has_room() {
    let mut machines = Machines::new();
    let (short, others) = start_with_one_short(&mut machines).await;
    let system = ActorSystem::new(short.client());

    let probe = system.probe("new");
    let note = async || probe.request(vec![Note(1)]).await;
    let primary = || others.iter().find(|replica| replica.status().protocol.is_primary);
    WAIT.until("another one leads", async || primary().is_some()).await;

    // It hands over at most once in ten seconds, so it soon has to keep the role.
    let mut notes = 0;
    while let Some(other) = primary() {
        let (_, answer) = tokio::join!(other.hand_over(Some(short.id())), note());
        notes += 1;
        assert_eq!(answer, Ok(notes));
        sleep(SECOND).await;
    }

    assert!(short.status().protocol.is_primary);
    assert_eq!(note().await, Ok(notes + 1));

    // After a reconfiguration, it has to hear from the others again.
    let moved = short.members().now.change().at(IDS[0], "moved");
    let (changed, answer) = tokio::join!(short.change(moved), note());
    changed.unwrap();
    assert_eq!([answer, note().await], [Ok(notes + 2), Ok(notes + 3)]);

    // Without one of the others, no majority has room.
    others[0].shutdown().await.unwrap();
    WAIT.until("it is refused", async || note().await.as_ref().is_err_and(is_refused_for_space))
        .await;
}

/// That release reports no shortage, so the others might be just as short.
#[tokio::test(start_paused = true)]
async fn a_short_primary_refuses_while_the_group_may_have_replicas_of_0_1_4() {
    const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/workflows_v2.backup");
    let directory = Directory::new();
    let mut network = ReplicaNetwork::default();
    let log = |id: ReplicaId| FileLog::new(directory.0.join(id.to_string()));

    let mut config = calm();
    config.cluster = ClusterId(9);
    config.disk_reserve_bytes = UNREACHABLE_RESERVE;
    log(IDS[0]).force_from(BACKUP, IDS[0], config.cluster, Flows::default()).await.unwrap();
    let builder = ReplicaBuilder::new(IDS[0], [IDS[0]], Flows::default());
    let short = network.start(IDS[0], builder.config(config.clone()).storage(log(IDS[0]))).await;

    config.disk_reserve_bytes = Some(0);
    let mut others = Vec::new();
    for id in [IDS[1], IDS[2]] {
        let builder = ReplicaBuilder::join(id, [IDS[0]], Flows::default());
        others.push(network.start(id, builder.config(config.clone()).storage(log(id))).await);

        let is_changed = async |change| short.change(change).await.is_ok();
        WAIT.until("it learns", async || {
            is_changed(short.members().now.change().learner(id, Place::from("here"))).await
        })
        .await;
        WAIT.until("it votes", async || is_changed(short.members().now.change().voter(id)).await)
            .await;
    }

    let primary = || others.iter().find(|replica| replica.status().protocol.is_primary);
    WAIT.until("another one leads", async || primary().is_some()).await;
    let system = ActorSystem::new(short.client());
    assert_eq!(system.run("new", [Note(1)]).await, 1);

    while let Some(other) = primary() {
        _ = other.hand_over(Some(short.id())).await;
        sleep(SECOND).await;
    }
    assert!(is_refused_for_space(&keyed_call(&system, "new").await.unwrap_err()));
}

#[tokio::test(start_paused = true)]
async fn one_replica_with_room_refuses_new_work_until_a_second_has_room() {
    for large in IDS {
        let mut machines = Machines::new();
        let mut replicas = Vec::new();
        for id in IDS {
            machines.config.disk_reserve_bytes =
                if id == large { Some(0) } else { UNREACHABLE_RESERVE };
            replicas.push(machines.start::<Flows>(id).await);
        }
        replicas.sort_by_key(|replica| replica.id() != large);
        let system = ActorSystem::new(replicas[0].client());
        sleep(30 * SECOND).await;

        let view = replicas[0].status().protocol.view;
        sleep(60 * SECOND).await;
        assert_eq!(replicas[0].status().protocol.view, view, "a handover cannot help");
        assert!(is_refused_for_space(&keyed_call(&system, "new").await.unwrap_err()));

        replicas[1].shutdown().await.unwrap();
        machines.config.disk_reserve_bytes = Some(0);
        let _enlarged = machines.start::<Flows>(replicas[1].id()).await;
        WAIT.until("it is accepted", async || keyed_call(&system, "new").await == Ok(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_group_remembers_which_replicas_are_short() {
    for first_reserve in [Some(0), UNREACHABLE_RESERVE] {
        let mut machines = Machines::new();
        machines.config.idle_heartbeat_interval = Some(5 * SECOND);
        let mut replicas = Vec::new();
        for id in IDS {
            machines.config.disk_reserve_bytes =
                if id == IDS[0] { first_reserve } else { UNREACHABLE_RESERVE };
            replicas.push(machines.start::<Flows>(id).await);
        }
        let system = ActorSystem::new(replicas[0].client());

        // The calls meet every phase of the idle heartbeat.
        for idle_seconds in 30..36 {
            sleep(idle_seconds * SECOND).await;
            let outcome = keyed_call(&system, "new").await;
            assert!(
                outcome.as_ref().is_err_and(is_refused_for_space),
                "after {idle_seconds} s: {outcome:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_adds_data_waits_for_room() {
    let directory = Directory::new();
    let group = DiskGroup::start(1, &directory.0, calm()).await;
    group.system.run("spawner", [timer("later", 60_000, [send("new", [Note(1)])])]).await;
    group.system.run("expiring", [timer("later", 60_000, [timer("again", 1000, [Delete])])]).await;
    group.shutdown().await;

    for (reserve, actors, waiting) in [(UNREACHABLE_RESERVE, 1, 1), (Some(0), 2, 0)] {
        let mut config = calm();
        config.disk_reserve_bytes = reserve;
        let group = DiskGroup::start(1, &directory.0, config).await;
        sleep(100 * SECOND).await;

        let stats = group.system.stats().await.unwrap();
        assert_eq!((stats.actors["probe"], stats.waiting_actors), (actors, waiting));
        group.shutdown().await;
    }
}
