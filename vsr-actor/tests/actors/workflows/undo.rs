//! Cancellations, dropped steps and undo actions.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_cancellation_lets_a_failing_step_finish_and_does_not_reach_the_undo_actions() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.undo(&cx, "release");
        world.step(&cx, "charge", 4).await?;
        cx.undo(|cx| cx.sleep(10 * SECOND));
        world.undo(&cx, "refund");
        world.step(&cx, "ship", 1).await.and(done())
    })
    .await;
    let flow = group.begin("key", 0).await;
    sleep(2 * SECOND).await;
    assert_eq!([flow.cancel().await, flow.cancel().await], [Ok(true), Ok(false)]);
    assert_eq!(ended(&flow).await, Err(WorkflowError::Cancelled));
    assert_eq!(group.world.names(), ["charge", "charge", "charge", "charge", "refund", "release"]);
    assert_eq!(
        group.operations("key").await,
        ["step charge", "cancellation", "undo: step refund", "undo: sleep", "undo: step release"]
    );
}

#[test]
fn a_cancellation_during_the_undo_actions_changes_nothing() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        (0..2).for_each(|_| cx.undo(|cx| cx.sleep(DAY)));
        Err("declined".into())
    });
    test.cancel();
    test.advance(DAY);
    assert_eq!(test.result(), None);
    test.advance(DAY);
    assert_eq!(test.result(), Some(Err("declined".into())));
}

#[tokio::test(start_paused = true)]
async fn children_are_cancelled_and_undone_before_their_parent() {
    let group = FlowGroup::start(async |input, cx, world| {
        world.undo(&cx, if input == 0 { "child" } else { "parent" });
        match input {
            0 => cx.sleep(DAY).await.and(done()),
            1 => cx.child("of a cancelled one", Flow(0)).await,
            _ => tokio::try_join!(
                cx.child("of a failed one", Flow(0)),
                cx.call::<Probe>("broken", vec![Panic])
            )
            .and(done()),
        }
    })
    .await;
    let flow = group.begin("key", 1).await;
    sleep(SECOND).await;
    flow.cancel().await.unwrap();
    assert_eq!(
        [ended(&flow).await, group.result(2).await],
        [Err(WorkflowError::Cancelled), Err(Failure::Panicked.into())]
    );
    assert_eq!(group.world.names(), ["child", "parent", "child", "parent"]);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_step_is_not_tried_again_and_the_undo_actions_wait_for_its_attempt() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.undo(&cx, "refund");
        tokio::select! {
            _ = world.step(&cx, "charge", 1000) => done(),
            _ = cx.sleep(SECOND / 10) => Err("too slow".into()),
        }
    })
    .await;
    let flow = group.begin("key", 0).await;
    sleep(SECOND / 2).await;
    assert_eq!(group.world.names(), ["charge"]);
    assert_eq!(ended(&flow).await, Err("too slow".into()));
    sleep(600 * SECOND).await;
    assert_eq!(
        (group.world.names(), group.system.stats().await.unwrap().pending_effects),
        (vec!["charge", "refund"], 0)
    );
}

#[tokio::test(start_paused = true)]
async fn a_failed_undo_action_never_expires_and_a_retry_runs_only_it_with_the_same_key() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.undo(&cx, "release");
        cx.undo(move |cx| {
            cx.step("refund", async move |attempt| {
                world.0.lock().unwrap().push(("refund", attempt.key));
                if world.keys("refund").len() < 3 {
                    Err(Retry::never("closed").into())
                } else {
                    Ok(())
                }
            })
        });
        Err("declined".into())
    })
    .await;
    let flow = group.begin("key", 0).await;
    for _ in 0..2 {
        let error = ended(&flow).await.unwrap_err().to_string();
        assert_eq!(
            error,
            "an undo action has failed: the step \"refund\" was given up: final error: closed. It followed: declined"
        );
        sleep(HOUR + 60 * SECOND).await;
        assert_eq!(group.system.stats().await.unwrap().workflows["flow"].undo_failed, 1);
        assert_eq!(group.system.retry_workflow("flow", "key").await, Ok(true));
    }
    assert_eq!(ended(&flow).await, Err("declined".into()));
    assert_eq!(group.world.names(), ["refund", "release", "refund", "refund"]);
    assert!(group.world.keys("refund").windows(2).all(|keys| keys[0] == keys[1]));
    assert_eq!(group.system.retry_workflow("flow", "key").await, Ok(false));
}

