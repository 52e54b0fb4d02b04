//! The commands of operators, and the statuses, timelines and traces that they read.

use super::*;
use futures_util::future::try_join_all;

async fn ship(_: u64, cx: Cx, world: World) -> Ended {
    world.step(&cx, "ship", 1).await.and(done())
}

#[tokio::test(start_paused = true)]
async fn deleting_the_effect_of_a_step_makes_the_workflow_stuck_until_a_retry() {
    let group = FlowGroup::start(ship).await;
    group.system.hold_effects(Some("ship")).await.unwrap();
    let flow = group.begin("key", 0).await;
    sleep(SECOND).await;

    let effect = group.system.effects(None).await.unwrap()[0].id;
    assert_eq!(group.system.delete_effect(effect).await, Ok(true));
    group.system.resume_effects().await.unwrap();
    sleep(60 * SECOND).await;
    assert_contains(&group.stuck("key").await, "deleted");

    assert_eq!(group.system.retry_workflow("flow", "key").await, Ok(true));
    assert_eq!(ended(&flow).await, done());
    assert_eq!(group.world.names(), ["ship"]);
}

#[tokio::test(start_paused = true)]
async fn a_step_that_is_set_aside_is_repeated_once_and_then_waits_for_a_retry() {
    let mut group = FlowGroup::start(ship).await;
    let flow = group.begin("key", 0).await;
    for _ in 0..5 {
        sleep(SECOND / 2).await;
        group.deploy(group.world.effects(ship));
    }
    assert_contains(&group.stuck("key").await, "set aside");

    Wait::every(SECOND / 10)
        .at_most(10 * SECOND)
        .until("the step is repeated without an operator", async || {
            group.world.keys("ship").len() != 5
        })
        .await;
    for _ in 0..5 {
        sleep(SECOND / 2).await;
        group.deploy(group.world.effects(ship));
    }
    sleep(700 * SECOND).await;
    assert_contains(&group.stuck("key").await, "set aside");

    assert_eq!(group.system.retry_workflow("flow", "key").await, Ok(true));
    assert_eq!(ended(&flow).await, done());
    let keys = group.world.keys("ship");
    assert_eq!(keys, [keys[0].as_str(); 11]);
}

#[tokio::test(start_paused = true)]
async fn lowering_the_size_limit_does_not_turn_the_result_of_a_step_into_a_dead_letter() {
    let group = FlowGroup::start(async |input, cx, world| {
        cx.step("label", async |_| Ok("x".repeat(30_000))).await?;
        ship(input, cx, world).await
    })
    .await;
    let flow = group.begin("key", 0).await;
    sleep(SECOND / 2).await;
    group.system.limit(|limits| limits.state_bytes_max = 2000).await;

    assert_eq!(ended(&flow).await, done());
    assert_eq!(group.system.stats().await.unwrap().dead_letters, 0);
    assert_eq!(group.world.names(), ["ship"]);
}

#[tokio::test(start_paused = true)]
async fn the_timeline_has_the_errors_of_more_steps_than_one_page_of_effects() {
    let group = FlowGroup::start(async |count, cx, world| {
        try_join_all((0..count).map(|_| world.step(&cx, "mail", u32::MAX))).await.and(done())
    })
    .await;
    group.begin("key", 60).await;
    sleep(10 * SECOND).await;

    let timeline = group.system.workflow_timeline("flow", "key").await.unwrap().unwrap();
    let errors: Vec<_> = timeline.entries.iter().map(|entry| entry.error.as_deref()).collect();
    assert_eq!(errors, [Some("down"); 60]);
}

#[tokio::test(start_paused = true)]
async fn the_timeline_marks_a_step_as_dropped_if_the_workflow_ends_before_it() {
    let group = FlowGroup::start(async |_, cx, world| {
        let _mail = world.step(&cx, "mail", u32::MAX);
        cx.sleep(5 * SECOND).await.and(done())
    })
    .await;
    assert_eq!(group.result(0).await, done());

    let step =
        group.system.workflow_timeline("flow", "0").await.unwrap().unwrap().entries.remove(0);
    assert!(step.is_dropped, "{step:?}");
    assert_eq!(step.error.unwrap(), "the workflow has dropped it, so its outcome is unknown");
}

#[tokio::test(start_paused = true)]
async fn the_timeline_marks_a_sleep_that_is_given_up_as_dropped_but_not_a_wait_for_a_condition() {
    let store = super::cart::Store::start(async |_, cx| {
        tokio::select! {
            biased;
            _ = cx.sleep(DAY) => {}
            _ = cx.wait_until(DAY, |_| false) => {}
            _ = cx.sleep(SECOND) => {}
        }
        cx.sleep(DAY).await.and(Ok(Vec::new()))
    })
    .await;
    sleep(10 * SECOND).await;

    let timeline = store.system.workflow_timeline("cart", "key").await.unwrap().unwrap();
    let [long_sleep, condition, ..] = &timeline.entries[..] else { panic!("{timeline:?}") };
    assert!(long_sleep.ended_at.is_some() && long_sleep.is_dropped, "{long_sleep:?}");
    assert!(condition.ended_at.is_some() && !condition.is_dropped, "{condition:?}");
}

#[tokio::test(start_paused = true)]
async fn a_step_after_a_sleep_has_the_trace_of_the_start() {
    const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    let group = FlowGroup::start(async |_, cx, _| {
        cx.sleep(SECOND).await?;
        let trace =
            cx.step("mail", async |attempt| Ok(attempt.trace.map(|trace| trace.to_string())));
        trace.await?.ok_or("no trace".into())
    })
    .await;
    let flow = group.system.with_trace(TRACE.parse().unwrap()).workflow("key");
    flow.start(Flow(0)).await.unwrap();

    assert_eq!(ended(&flow).await, Ok(TRACE.into()));
}
