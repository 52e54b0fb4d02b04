//! A cancellation stops the steps that have not begun, and loses no message.

use super::*;
use futures_util::future::{join_all, try_join_all};

#[tokio::test(start_paused = true)]
async fn a_cancelled_workflow_that_completes_sends_the_message_that_it_did_not_await() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.undo(&cx, "refund");
        world.step(&cx, "charge", 1).await?;
        drop(cx.send::<Probe>("credits", vec![Note(30)]));
        done()
    })
    .await;
    let flow = group.begin("key", 0).await;
    sleep(SECOND / 2).await;

    assert_eq!(flow.cancel().await, Ok(true));
    assert_eq!(ended(&flow).await, done());
    assert_eq!(group.system.notes("credits").await, [30]);
    assert_eq!(group.world.names(), ["charge"]);
}

#[tokio::test(start_paused = true)]
async fn only_the_running_steps_of_a_cancelled_batch_finish() {
    let mut group = FlowGroup::start(async |_, _, _| done()).await;
    let effects = group.world.effects(async |count, cx, world| {
        let payments = join_all((0..count).map(|_| world.step(&cx, "pay", 1))).await;
        payments.into_iter().collect::<Result<(), _>>().and(done())
    });
    group.deploy(effects.step_config::<Flow>("pay", EffectConfig::new().concurrency(1)));
    // Ten steps become effects, and the others wait outside of the journal.
    group.system.limit(|limits| limits.outputs_max = 40).await;
    let flow = group.begin("key", 20).await;
    sleep(5 * SECOND / 2).await;

    assert_eq!(flow.cancel().await, Ok(true));
    assert_eq!(ended(&flow).await, Err(WorkflowError::Cancelled));
    assert_eq!(group.world.names(), ["pay"; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_held_step_does_not_run_after_a_cancellation() {
    let group =
        FlowGroup::start(async |_, cx, world| world.step(&cx, "pay", 1).await.and(done())).await;
    group.system.hold_effects(Some("pay")).await.unwrap();
    let flow = group.begin("key", 0).await;
    sleep(SECOND).await;
    assert_eq!(group.operations("key").await, ["step pay"]);

    flow.cancel().await.unwrap();
    assert_eq!(ended(&flow).await, Err(WorkflowError::Cancelled));

    group.system.resume_effects().await.unwrap();
    sleep(5 * SECOND).await;
    assert_eq!(group.world.names(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_workflow_that_ignores_a_cancelled_step_sends_the_message_whose_future_it_holds() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.charge(&cx).await?;
        let _credit = cx.send::<Probe>("credits", vec![Note(30)]);
        _ = world.step(&cx, "mail", 1).await;
        done()
    })
    .await;
    let flow = group.begin("key", 0).await;
    sleep(SECOND / 2).await;

    assert_eq!(flow.cancel().await, Ok(true));
    assert_eq!(ended(&flow).await, done());
    assert_eq!(group.system.notes("credits").await, [30]);
    assert_eq!(group.world.names(), ["charge"]);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_batch_undoes_exactly_the_steps_that_have_begun() {
    let mut group = FlowGroup::start(async |_, _, _| done()).await;
    let effects = group.world.effects(async |count, cx, world| {
        try_join_all((0..count).map(|_| world.charge(&cx))).await.and(done())
    });
    group.deploy(effects.step_config::<Flow>("charge", EffectConfig::new().concurrency(2)));
    let flow = group.begin("key", 200).await;
    sleep(SECOND / 2).await;

    assert_eq!(flow.cancel().await, Ok(true));
    assert_eq!(ended(&flow).await, Err(WorkflowError::Cancelled));
    assert_eq!(group.world.names(), ["charge", "charge", "refund", "refund"]);
}

#[tokio::test(start_paused = true)]
async fn the_successor_of_a_cancelled_workflow_becomes_a_dead_letter() {
    let group = FlowGroup::start(async |month, cx, world| {
        world.step(&cx, "charge", 1).await?;
        if month == 0 {
            drop(cx.child("june", Flow(1)));
        }
        done()
    })
    .await;
    let flow = group.begin("may", 0).await;
    sleep(SECOND / 2).await;

    assert_eq!(flow.cancel().await, Ok(true));
    assert_eq!(ended(&flow).await, done());

    sleep(10 * SECOND).await;
    assert_eq!(group.system.workflow::<Flow>("june").status().await, Ok(None));
    assert_eq!(group.world.names(), ["charge"]);

    let letters = group.system.dead_letters(None).await.unwrap();
    assert_eq!(letters.len(), 1);
    assert_eq!(letters[0].to.key(), "may");
    assert_contains(&letters[0].reason, "`child flow june`: the workflow was cancelled (1 in all)");
}