#[tokio::test(start_paused = true)]
async fn a_turn_that_an_operator_discards_or_deletes_is_taken_again() {
    let group = FlowGroup::start(async |_, _, _| done()).await;
    group.system.hold_effects(Some("workflow-turn")).await.unwrap();
    let flows = [group.begin("discarded", 0).await, group.begin("deleted", 0).await];
    let turns = group.system.effects(None).await.unwrap();
    group.system.discard_effects(Some(turns[0].id)).await.unwrap();
    group.system.delete_effect(turns[1].id).await.unwrap();
    group.system.resume_effects().await.unwrap();
    group.system.retry_workflow("flow", "deleted").await.unwrap();
    assert_eq!([ended(&flows[0]).await, ended(&flows[1]).await], [done(), done()]);
}

#[tokio::test(start_paused = true)]
async fn a_retry_runs_the_child_of_an_undo_action_again_once_that_is_deleted() {
    let group = FlowGroup::start(async |input, cx, world| {
        if input == 0 {
            let refund = cx.step("refund", async move |attempt| {
                world.0.lock().unwrap().push(("refund", attempt.key));
                if world.keys("refund").len() < 2 {
                    Err(Retry::never("closed").into())
                } else {
                    Ok(())
                }
            });
            return refund.await.and(done());
        }
        cx.undo(|cx| cx.child("refund", Flow(0)));
        Err("declined".into())
    })
    .await;
    let flow = group.begin("key", 1).await;
    assert!(matches!(ended(&flow).await, Err(WorkflowError::UndoFailed(_))));
    group.system.delete_workflow("flow", "refund").await.unwrap();
    assert_eq!(group.system.retry_workflow("flow", "key").await, Ok(true));
    assert_eq!(ended(&flow).await, Err("declined".into()));
}

#[tokio::test(start_paused = true)]
async fn a_retry_of_undo_actions_does_not_spin_on_sleeps_that_the_end_has_removed() {
    let group = FlowGroup::start(async |_, cx, world| {
        cx.undo(move |cx| {
            cx.step("refund", async move |attempt| {
                world.0.lock().unwrap().push(("refund", attempt.key));
                if world.keys("refund").len() < 2 {
                    return Err(Retry::never("closed").into());
                }
                sleep(5 * SECOND).await;
                Ok(())
            })
        });
        let _sleeps: Vec<_> = (0..2000).map(|_| cx.sleep(DAY)).collect();
        cx.sleep(SECOND).await?;
        Err("declined".into())
    })
    .await;
    let flow = group.begin("key", 0).await;
    assert!(matches!(ended(&flow).await, Err(WorkflowError::UndoFailed(_))));
    let before = group.system.stats().await.unwrap().messages_total;
    group.system.retry_workflow("flow", "key").await.unwrap();
    sleep(2 * SECOND).await;
    let messages = group.system.stats().await.unwrap().messages_total - before;
    assert!(messages < 50, "{messages} messages while one step was in flight");
}

#[test]
fn a_retried_undo_action_keeps_the_key_of_a_step_although_it_skips_another() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        cx.undo(async |cx: Cx| {
            if cx.step("is shipped", async |_| Ok(true)).await? {
                cx.step("recall", async |_| Ok(())).await?;
            }
            cx.step("refund", async |_| Ok(())).await
        });
        Err("declined".into())
    });
    let world = World::default();
    let bank = world.clone();
    test.on_step("is shipped", |_| Ok(true)).on_step("recall", |_| Ok(()));
    test.on_step::<()>("refund", move |attempt| {
        bank.0.lock().unwrap().push(("refund", attempt.key));
        Err("the answer was lost".into())
    });
    assert_eq!(test.status(), WorkflowStatus::UndoFailed);
    test.on_step("is shipped", |_| Ok(false)).retry();
    let keys = world.keys("refund");
    assert_eq!(keys[0], keys[1]);
}

/// Two runs with the same start stand for the original group and a restored one.
#[test]
fn an_undo_action_does_not_get_the_key_of_another_that_skips_its_step() {
    let keys = |mut is_refunded: bool| {
        let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
            for _card in 0..2 {
                cx.undo(async |cx: Cx| {
                    if cx.step("is refunded", async |_| Ok(false)).await? {
                        return Ok(());
                    }
                    cx.step("refund", async |_| Ok(())).await
                });
            }
            Err("declined".into())
        });
        // The backup is taken here. The restored group finds that the original has refunded one card.
        let world = World::default();
        let bank = world.clone();
        test.on_step("is refunded", move |_| Ok(std::mem::take(&mut is_refunded)));
        test.on_step("refund", move |attempt| {
            bank.0.lock().unwrap().push(("refund", attempt.key));
            Ok(())
        });
        assert_eq!(test.status(), WorkflowStatus::Failed);
        world.keys("refund")
    };
    assert_eq!(keys(true)[..], keys(false)[1..]);
}
