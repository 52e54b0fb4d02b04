//! Failing handlers, messages between actors, and dead letters.

use super::*;
use std::sync::atomic::{AtomicBool, Ordering};

fn every_output() -> Vec<Step> {
    vec![
        Note(2),
        send("bob", [Note(3)]),
        timer("t", 1, [Note(4)]),
        CancelTimer("kept".into()),
        Charge(5),
        Publish(6),
    ]
}

#[tokio::test(start_paused = true)]
async fn a_failed_handler_changes_and_emits_nothing() {
    let (_cluster, system) = start().await;
    system.run("ada", [Note(1), timer("kept", 3_600_000, [])]).await;
    let before = system.inspect("probe", "ada").await.unwrap();
    for last in [vec![Panic], vec![Delete, Panic], vec![Grow(2 << 20)]] {
        let failure = system.failure("ada", [every_output(), last.clone()].concat()).await;
        assert_eq!(failure == Failure::Panicked, last.contains(&Panic));
        assert!(!format!("{failure} {failure:?}").contains(SECRET));
    }
    system.failure("new", [Panic]).await;
    assert_eq!(system.inspect("probe", "ada").await.unwrap(), before);
    let Stats { actors, queued_messages, timers, pending_effects, events, dead_letters, .. } =
        system.stats().await.unwrap();
    assert_eq!(
        [actors["probe"], queued_messages, timers, pending_effects, events, dead_letters],
        [1, 0, 1, 0, 0, 0]
    );

    // The next handler does not inherit the outputs either.
    assert_eq!(system.run("ada", [Note(7)]).await, 2);
    assert_eq!(system.stats().await.unwrap().actors["probe"], 1);
}

/// Cannot be decoded again while `kept` is false.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Forgetful {
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    kept: bool,
}

impl Actor for Forgetful {
    const NAME: &str = "forgetful";
    type Message = bool;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, kept: bool) {
        self.kept = kept;
    }
}

#[tokio::test(start_paused = true)]
async fn a_state_that_cannot_be_decoded_again_is_not_stored() {
    let cluster = Cluster::in_process(3, Shared::default).await.unwrap();
    let actor = ActorSystem::new(cluster.client()).actor::<Forgetful>("ada");
    actor.request(true).await.unwrap();
    let error = actor.request(false).await.unwrap_err();
    assert!(matches!(error, ActorError::Failed(Failure::Unencodable { .. })), "{error}");
    assert!(
        error.to_string().contains("Forgetful") && error.to_string().contains("kept"),
        "{error}"
    );
    assert!(actor.state().await.unwrap().0.kept);
}

#[tokio::test(start_paused = true)]
async fn messages_arrive_once_and_in_order_across_failovers_and_snapshots() {
    let (cluster, system) = start().await;
    system.limit(|it| (it.deliveries_per_request, it.deliveries_per_tick) = (1, 1)).await;
    for round in 0..4 {
        let sends = (round * 100..round * 100 + 100).map(|number| send("bob", [Note(number)]));
        system.run("ada", sends.collect::<Vec<_>>()).await;
        let primary = cluster.primary().await.unwrap();
        let client = cluster.handle(primary).unwrap().client();
        assert!(
            client.read_stale(|all| all.undelivered::<Probe>().count()).await.unwrap().value > 0
        );
        cluster.crash(primary).await.unwrap();
        system.until(|stats| stats.queued_messages == 0).await;
        cluster.restart(primary).await.unwrap();
        cluster.await_convergence().await.unwrap();
    }
    assert_eq!(system.notes("bob").await, numbers(0..400));
}

#[tokio::test(start_paused = true)]
async fn only_a_message_from_an_actor_has_a_sender() {
    let (_cluster, system) = start().await;
    system
        .run(
            "bob",
            [NoteSender, send("ada", [send("bob", [NoteSender, timer("t", 1, [NoteSender])])])],
        )
        .await;
    system.until(|stats| stats.messages_total == 4).await;
    assert_eq!(system.probe("bob").state().await.unwrap().0.text, "-ada-");
}

