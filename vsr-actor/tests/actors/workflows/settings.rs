//! Backoff, rate limits, single attempts and graceful stops.

use super::*;
use tokio::{sync::oneshot, time::Instant};

async fn mail(succeeds_at: u64, cx: Cx, world: World) -> Ended {
    world.step(&cx, "mail", succeeds_at as u32).await.and(done())
}

#[tokio::test(start_paused = true)]
async fn other_workflows_finish_while_a_graceful_stop_waits_for_a_slow_step() {
    let group = FlowGroup::start(mail).await;
    group.stop_runner();
    let effects = group.world.effects(|seconds, cx, _| {
        cx.step("work", async move |_| {
            sleep(Duration::from_secs(seconds)).await;
            Ok("done".to_owned())
        })
    });
    let primary = group.cluster.handle(group.cluster.primary().await.unwrap()).unwrap();
    let (stop, stopped) = oneshot::channel::<()>();
    let runner = tokio::spawn(
        effects.shutdown_timeout(20 * SECOND).run_until(primary, async { _ = stopped.await }),
    );
    group.begin("slow", 8).await;
    sleep(SECOND / 2).await;

    drop(stop);
    let stopped_at = Instant::now();
    assert_eq!(group.result(1).await, done());
    assert_eq!(stopped_at.elapsed().as_secs(), 1);

    runner.await.unwrap();
    assert_eq!(stopped_at.elapsed().as_secs(), 7);
}

#[tokio::test(start_paused = true)]
async fn backoff_min_applies_although_it_exceeds_the_default_maximum() {
    let mut group = FlowGroup::start(mail).await;
    let mut config = EffectConfig::new();
    config.backoff_min = HOUR;
    group.deploy(group.world.effects(mail).step_config::<Flow>("mail", config));
    group.begin("key", 2).await;

    // Jitter shortens a delay by up to a quarter.
    sleep(3 * HOUR / 4).await;
    assert_eq!(group.world.names(), ["mail"]);

    sleep(HOUR / 4 + 5 * SECOND).await;
    assert_eq!(group.world.names(), ["mail"; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_rate_limit_holds_when_the_runner_is_replaced() {
    let mut group = FlowGroup::start(mail).await;
    let config = EffectConfig::new().rate_limit(1, 60 * SECOND);
    let effects = group.world.effects(mail).step_config::<Flow>("mail", config);
    group.deploy(effects.clone());
    for key in ["first", "second", "third"] {
        group.begin(key, 1).await;
    }

    for _ in 0..2 {
        sleep(2 * SECOND).await;
        group.deploy(effects.clone());
    }
    sleep(55 * SECOND).await;
    assert_eq!(group.world.names(), ["mail"]);

    sleep(10 * SECOND).await;
    assert_eq!(group.world.names(), ["mail"; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_plain_effect_that_runs_at_most_once_is_given_up_after_an_error_or_a_failover() {
    let mut group = FlowGroup::start(mail).await;
    let world = group.world.clone();
    let effects = Effects::new().on_with(
        EffectConfig::new().at_most_once(),
        move |Payment(amount), attempt| {
            world.0.lock().unwrap().push(("payment", attempt.key));
            async move {
                sleep(SECOND).await;
                if amount == 0 { Err("down".into()) } else { Ok(amount) }
            }
        },
    );
    group.deploy(effects.clone());
    group.system.run("succeeds", [Charge(30)]).await;
    group.system.run("fails", [Charge(0)]).await;
    sleep(10 * SECOND).await;

    group.system.run("cut off", [Charge(30)]).await;
    sleep(SECOND / 2).await;
    group.deploy(effects);
    sleep(10 * SECOND).await;

    for (key, note) in [("succeeds", 30), ("fails", GAVE_UP), ("cut off", GAVE_UP)] {
        assert_eq!(group.system.notes(key).await, [note], "{key}");
    }
    assert_eq!(group.world.names(), ["payment"; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_graceful_stop_leaves_a_new_step_with_limited_attempts_to_the_next_runner() {
    let mut group = FlowGroup::start(mail).await;
    group.stop_runner();
    let effects = group.world.effects(async |input, cx, world| {
        world.step(&cx, if input == 0 { "mail" } else { "wire" }, 1).await.and(done())
    });
    let effects = effects.step_config::<Flow>("wire", EffectConfig::new().attempts_max(1));
    let primary = group.cluster.handle(group.cluster.primary().await.unwrap()).unwrap();
    let runner = tokio::spawn(effects.clone().run_until(primary, sleep(SECOND / 4)));
    group.begin("before the stop", 0).await;
    sleep(SECOND / 2).await;

    let flow = group.begin("during the stop", 1).await;
    runner.await.unwrap();
    assert_eq!(group.world.names(), ["mail"]);

    group.deploy(effects);
    assert_eq!(ended(&flow).await, done());
    assert_eq!(group.world.names(), ["mail", "wire"]);
}
