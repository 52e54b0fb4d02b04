//! Watches: order, resuming, slow watchers and failovers.

use super::*;
use crate::common::network::Network;

async fn publish(system: &ActorSystem, key: &str, events: std::ops::Range<u64>) {
    for event in events {
        system.run(key, [Publish(event)]).await;
    }
}

/// Makes the ring keep about this many small events.
async fn keep_events(system: &ActorSystem, count: u64) {
    system.limit(|it| it.event_bytes_max = count * 135).await;
}

/// Polls a watch until it has subscribed to the feed.
async fn idle(watch: &mut Watch<u64>) {
    assert!(timeout(SECOND / 2, next(watch)).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_watch_sees_only_its_actor_or_type_and_resumes_from_text() {
    let (_cluster, system) = start().await;
    system.run("ada", [Publish(0)]).await;
    let (_, start) = system.probe("ada").state().await.unwrap();
    let (mut one, mut all) = (system.probe("ada").watch(start), system.watch::<Probe>(start));
    idle(&mut one).await;
    idle(&mut all).await;
    system.actor::<Counter>("ada").request(99).await.unwrap();
    system
        .run("ada", [Publish(1), Publish(2), send("bob", [Publish(3), send("ada", [Publish(4)])])])
        .await;
    assert_eq!(take(&mut all, 4).await.0, [1, 2, 3, 4]);

    let text = take(&mut one, 1).await.1.to_string();
    assert!(
        text.len() <= 48 && text.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-'),
        "{text}"
    );
    assert_eq!(take(&mut one, 2).await.0, [2, 4]);
    assert_eq!(take(&mut system.probe("ada").watch(text.parse().unwrap()), 2).await.0, [2, 4]);
    assert_eq!(take(&mut system.watch::<Probe>(Position::START), 2).await.0, [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_new_event_arrives_at_once() {
    let (cluster, local) = start().await;
    let network = Network::new(&cluster, |port| port);
    for system in [ActorSystem::remote(network.connect::<Machine>().await), local] {
        let mut watch = system.probe("ada").watch(system.position().await.unwrap());
        for event in 0..5 {
            idle(&mut watch).await;
            system.run("ada", [Publish(event)]).await;
            assert_eq!(timeout(SECOND / 100, take(&mut watch, 1)).await.unwrap().0, [event]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_catches_up_by_snapshot_delivers_the_events_in_between() {
    let (cluster, system) = start().await;
    let lagging = cluster.ids()[2];
    let beside = ActorSystem::new(cluster.handle(lagging).unwrap().client());
    let mut watch = beside.probe("ada").watch(Position::START);
    idle(&mut watch).await;
    cluster.isolate(lagging).unwrap();
    publish(&system, "ada", 0..200).await;
    cluster.heal();
    assert_eq!(take(&mut watch, 200).await.0, numbers(0..200));
}

#[tokio::test(start_paused = true)]
async fn a_watch_at_a_lagging_replica_waits_for_its_position() {
    let (cluster, system) = start().await;
    let lagging = cluster.ids()[2];
    system.run("ada", []).await;
    cluster.await_convergence().await.unwrap();
    cluster.isolate(lagging).unwrap();
    publish(&system, "ada", 0..5).await;
    let (_, position) = take(&mut system.probe("ada").watch(Position::START), 3).await;

    let mut watch =
        ActorSystem::new(cluster.handle(lagging).unwrap().client()).probe("ada").watch(position);
    assert!(timeout(5 * SECOND, watch.next()).await.is_err(), "it is not reset");
    cluster.heal();
    assert_eq!(take(&mut watch, 2).await.0, [3, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_position_of_another_group_gives_a_reset() {
    let (_one, first) = start().await;
    let (_two, second) = start().await;
    publish(&first, "ada", 0..3).await;
    let position = first.position().await.unwrap();
    // Histories differ by the time of their first operation, and the clock is paused.
    sleep(SECOND).await;
    for count in [0, 10] {
        publish(&second, "ada", 0..count).await;
        let mut watch = second.probe("ada").watch(position);
        assert_eq!((watch.next().await, watch.next().await), (Some(Ok(Watched::Reset)), None));
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_watcher_misses_nothing_until_it_is_behind_the_ring_and_is_then_reset() {
    let (_cluster, system) = start().await;
    keep_events(&system, 100).await;
    let [mut slow, mut stalled] = [(); 2].map(|()| system.probe("ada").watch(Position::START));
    idle(&mut slow).await;
    idle(&mut stalled).await;
    for start in [0, 80, 160] {
        for event in start..start + 80 {
            system.run("ada", [Publish(event)]).await;
            sleep(SECOND / 100).await;
        }
        assert_eq!(take(&mut slow, 80).await.0, numbers(start..start + 80));
    }
    let mut seen = Vec::new();
    while let Watched::Event { event, .. } = next(&mut stalled).await {
        seen.push(event);
    }
    assert!(seen.len() < 100 && seen == numbers(0..seen.len() as u64), "{seen:?}");
    assert_eq!(stalled.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn progress_lets_the_watcher_of_a_quiet_actor_resume_among_busy_neighbours() {
    let (_cluster, system) = start().await;
    keep_events(&system, 20).await;
    let mut watch = system.probe("quiet").watch(Position::START);
    system.run("quiet", [Publish(1)]).await;
    let (_, last_event) = take(&mut watch, 1).await;
    idle(&mut watch).await;
    let mut progress = last_event;
    for _ in 0..5 {
        publish(&system, "busy", 0..10).await;
        let head = system.position().await.unwrap();
        while progress < head {
            let item = timeout(2 * SECOND, watch.next()).await.unwrap();
            let Some(Ok(Watched::Progress(position))) = item else { panic!("{item:?}") };
            progress = position;
        }
    }
    system.run("quiet", [Publish(2)]).await;
    assert_eq!(take(&mut watch, 1).await.0, [2]);
    assert_eq!(take(&mut system.probe("quiet").watch(progress), 1).await.0, [2]);
    assert_eq!(next(&mut system.probe("quiet").watch(last_event)).await, Watched::Reset);
}

#[tokio::test(start_paused = true)]
async fn a_watch_leaves_a_replica_that_is_cut_off_or_has_crashed() {
    let (cluster, local) = start().await;
    let network = Network::new(&cluster, |port| port);
    let remote = ActorSystem::remote(network.connect::<Machine>().await);
    let mut watches = [&local, &remote].map(|system| system.probe("ada").watch(Position::START));
    for round in 0..6 {
        for watch in &mut watches {
            idle(watch).await;
        }
        let primary = cluster.primary().await.unwrap();
        if round % 2 == 0 { cluster.isolate(primary) } else { cluster.crash(primary).await }
            .unwrap();
        publish(&local, "ada", round * 3..round * 3 + 3).await;
        for watch in &mut watches {
            let events =
                timeout(5 * SECOND, take(watch, 3)).await.expect("it moves to another replica").0;
            assert_eq!(events, numbers(round * 3..round * 3 + 3));
        }
        if round % 2 == 0 {
            cluster.heal()
        } else {
            cluster.restart(primary).await.unwrap()
        }
        cluster.await_convergence().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_that_is_tied_to_a_cut_off_replica_reports_the_outage_and_can_continue() {
    let (cluster, system) = start().await;
    let lonely = cluster.ids()[2];
    let mut watch =
        ActorSystem::new(cluster.handle(lonely).unwrap().client()).watch::<Probe>(Position::START);
    idle(&mut watch).await;
    cluster.isolate(lonely).unwrap();
    publish(&system, "ada", 0..3).await;
    let item = timeout(22 * SECOND, watch.next()).await.expect("it does not look quiet");
    assert!(matches!(item, Some(Err(ActorError::Request(_)))), "{item:?}");
    cluster.heal();
    assert_eq!(take(&mut watch, 3).await.0, [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_watch_ends_with_an_error_when_its_replica_has_stopped() {
    let id = vsr_actor::ReplicaId(0);
    let replica =
        vsr_actor::ReplicaBuilder::new(id, [id], Machine::default()).start().await.unwrap();
    let mut watch = ActorSystem::new(replica.client()).watch::<Probe>(Position::START);
    idle(&mut watch).await;
    replica.shutdown().await.unwrap();
    let item = timeout(60 * SECOND, watch.next()).await.unwrap();
    assert!(matches!(item, Some(Err(ActorError::Request(_)))), "{item:?}");
    assert_eq!(watch.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn dropping_the_system_and_its_watches_ends_the_feed() {
    let (cluster, system) = start().await;
    system.run("ada", []).await;
    let tasks = tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let mut watch =
        ActorSystem::new(cluster.client()).watch::<Probe>(system.position().await.unwrap());
    idle(&mut watch).await;
    drop(watch);
    sleep(5 * SECOND).await;
    crate::common::until_tasks_are(tasks).await;
}

#[test]
fn a_watch_does_not_depend_on_the_runtime_of_an_earlier_watcher() {
    let runtime = |builder: &mut tokio::runtime::Builder| builder.enable_all().build().unwrap();
    let main = runtime(tokio::runtime::Builder::new_multi_thread().worker_threads(1));
    let (idle, (_cluster, system)) =
        (runtime(&mut tokio::runtime::Builder::new_current_thread()), main.block_on(start()));
    // A watcher reads its first events by itself, and then subscribes.
    let follow = async |key| {
        let mut watch = system.probe(key).watch(system.position().await.unwrap());
        for event in 0..5 {
            assert_eq!(
                tokio::join!(take(&mut watch, 1), publish(&system, key, event..event + 1)).0.0,
                [event]
            );
        }
    };
    idle.block_on(follow("ada"));
    main.block_on(follow("bob"));
}
