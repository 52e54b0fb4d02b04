//! The point of no return, and the test that finds a missing one.

use super::*;
use futures_util::future::try_join_all;
use std::{cell::Cell, rc::Rc};

async fn order(input: u64, cx: Cx, world: World) -> Ended {
    world.undo(&cx, "refund");
    world.step(&cx, "ship", 1).await?;
    cx.commit();
    world.undo(&cx, "apologise");
    world.step(&cx, "invoice", 1).await?;
    if input == 0 { done() } else { Err("no address".into()) }
}

#[tokio::test(start_paused = true)]
async fn a_commit_lifts_an_earlier_cancellation_and_refuses_a_later_one() {
    let group = FlowGroup::start(order).await;
    let flow = group.begin("key", 0).await;
    sleep(SECOND / 2).await;
    assert_eq!(flow.cancel().await, Ok(true));
    sleep(SECOND).await;
    assert_eq!(flow.cancel().await, Ok(false));

    assert_eq!(ended(&flow).await, done());
    assert!(flow.status().await.unwrap().unwrap().committed);
    assert_eq!(
        group.operations("key").await,
        ["step ship", "cancellation", "commit", "step invoice"]
    );
}

#[tokio::test(start_paused = true)]
async fn an_error_after_a_commit_runs_only_the_later_actions() {
    let group = FlowGroup::start(order).await;
    assert_eq!(group.result(1).await, Err("no address".into()));
    assert_eq!(group.world.names(), ["ship", "invoice", "apologise"]);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_parent_receives_the_result_of_its_committed_child() {
    let group = FlowGroup::start(async |input, cx, world| match input {
        0 => order(0, cx, world).await,
        _ => cx.child("child", Flow(0)).await,
    })
    .await;
    let parent = group.begin("parent", 1).await;
    sleep(SECOND * 3 / 2).await;
    assert_eq!(parent.cancel().await, Ok(true));
    assert_eq!(ended(&parent).await, done());
}

#[test]
#[should_panic = "with a cancellation at operation 0, `step ship`: shipped and refunded"]
fn interrupting_each_operation_finds_a_missing_commit() {
    let careless = async |_, cx: Cx| {
        cx.undo(|cx| cx.step("refund", async |_| Ok(())));
        cx.step("ship", async |_| Ok(())).await?;
        cx.sleep(SECOND).await.and(done())
    };
    TestWorkflow::interrupt_each("key", Flow(0), careless, |test| {
        let steps = Rc::new(Cell::new(0));
        for name in ["ship", "refund"] {
            let steps = steps.clone();
            test.on_step(name, move |_| {
                steps.set(steps.get() + 1);
                Ok(())
            });
        }
        test.advance(SECOND);
        assert!(steps.get() == 1, "shipped and refunded");
    });
}

#[tokio::test(start_paused = true)]
async fn a_message_before_a_commit_is_sent_despite_a_cancellation_and_a_later_error() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.charge(&cx).await?;
        drop(cx.send::<Probe>("credits", vec![Note(30)]));
        cx.commit();
        world.step(&cx, "mail", 1).await.and(Err("no address".into()))
    })
    .await;
    let flow = group.begin("key", 0).await;
    sleep(SECOND / 2).await;

    assert_eq!(flow.cancel().await, Ok(true));
    assert_eq!(ended(&flow).await, Err("no address".into()));
    assert_eq!(group.system.notes("credits").await, [30]);
    assert_eq!(group.world.names(), ["charge", "mail"]);
}

#[tokio::test(start_paused = true)]
async fn an_operator_decides_if_a_cancellation_drops_a_step_without_a_result_before_a_commit() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.charge(&cx).await?;
        tokio::select! {
            shipped = world.step(&cx, "ship", 2) => shipped?,
            slept = cx.sleep(DAY) => return slept.and(Err("timed out".into())),
        }
        cx.commit();
        done()
    })
    .await;
    let flow = group.begin("key", 0).await;
    sleep(SECOND * 3 / 2).await;

    assert_eq!(flow.cancel().await, Ok(true));
    assert_contains(
        &pending_decision(&flow).await,
        "`step ship`, which may have succeeded, and `commit` would have followed",
    );
    assert_eq!(group.world.names(), ["charge", "ship"]);
}

