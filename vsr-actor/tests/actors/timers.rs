//! Durable timers.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_timer_fires_once_and_on_time_after_a_failover() {
    let (cluster, system) = start().await;
    system.run("ada", [NoteTime, timer("t", 5000, [NoteTime])]).await;
    cluster.crash(cluster.primary().await.unwrap()).await.unwrap();
    sleep(10 * SECOND).await;
    let notes = system.notes("ada").await;
    assert!(notes.len() == 2 && (5000..5100).contains(&(notes[1] - notes[0])), "{notes:?}");
}

#[tokio::test(start_paused = true)]
async fn a_timer_is_replaced_and_cancelled_by_its_name() {
    let (_cluster, system) = start().await;
    let names = ["later", "earlier", "cancelled"];
    system.run("ada", names.map(|name| timer(name, 2000, [Note(0)]))).await;
    system.run("bob", [timer("cancelled", 2000, [Note(3)])]).await;
    let cancel = |name: &str| CancelTimer(name.into());
    let changes =
        [timer("later", 3000, [Note(2)]), timer("earlier", 1000, [Note(1)]), cancel("cancelled")];
    system.run("ada", changes).await;
    system.run("ada", [cancel("unknown"), timer("brief", 1, [Note(0)]), cancel("brief")]).await;

    let timers = system.inspect("probe", "ada").await.unwrap().unwrap().timers;
    assert_eq!(
        timers.iter().map(|timer| timer.name.as_str()).collect::<Vec<_>>(),
        ["earlier", "later"]
    );
    assert_eq!(system.stats().await.unwrap().timers, 3);
    system.until(|stats| stats.timers == 0).await;
    assert_eq!((system.notes("ada").await, system.notes("bob").await), (vec![1, 2], vec![3]));
}

