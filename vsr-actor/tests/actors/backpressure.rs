//! New work is refused before accepted work fails, and one receiver or actor holds up no other.

use super::{effects::until_done, gateway::Gateway, *};

fn overloaded(limit: &str) -> Failure {
    Failure::Overloaded { limit: limit.into() }
}

fn slow_post() -> Effects {
    Effects::new().on(async |_: Letter, _| {
        sleep(SECOND / 10).await;
        Ok(())
    })
}

#[tokio::test(start_paused = true)]
async fn a_full_type_of_effects_refuses_only_the_calls_that_need_it() {
    let (cluster, system) = start().await;
    let (mut gateway, effects) = Gateway::new(|_| ());
    tokio::spawn(effects.on(async |_: Letter, _| Err("down".into())).run_in(&cluster));
    system.limit(|it| it.effects_max = 5).await;
    system.run("newsletter", vec![Mail(1); 5]).await;
    assert_eq!(system.failure("ada", [Note(1), Mail(1)]).await, overloaded("effects_max"));
    system.run("ada", [send("bob", [Charge(1)])]).await;
    gateway.call().await.answer.send(7).unwrap();
    system.until(|stats| stats.pending_effects == 5).await;
    assert_eq!(system.notes("bob").await, [7]);
}

#[tokio::test(start_paused = true)]
async fn messages_wait_in_order_for_a_full_table_across_snapshots_and_failovers() {
    let (cluster, system) = start().await;
    system.limit(|it| it.effects_max = 1).await;
    let lagging = *cluster.ids().iter().rfind(|_| true).unwrap();
    cluster.crash(lagging).await.unwrap();
    let messages = (0..12).map(|number| {
        send("bob", if number % 3 == 0 { vec![Mail(1), Note(number)] } else { vec![Note(number)] })
    });
    system.run("bob", [timer("t", 100, [Mail(2), Note(99)])]).await;
    system.run("ada", messages.chain([send("cy", [Note(0)])]).collect::<Vec<_>>()).await;
    for _ in 0..100 {
        system.run("dan", [Note(0)]).await;
    }
    sleep(SECOND).await;
    let stats = system.stats().await.unwrap();
    assert_eq!(
        [stats.pending_effects, stats.queued_messages, stats.waiting_actors, stats.timers],
        [1, 9, 1, 1]
    );
    assert_eq!((system.notes("bob").await, system.notes("cy").await), (numbers(0..3), vec![0]));

    cluster.restart(lagging).await.unwrap();
    cluster.await_convergence().await.unwrap();
    cluster
        .handle(cluster.primary().await.unwrap())
        .unwrap()
        .hand_over(Some(lagging))
        .await
        .unwrap();
    tokio::spawn(slow_post().run_in(&cluster));
    let stats = system
        .until(|stats| stats.pending_effects + stats.timers + stats.waiting_actors == 0)
        .await;
    assert_eq!(
        (system.notes("bob").await, stats.dead_letters),
        ([numbers(0..12), vec![99]].concat(), 0)
    );
}

#[tokio::test(start_paused = true)]
async fn new_orders_are_refused_while_accepted_ones_wait() {
    let (cluster, system) = start().await;
    system.limit(|it| it.effects_max = 10).await;
    let mut accepted = 0;
    for key in (0..50).map(|number| number.to_string()) {
        accepted +=
            u64::from(system.probe(&key).request(vec![send(&key, [Mail(1)])]).await.is_ok());
    }
    let stats = system.stats().await.unwrap();
    assert_eq!(
        [accepted, stats.pending_effects, stats.queued_messages, stats.dead_letters],
        [20, 10, 10, 0]
    );

    // Those that wait get the room first.
    system.limit(|it| (it.deliveries_per_request, it.effects_max) = (0, 11)).await;
    assert_eq!(system.failure("ada", [Mail(1)]).await, overloaded("effects_max"));
    tokio::spawn(slow_post().run_in(&cluster));
    until_done(&system).await;
    system.run("ada", [send("ada", [Mail(1)])]).await;
}

#[tokio::test(start_paused = true)]
async fn timers_wait_for_a_full_table_and_hold_up_no_other_timer() {
    let (cluster, system) = start().await;
    system.limit(|it| (it.effects_max, it.dead_letters_max) = (10, 1)).await;
    for key in 0..150 {
        system.run(&key.to_string(), [timer("reminder", 1000, [Mail(key), Note(1)])]).await;
    }
    system.run("ada", [timer("later", 2000, [Note(2)])]).await;
    sleep(3 * SECOND).await;
    let stats = system.stats().await.unwrap();
    assert_eq!([stats.pending_effects, stats.timers, stats.waiting_actors], [10, 140, 140]);
    assert_eq!(system.notes("ada").await, [2]);

    // A waiting timer can still be cancelled, which frees its actor.
    system.run("149", [CancelTimer("reminder".into()), timer("ship", 10, [Note(3)])]).await;
    sleep(SECOND).await;
    assert_eq!(system.notes("149").await, [3]);

    tokio::spawn(slow_post().run_in(&cluster));
    let stats = system
        .until(|stats| stats.timers + stats.pending_effects + stats.waiting_actors == 0)
        .await;
    assert_eq!(
        (stats.dead_letters, system.notes("148").await, system.notes("149").await),
        (0, vec![1], vec![3])
    );
}

#[tokio::test(start_paused = true)]
async fn the_dead_letters_of_one_actor_pause_no_other() {
    let (_cluster, system) = start().await;
    system.limit(|it| (it.dead_letters_max, it.queue_max) = (100, 1000)).await;
    system.run("ada", [send("cy", [Panic])]).await;
    system.run("ada", vec![send("bob", [Panic]); 250]).await;
    system.run("ada", [timer("t", 100, [send("cy", [Note(1)])]), send("cy", [Note(0)])]).await;
    sleep(SECOND).await;
    let stats = system.stats().await.unwrap();
    assert_eq!([stats.dead_letters, stats.queued_messages, stats.waiting_actors], [101, 150, 1]);
    assert_eq!(system.notes("cy").await, [0, 1]);
    assert_eq!(system.failure("ada", [send("bob", [])]).await, overloaded("dead_letters_max"));
}

#[tokio::test(start_paused = true)]
async fn the_dead_letters_of_many_actors_are_bounded() {
    let (_cluster, system) = start().await;
    system.limit(|it| it.dead_letters_max = 2).await;
    system.run("ada", (0..30).map(|key| send(&key.to_string(), [Panic])).collect::<Vec<_>>()).await;
    sleep(SECOND).await;
    let stats = system.stats().await.unwrap();
    assert_eq!((stats.dead_letters, stats.queued_messages), (21, 9));
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_keeps_sending_to_a_waiting_actor_is_bounded() {
    let (_cluster, system) = start().await;
    system.limit(|it| (it.queue_max, it.effects_max) = (2, 1)).await;
    system.run("ada", [SetInterval("t".into(), 100, vec![send("mailer", [Mail(1)])])]).await;
    sleep(5 * SECOND).await;
    assert_eq!(system.stats().await.unwrap().queued_messages, 20);
}

#[tokio::test(start_paused = true)]
async fn calls_get_the_room_that_paused_actors_cannot_take() {
    let (cluster, system) = start().await;
    system.limit(|it| (it.effects_max, it.dead_letters_max) = (1, 0)).await;
    system.run("ada", [Mail(1), send("bob", [Mail(2)]), send("cy", [Panic])]).await;
    tokio::spawn(slow_post().run_in(&cluster));
    system.until(|stats| stats.pending_effects == 0 && stats.waiting_actors == 1).await;
    system.run("ada", [Mail(3)]).await;
}
