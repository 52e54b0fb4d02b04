//! Combinators, and code that has changed or breaks the rules.

use super::*;
use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use std::collections::HashSet;

/// Each turn of a `TestWorkflow` replays the journal, and the calls record the order of the first run.
#[test]
fn operations_complete_in_the_same_order_in_every_replay() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        let nap = |number: u32| {
            let sleep = cx.sleep(SECOND * (number * 37 % 50));
            async move { sleep.await.map(|()| number * 37 % 50) }
        };
        let (mut naps, mut order) = ((0..50).map(nap).collect::<FuturesUnordered<_>>(), Vec::new());
        while let Some(seconds) = naps.next().await.transpose()? {
            order.push(cx.call::<Counter>(seconds.to_string(), 0).await?);
        }
        assert!(order.is_sorted() && join_all((0..50).map(nap)).await.iter().all(Result::is_ok));
        for round in 0..10 {
            let winner = tokio::select! {
                _ = cx.sleep(SECOND * (1 + round % 2 * 2)) => "first",
                _ = cx.signal(2 * SECOND) => "second",
            };
            assert_eq!(winner == "first", round % 2 == 0);
        }
        done()
    });
    test.on_call::<Counter>(|key, _| key.parse().unwrap()).advance(DAY);
    assert_eq!(test.result(), Some(done()), "{:?}", test.timeline().info);
}

#[test]
fn a_cancellation_wakes_the_branches_of_a_select_in_the_same_order_in_every_replay() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        let name = tokio::select! { _ = cx.sleep(DAY) => "first", _ = cx.signal(DAY) => "second" };
        (0..20).for_each(|_| cx.undo(move |cx| cx.step(name, async |_| Ok(()))));
        Err(WorkflowError::Cancelled)
    });
    test.on_step("first", |_| Ok(())).cancel();
    assert_eq!(test.status(), WorkflowStatus::Cancelled);
}

async fn original(input: u64, cx: Cx, world: World) -> Ended {
    if input == 1 {
        world.step(&cx, "extra", 1).await?;
    }
    world.step(&cx, "charge", if input == 2 { 8 } else { 1 }).await?;
    cx.signal(DAY).await?;
    done()
}

#[tokio::test(start_paused = true)]
async fn changed_code_stops_only_the_workflows_that_no_longer_match_and_a_rollback_resumes_them() {
    let mut group = FlowGroup::start(original).await;
    let flows = [
        group.begin("same", 0).await,
        group.begin("waiting", 1).await,
        group.begin("in a step", 2).await,
    ];
    sleep(3 * SECOND).await;
    let changed = group
        .world
        .effects(|input, cx, world| original(if input == 0 { 0 } else { 3 - input }, cx, world));
    let (checked, unregistered) = (changed.clone(), Effects::new());
    let check = move |actors: &Flows| {
        (checked.check_workflows(actors), unregistered.check_workflows(actors))
    };
    let (check, without_code) = group.cluster.client().read_linearizable(check).await.unwrap();
    assert_eq!((check.replayed, check.stuck.len(), without_code.stuck.len()), (3, 2, 3));

    group.deploy(changed);
    for flow in &flows {
        flow.signal(String::new()).await.unwrap();
    }
    assert_eq!(ended(&flows[0]).await, done());
    let reason = group.stuck("waiting").await;
    assert!(
        reason.starts_with("operation 0 was `step extra`, but the code now does `step charge`"),
        "{reason}"
    );
    group.stuck("in a step").await;
    sleep(3600 * SECOND).await;
    let stats = group.system.until(|stats| stats.pending_effects == 0).await;
    assert!(stats.workflows["flow"].stuck == 2 && stats.messages_total < 100, "{stats:?}");

    group.deploy(group.world.effects(original));
    for flow in &flows {
        assert_eq!(ended(flow).await, done());
    }
    assert_eq!(HashSet::<String>::from_iter(group.world.keys("charge")).len(), 3);
    assert_eq!(group.system.stats().await.unwrap().workflows["flow"].stuck, 0);
}

#[test]
fn other_values_match_the_journal_but_another_type_or_a_kept_sleep_does_not() {
    let stuck = |test: &TestWorkflow<Flow>| test.timeline().info.stuck.unwrap_or_default();
    let code = |amount: u64, keeps: bool| {
        move |_, cx: Cx| async move {
            cx.call::<Counter>("sum", amount).await?;
            let sleep = cx.sleep(DAY * amount as u32);
            let _kept = keeps.then_some(sleep);
            cx.signal(DAY).await?;
            done()
        }
    };
    let mut test = TestWorkflow::start("key", Flow(0), code(1, false));
    test.on_call::<Counter>(|_, add| add).deploy(code(2, false));
    assert_eq!(test.status(), WorkflowStatus::Running);
    test.deploy(code(1, true));
    assert_eq!(stuck(&test), "operation 1 was dropped, but the code now keeps it");

    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        cx.step("charge", async |_| Ok(0)).await?;
        cx.signal(DAY).await.and(done())
    });
    test.on_step("charge", |_| Ok(7))
        .deploy(async |_, cx: Cx| cx.step("charge", async |_| Ok(String::new())).await);
    assert!(
        stuck(&test).starts_with("panic: a value in the journal has another type"),
        "{}",
        stuck(&test)
    );
}