#[tokio::test(start_paused = true)]
async fn timers_in_the_past_and_in_the_far_future_are_accepted() {
    let (_cluster, system) = start().await;
    system
        .run(
            "ada",
            [SetTimerAt("past".into(), 0, vec![Note(1)]), timer("never", u64::MAX, [Note(2)])],
        )
        .await;
    sleep(5 * SECOND).await;
    assert_eq!((system.notes("ada").await, system.stats().await.unwrap().timers), (vec![1], 1));
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_timers_at_one_instant_all_fire_without_another_request() {
    let cluster = Cluster::in_process(1, Machine::default).await.unwrap();
    let system = ActorSystem::new(cluster.client());
    system.limit(|it| it.deliveries_per_tick = 256).await;
    system.run("clock", [NoteTime]).await;
    let due = system.notes("clock").await[0] + 5000;
    for batch in 0..20 {
        let set = |at| send(&format!("{batch}-{at}"), [SetTimerAt("t".into(), due, vec![])]);
        system.run("clock", (0..500).map(set).collect::<Vec<_>>()).await;
    }
    system.until(|stats| stats.timers == 10_000).await;
    sleep(6 * SECOND).await;
    assert_eq!(system.stats().await.unwrap().timers, 0);
}

#[tokio::test(start_paused = true)]
async fn after_an_outage_a_fixed_number_of_timers_fire_per_tick_by_time_key_and_name() {
    let (cluster, system) = start().await;
    system.limit(|it| it.deliveries_per_tick = 2).await;
    system.run("clock", [NoteTime]).await;
    let now = system.notes("clock").await[0];
    let timers =
        [(3, "a", "a", 5), (2, "b", "b", 4), (2, "b", "a", 3), (2, "a", "z", 2), (1, "c", "a", 1)];
    for (seconds, key, name, event) in timers {
        system
            .run(key, [SetTimerAt(name.into(), now + seconds * 1000, vec![Publish(event)])])
            .await;
    }
    let mut watch = system.watch::<Probe>(system.position().await.unwrap());
    for id in cluster.ids() {
        cluster.crash(*id).await.unwrap();
    }
    sleep(10 * SECOND).await;
    for id in cluster.ids() {
        cluster.restart(*id).await.unwrap();
    }
    let mut fired = Vec::new();
    for _ in timers {
        // The text of a position ends with its index in the operation.
        let (event, position) = take(&mut watch, 1).await;
        fired.push((event[0], position.to_string().pop().unwrap()));
    }
    assert_eq!(fired, [(1, '1'), (2, '2'), (3, '1'), (4, '2'), (5, '1')]);
}

#[tokio::test(start_paused = true)]
async fn deleting_an_actor_removes_its_timers_but_not_its_messages() {
    let (_cluster, system) = start().await;
    system.run("ada", [Note(1), timer("old", 1000, [Note(2)])]).await;
    system.run("ada", [Delete, timer("new", 1000, [Note(3)]), send("bob", [Note(4)])]).await;
    assert_eq!(system.stats().await.unwrap().timers, 0);
    sleep(3 * SECOND).await;
    assert_eq!(
        (system.probe("ada").exists().await, system.notes("bob").await),
        (Ok(false), vec![4])
    );
    assert_eq!(system.run("ada", [Note(5)]).await, 1, "it starts from the default again");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_caught_up_by_snapshot_fires_the_timers() {
    let (cluster, system) = start().await;
    let [first, second, third] = cluster.ids().try_into().unwrap();
    cluster.crash(second).await.unwrap();
    for note in 0..100 {
        system.run("ada", [timer(&note.to_string(), 10_000 + note, [Note(note)])]).await;
    }
    cluster.restart(second).await.unwrap();
    cluster.await_convergence().await.unwrap();
    cluster.crash(first).await.unwrap();
    assert_eq!(system.stats().await.unwrap().timers, 100);
    system.until(|stats| stats.timers == 0).await;
    cluster.await_convergence().await.unwrap();
    for id in [second, third] {
        let client = cluster.handle(id).unwrap().client();
        assert_eq!(
            client.read_stale(|all| all.get::<Probe>("ada").unwrap().notes).await.unwrap().value,
            numbers(0..100)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn timers_for_past_times_fire_in_the_order_of_those_times() {
    let (_cluster, system) = start().await;
    let past = || {
        [("open", 1000), ("close", 2000)]
            .map(|(name, at)| SetTimerAt(name.into(), at, vec![Note(at)]))
    };
    system.run("call", past()).await;
    system.run("timer", [timer("first", 10, past())]).await;
    system.until(|stats| stats.timers == 0).await;
    assert_eq!([system.notes("call").await, system.notes("timer").await], [[1000, 2000]; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_keeps_setting_itself_into_the_past_starves_no_other() {
    let (_cluster, system) = start().await;
    system.limit(|it| it.deliveries_per_tick = 1).await;
    system.run("bob", [timer("t", 1, [Note(1)])]).await;
    system.run("ada", [RepeatInThePast]).await;
    tokio::time::advance(Duration::from_millis(5)).await;
    for _ in 0..100 {
        system.run("cy", []).await;
    }
    assert_eq!(system.notes("bob").await, [1]);
    system.run("ada", [Delete]).await;
}

#[tokio::test(start_paused = true)]
async fn a_repeating_timer_does_not_drift_and_fires_once_for_the_rounds_of_an_outage() {
    let (cluster, system) = start().await;
    system
        .run("ada", [NoteTime, SetInterval("t".into(), 10_000, vec![NoteTime, NoteMissedRounds])])
        .await;
    sleep(25 * SECOND).await;
    for id in cluster.ids() {
        cluster.crash(*id).await.unwrap();
    }
    sleep(38 * SECOND).await;
    for id in cluster.ids() {
        cluster.restart(*id).await.unwrap();
    }
    sleep(20 * SECOND).await;
    system.run("ada", [CancelTimer("t".into())]).await;
    sleep(20 * SECOND).await;
    let notes = system.notes("ada").await;
    let rounds: Vec<_> =
        notes[1..].chunks(2).map(|round| ((round[0] - notes[0]) / 100, round[1])).collect();
    assert!(
        matches!(rounds[..], [(100, 0), (200, 0), (630..660, 3), (700, 0), (800, 0)]),
        "{rounds:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_repeating_timer_continues_after_a_failed_round_and_needs_a_period() {
    let (_cluster, system) = start().await;
    system
        .run("ada", [SetBroken(true), SetInterval("t".into(), 1000, vec![PanicIfBroken, Note(1)])])
        .await;
    system.until(|stats| stats.dead_letters == 2).await;
    system.run("ada", [SetBroken(false)]).await;
    // Between two rounds, because a read at the instant of a round can come before or after it.
    sleep(SECOND * 3 / 2).await;
    assert_eq!(system.notes("ada").await, [1]);
    assert_eq!(
        system.failure("ada", [SetInterval("t".into(), 0, vec![])]).await,
        Failure::Panicked
    );
}

#[tokio::test(start_paused = true)]
async fn past_timers_that_a_late_timer_sets_keep_their_order_and_their_rounds() {
    let (_cluster, system) = start().await;
    system.run("now", [NoteTime]).await;
    let now = system.notes("now").await[0];
    let past = [("open", now - 3000), ("close", now - 1000)]
        .map(|(name, at)| SetTimerAt(name.into(), at, vec![Note(now - at)]));
    system.run("ada", [SetTimerAt("late".into(), now - 2000, past.into())]).await;
    system.run("bob", [timer("t", 1, [RepeatSince(3, vec![NoteMissedRounds])])]).await;
    sleep(SECOND).await;
    assert_eq!([system.notes("ada").await, system.notes("bob").await], [vec![3000, 1000], vec![3]]);
}

#[tokio::test(start_paused = true)]
async fn the_dead_letter_of_a_repeating_timer_keeps_its_rounds() {
    let (_cluster, system) = start().await;
    system
        .run("ada", [SetBroken(true), RepeatSince(3, vec![PanicIfBroken, NoteMissedRounds])])
        .await;

    for is_broken in [true, false] {
        sleep(SECOND).await;
        system.run("ada", [SetBroken(is_broken)]).await;
        assert_eq!(system.retry_dead_letters(None).await, Ok(1));
    }
    sleep(SECOND).await;
    assert_eq!(system.notes("ada").await, [3]);
}