#[tokio::test(start_paused = true)]
async fn an_operator_decides_if_a_failure_hides_a_successful_step_before_a_commit() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.charge(&cx).await?;
        let mail: Pending<()> = cx.step("mail", async |_| {
            sleep(3 * SECOND).await;
            Err(Retry::never("no address").into())
        });
        let ship = world.step(&cx, "ship", 1);

        mail.await?;
        ship.await?;
        cx.commit();
        done()
    })
    .await;
    let flow = group.begin("key", 0).await;

    assert_contains(
        &pending_decision(&flow).await,
        "`step ship`, which may have succeeded, and `commit` would have followed",
    );
    assert_eq!(group.world.names(), ["charge", "ship"]);
}

#[tokio::test(start_paused = true)]
async fn an_operator_decides_if_a_child_fails_after_its_commit() {
    let group = FlowGroup::start(async |input, cx, world| {
        if input == 1 {
            return order(input, cx, world).await;
        }
        world.charge(&cx).await?;
        cx.child("order", Flow(1)).await
    })
    .await;
    let parent = group.begin("parent", 0).await;

    assert_contains(
        &pending_decision(&parent).await,
        "`child flow order` has failed at or after its `commit`",
    );
    assert_eq!(group.world.names(), ["charge", "ship", "invoice", "apologise"]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_refuses_a_cancellation_while_earlier_steps_wait_to_start() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.undo(&cx, "refund");
        let payments: Vec<_> = (0..25).map(|_| world.step(&cx, "pay", 1)).collect();
        cx.commit();
        try_join_all(payments).await.and(done())
    })
    .await;
    // This allows ten operations in flight.
    group.system.limit(|limits| limits.outputs_max = 40).await;
    let flow = group.begin("key", 0).await;
    sleep(SECOND / 2).await;
    assert_eq!(group.operations("key").await, ["step pay"; 10]);

    assert_eq!(flow.cancel().await, Ok(false));
    assert_eq!(ended(&flow).await, done());
    assert_eq!(group.world.names(), ["pay"; 25]);
}

#[tokio::test(start_paused = true)]
async fn a_committed_workflow_that_returns_an_earlier_cancellation_ends_as_failed() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.undo(&cx, "refund");
        let delay = cx.sleep(HOUR);
        world.step(&cx, "ship", 1).await?;
        cx.commit();
        delay.await.and(done())
    })
    .await;
    let flow = group.begin("key", 0).await;
    sleep(SECOND / 2).await;

    assert_eq!(flow.cancel().await, Ok(true));
    assert_eq!(
        ended(&flow).await,
        Err("an operation was cancelled before the workflow committed".into())
    );
    assert_eq!(flow.status().await.unwrap().unwrap().status, WorkflowStatus::Failed);
    assert_eq!(group.world.names(), ["ship"]);
}

#[tokio::test(start_paused = true)]
async fn an_operator_decides_if_a_cancelled_child_drops_a_step_before_its_commit() {
    let group = FlowGroup::start(async |_, cx, world| {
        if cx.key() == "shipment" {
            within(&cx, 10 * SECOND, world.step(&cx, "ship", 1)).await?;
        } else {
            world.charge(&cx).await?;
            cx.child("shipment", Flow(0)).await?;
        }
        cx.commit();
        done()
    })
    .await;
    let parent = group.begin("parent", 0).await;
    sleep(3 * SECOND / 2).await;

    assert_eq!(parent.cancel().await, Ok(true));
    assert_contains(
        &pending_decision(&parent).await,
        "`child flow shipment` has failed at or after its `commit`",
    );
    assert_eq!(group.world.names(), ["charge", "ship"]);
}

#[tokio::test(start_paused = true)]
async fn an_operator_decides_if_a_grandchild_fails_after_its_commit() {
    let group = FlowGroup::start(async |_, cx, world| {
        if cx.key() == "shipment" {
            world.step(&cx, "ship", 1).await?;
            cx.commit();
            return Err("no address".into());
        }

        if cx.key() == "middle" {
            cx.child("shipment", Flow(0)).await?;
        } else {
            world.charge(&cx).await?;
            cx.child("middle", Flow(0)).await?;
        }
        cx.commit();
        done()
    })
    .await;
    let parent = group.begin("parent", 0).await;

    assert_contains(
        &pending_decision(&parent).await,
        "`child flow middle` has failed at or after its `commit`",
    );
    assert_eq!(group.world.names(), ["charge", "ship"]);
}