#[tokio::test(start_paused = true)]
async fn code_that_breaks_a_rule_is_stuck_and_says_why() {
    let group = FlowGroup::start(async |input, cx, _| {
        match input {
            0 => sleep(SECOND).await,
            1 => {
                tokio::select! { biased; () = sleep(SECOND) => {}, _ = cx.sleep(3 * SECOND) => {} }
            }
            2 => {
                std::future::poll_fn(|it| {
                    (it.waker().wake_by_ref(), std::task::Poll::<()>::Pending).1
                })
                .await
            }
            _ => panic!("{SECRET}"),
        }
        done()
    })
    .await;
    for (input, reason) in
        (0..).zip(["not durable", "not durable", "loops without waiting", SECRET])
    {
        group.begin(&input.to_string(), input).await;
        assert!(group.stuck(&input.to_string()).await.contains(reason), "{input}");
    }
    assert_eq!(group.system.stats().await.unwrap().dead_letters, 0);
}

#[tokio::test(start_paused = true)]
async fn a_step_that_uses_the_context_fails_and_says_why() {
    let group = FlowGroup::start(async |_, cx, _| {
        let inner = cx.clone();
        cx.step("nested", async move |_| Ok(inner.random().to_string())).await
    })
    .await;
    group.begin("key", 0).await;
    sleep(SECOND).await;
    let error = group.system.effects(None).await.unwrap().remove(0).progress.last_error.unwrap();
    assert!(error.contains("a step or a task has used the workflow's context"), "{error}");
}

#[test]
fn the_version_is_that_of_the_start() {
    for version in [0, 3] {
        let mut actor = vsr_actor::actors::TestActor::new("key");
        actor.set_version(version);
        let test = TestWorkflow::start_in(actor, Flow(0), async |_, cx: Cx| {
            Ok(format!("{} {}", cx.key(), cx.version()))
        });
        assert_eq!(
            (test.result(), test.timeline().info.version),
            (Some(Ok(format!("key {version}"))), version)
        );
    }
}

/// Without the count, this test would never return.
#[test]
fn a_loop_that_ignores_a_cancellation_does_not_keep_its_thread() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        for _ in 0..3_000_000 {
            if let Ok(Some(signal)) = cx.signal(DAY).await {
                return Ok(signal);
            }
        }
        Ok("it was never stopped".into())
    });
    test.cancel();
    assert!(test.timeline().info.stuck.unwrap().contains("end the loop at `Cancelled`"));
}

#[test]
fn a_select_over_new_operations_decides_alike_in_every_replay_after_a_cancellation() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        cx.step("reserve", async |_| Ok(())).await?;
        let name = tokio::select! {
            _ = cx.step("charge", async |_| Ok(())) => "first",
            _ = cx.sleep(DAY) => "second",
        };
        (0..20).for_each(|_| cx.undo(move |cx| cx.step(name, async |_| Ok(()))));
        Err(WorkflowError::Cancelled)
    });
    test.on_step("first", |_| Ok(())).on_step("second", |_| Ok(())).cancel();
    test.on_step("reserve", |_| Ok(()));
    assert_eq!(test.status(), WorkflowStatus::Cancelled, "{:?}", test.timeline().info.stuck);
}

#[test]
fn a_field_of_the_journal_that_the_code_does_not_know_makes_the_workflow_stuck() {
    #[derive(Default, Serialize, Deserialize)]
    struct Quote {
        discount: Option<u64>,
    }

    #[derive(Default, Serialize, Deserialize)]
    struct Renamed {
        rebate: Option<u64>,
    }

    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        let quote = cx.step("quote", async |_| Ok(Quote::default())).await?;
        cx.sleep(DAY).await?;
        Ok(format!("{:?}", quote.discount))
    });
    test.on_step("quote", |_| Ok(Quote { discount: Some(30) })).deploy(async |_, cx: Cx| {
        let quote = cx.step("quote", async |_| Ok(Renamed::default())).await?;
        cx.sleep(DAY).await?;
        Ok(format!("{:?}", quote.rebate))
    });
    test.advance(DAY);
    assert_eq!(test.status(), WorkflowStatus::Stuck, "{:?}", test.result());
}

#[test]
fn a_loop_without_an_await_makes_its_workflow_stuck() {
    let test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        for _ in 0..1_000_000 {
            drop(cx.sleep(SECOND));
        }
        done()
    });

    let info = format!("{:?}", test.timeline().info);
    assert!(
        test.status() == WorkflowStatus::Stuck && info.contains("a loop without an await"),
        "{info}"
    );
}
