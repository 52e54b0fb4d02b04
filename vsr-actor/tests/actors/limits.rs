//! Each limit admits its value, and refuses more with a typed error.

use super::*;
use vsr_actor::actors::KEY_BYTES_MAX;

pub(super) fn too_large(limit: &str, size: u64, max: u64) -> Failure {
    Failure::TooLarge { limit: limit.into(), size, max }
}

#[tokio::test(start_paused = true)]
async fn keys_and_names_are_limited() {
    let (_cluster, system) = start().await;
    let (longest, long) = ("k".repeat(KEY_BYTES_MAX), "k".repeat(KEY_BYTES_MAX + 1));
    let expected = too_large("KEY_BYTES_MAX", 1025, 1024);
    assert_eq!(system.failure(&long, []).await, expected);
    assert_eq!(system.failure("ada", [send(&long, [])]).await, expected);
    assert_eq!(system.failure("ada", [timer(&long, 1, [])]).await, expected);
    assert_eq!(system.probe(&long).exists().await, Err(expected.clone().into()));
    assert_eq!(
        system.probe("ada").with_idempotency_key(&long).request(vec![]).await,
        Err(expected.into())
    );
    assert_eq!(system.stats().await.unwrap().actors["probe"], 0);

    let steps = vec![send(&longest, []), timer(&longest, 1, [])];
    system.probe(&longest).with_idempotency_key(&longest).request(steps).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_actor_is_limited_together_with_its_timers() {
    let (_cluster, system) = start().await;
    const MAX: u64 = 1 << 20;
    // The limit counts the stored bytes, and the names of the fields take 29 of them.
    system.run("ada", [Grow(MAX as usize - 30), Note(1)]).await;
    assert_eq!(system.failure("ada", [Grow(1)]).await, too_large("state_bytes_max", MAX + 1, MAX));
    assert_eq!(
        system.failure("ada", [timer("abc", 1, [])]).await,
        too_large("state_bytes_max", MAX + 4, MAX)
    );

    system.limit(|it| it.state_bytes_max = 100).await;
    assert_eq!(system.notes("ada").await, [1], "a lower limit drops nothing");
    assert_eq!(system.run("ada", []).await, 1, "an actor above the limit may stay as it is");
    assert_eq!(system.failure("ada", [Note(2)]).await, too_large("state_bytes_max", MAX + 1, 100));
    system.run("ada", [Delete]).await;
}

#[tokio::test(start_paused = true)]
async fn messages_are_limited() {
    let (_cluster, system) = start().await;
    let failure = system.failure("ada", [Pad("x".repeat(64 << 10))]).await;
    assert!(
        matches!(&failure, Failure::TooLarge { limit, max: 65_536, .. } if limit == "message_bytes_max")
    );
    system.run("ada", [Pad("x".repeat(63 << 10))]).await;

    // A message that a caller sends is as large as one that an actor sends.
    system.limit(|it| it.message_bytes_max = 800).await;
    let pad = |bytes| [Pad("x".repeat(bytes))];
    system.run("ada", pad(791)).await;
    assert_eq!(system.failure("ada", pad(792)).await, too_large("message_bytes_max", 801, 800));
    for step in [SendPad(792), TimerPad(792)] {
        assert_eq!(system.failure("ada", [step]).await, too_large("message_bytes_max", 801, 800));
    }
    system.run("ada", [SendPad(791), TimerPad(791)]).await;
}

#[tokio::test(start_paused = true)]
async fn outputs_and_timers_are_limited() {
    let (_cluster, system) = start().await;
    system.limit(|it| (it.outputs_max, it.timers_max) = (3, 2)).await;
    system.run("ada", [Publish(1), timer("a", 60_000, []), timer("b", 60_000, [])]).await;
    assert_eq!(system.failure("ada", vec![Publish(1); 4]).await, too_large("outputs_max", 4, 3));
    assert_eq!(system.failure("ada", [timer("c", 1, [])]).await, too_large("timers_max", 3, 2));
    system.run("ada", [timer("c", 60_000, []), CancelTimer("a".into())]).await;
}

#[tokio::test(start_paused = true)]
async fn a_limit_that_is_raised_to_the_size_in_its_error_is_enough() {
    let (_cluster, system) = start().await;
    system.limit(|it| (it.outputs_max, it.message_bytes_max) = (3, 800)).await;
    let events = vec![Publish(1); 10];
    let messages = [SendPad(900), TimerPad(1000), SendPad(950)];
    assert_eq!(system.failure("ada", events.clone()).await, too_large("outputs_max", 10, 3));
    assert_eq!(
        system.failure("ada", messages.clone()).await,
        too_large("message_bytes_max", 1009, 800)
    );

    system.limit(|it| (it.outputs_max, it.message_bytes_max) = (10, 1009)).await;
    system.run("ada", events).await;
    system.run("ada", messages).await;
}

#[tokio::test(start_paused = true)]
async fn small_messages_of_the_transport_lower_no_limit_of_actors() {
    let mut config = config();
    config.limits.frame_bytes_max = 1200;
    let cluster = Cluster::builder(3, Machine::default).config(config).start().await.unwrap();
    let _datagrams = cluster.rule(|_, _, message| {
        assert!(message.encode().len() <= 1200);
        vsr_actor::Verdict::Deliver
    });

    let system = ActorSystem::new(cluster.client());
    system.run("ada", [Pad("x".repeat(60_000)), Grow(500_000), Note(1)]).await;
    cluster.crash(cluster.primary().await.unwrap()).await.unwrap();
    assert_eq!(system.notes("ada").await, [1]);
}

#[tokio::test(start_paused = true)]
async fn limits_are_replicated_state_and_must_allow_progress() {
    let (cluster, system) = start().await;
    let mut limits = ActorLimits::default();
    limits.deliveries_per_tick = 0;
    let error = system.set_limits(limits).await.unwrap_err().to_string();
    assert_eq!(error, "invalid limits: deliveries_per_tick is 0, but must be from 1 to 65536");

    let lagging = cluster.ids()[2];
    cluster.crash(lagging).await.unwrap();
    system.limit(|it| it.timers_max = 7).await;
    for _ in 0..100 {
        system.run("ada", []).await;
    }
    cluster.restart(lagging).await.unwrap();
    cluster.await_convergence().await.unwrap();
    let client = cluster.handle(lagging).unwrap().client();
    assert_eq!(client.read_stale(|all| all.stats().limits.timers_max).await.unwrap().value, 7);
}