#[tokio::test(start_paused = true)]
async fn failed_messages_and_timers_become_dead_letters_that_can_be_retried_or_discarded() {
    let (_cluster, system) = start().await;
    let fragile = |note| [Note(note), PanicIfBroken];
    system.run("bob", [SetBroken(true), timer("t", 100, fragile(3))]).await;
    system
        .run("ada", [send("bob", fragile(1)), send("bob", fragile(2)), send("bob", [Note(9)])])
        .await;
    system.until(|stats| stats.dead_letters == 3).await;
    assert_eq!(system.notes("bob").await, [9]);

    let letters = system.dead_letters(None).await.unwrap();
    let senders: Vec<_> =
        letters.iter().map(|it| it.from.as_ref().map(|from| from.key())).collect();
    assert_eq!(senders, [Some("ada"), Some("ada"), None]);
    assert!(letters.iter().all(|it| it.to.key() == "bob" && it.reason.contains(SECRET)));
    assert_eq!(letters[0].message.decode::<Vec<Step>>().unwrap(), fragile(1));
    assert_eq!(system.dead_letters(Some(letters[1].id)).await.unwrap(), letters[2..]);

    assert_eq!(system.retry_dead_letters(Some(letters[0].id)).await, Ok(1));
    assert_eq!(
        system.retry_dead_letters(Some(letters[0].id)).await,
        Ok(0),
        "it failed again, with a new id"
    );
    assert_eq!(system.discard_dead_letters(Some(letters[1].id)).await, Ok(1));
    system.run("bob", [SetBroken(false)]).await;
    assert_eq!(system.retry_dead_letters(None).await, Ok(2));
    assert_eq!(system.notes("bob").await, [9, 3, 1]);
    assert_eq!(system.stats().await.unwrap().dead_letters, 0);
}

#[tokio::test(start_paused = true)]
async fn too_many_dead_letters_pause_deliveries_and_drop_nothing() {
    let (_cluster, system) = start().await;
    system.limit(|it| (it.dead_letters_max, it.queue_max) = (2, 5)).await;
    system.run("bob", [SetBroken(true), timer("t", 500, [Note(99)])]).await;
    system
        .run(
            "ada",
            (0..10).map(|note| send("bob", [PanicIfBroken, Note(note)])).collect::<Vec<_>>(),
        )
        .await;
    sleep(5 * SECOND).await;
    let stats = system.stats().await.unwrap();
    assert!(stats.deliveries_paused);
    assert_eq!((stats.dead_letters, stats.queued_messages, stats.timers), (3, 7, 1));
    let full = Failure::Overloaded { limit: "dead_letters_max".into() };
    assert_eq!(system.failure("ada", [send("bob", [])]).await, full);

    system.run("bob", [SetBroken(false)]).await;
    system.retry_dead_letters(None).await.unwrap();
    system.until(|stats| stats.queued_messages + stats.timers == 0).await;
    let mut notes = system.notes("bob").await;
    notes.sort_unstable();
    assert_eq!(notes, [numbers(0..10), vec![99]].concat());
}

#[tokio::test(start_paused = true)]
async fn clients_are_served_while_two_actors_send_to_each_other_forever() {
    let (_cluster, system) = start().await;
    system.limit(|it| it.deliveries_per_tick = 8).await;
    system.run("ping", [Bounce(1)]).await;
    let mut handled = 0;
    for count in 1..=20 {
        assert_eq!(system.run("ada", [Note(0), send("bob", [Note(0)])]).await, count);
        let stats = system.stats().await.unwrap();
        assert!(stats.messages_total > handled + 2 && stats.queued_messages == 1);
        handled = stats.messages_total;
    }
    assert_eq!(system.notes("bob").await.len(), 20);
}

#[tokio::test(start_paused = true)]
async fn messages_that_multiply_fill_the_queue_only_to_its_bound() {
    let (_cluster, system) = start().await;
    system.limit(|it| (it.queue_max, it.dead_letters_max) = (10, 0)).await;
    system.run("ping", [Bounce(2)]).await;
    let stats = system.until(|stats| stats.deliveries_paused).await;
    assert_eq!((stats.queued_messages, stats.dead_letters), (100, 1));
    assert!(system.dead_letters(None).await.unwrap()[0].reason.contains("queue_max"));

    let failure = system.failure("ada", [Note(1), send("bob", [])]).await;
    assert_eq!(failure, Failure::Overloaded { limit: "queue_max".into() });
    assert_eq!(system.run("ada", [Note(2)]).await, 1, "a request that sends nothing is served");
}

/// Its timer panics the first time that it is handled.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Flaky;

impl Actor for Flaky {
    const NAME: &str = "flaky";
    type Message = bool;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, is_timer: bool) {
        static HAS_PANICKED: AtomicBool = AtomicBool::new(false);
        if is_timer {
            assert!(HAS_PANICKED.swap(true, Ordering::Relaxed));
        } else {
            cx.set_timer("t", SECOND, true);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_panics_by_chance_gives_all_replicas_the_same_dead_letter() {
    let cluster = Cluster::builder(3, Shared::default).config(config()).start().await.unwrap();
    let system = ActorSystem::new(cluster.client());
    system.actor::<Flaky>("ada").request(false).await.unwrap();
    system.until(|stats| stats.timers == 0).await;
    for _ in 0..35 {
        system.actor::<Counter>("bob").request(1).await.unwrap();
    }
    cluster.await_convergence().await.unwrap();
    for id in cluster.ids() {
        let client = cluster.handle(*id).unwrap().client();
        assert_eq!(client.read_stale(|all| all.stats().dead_letters).await.unwrap().value, 1);
    }
}
