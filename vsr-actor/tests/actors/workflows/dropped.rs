//! The undo actions of operations that lose against a timeout.

use super::*;
use futures_util::future::join_all;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

/// Returns whether a charge of a second has ended within half of that.
async fn is_charged_in_time(cx: &Cx, world: &World) -> bool {
    tokio::select! { _ = world.step(cx, "charge", 1) => true, _ = cx.sleep(SECOND / 2) => false }
}

#[tokio::test(start_paused = true)]
async fn code_that_undoes_a_dropped_step_itself_is_neither_doubled_nor_stopped() {
    let group = FlowGroup::start(async |input, cx, world| {
        if is_charged_in_time(&cx, &world).await || input == 0 {
            world.undo(&cx, "refund");
        } else {
            world.step(&cx, "refund", 1).await?;
        }
        Err("sold out".into())
    })
    .await;
    for input in 0..2 {
        assert_eq!(group.result(input).await, Err("sold out".into()));
    }
    assert_eq!(group.world.names(), ["charge", "refund", "charge", "refund"]);
}

#[tokio::test(start_paused = true)]
async fn an_operator_decides_if_the_code_has_done_something_else_or_would_have_committed() {
    let group = FlowGroup::start(async |input, cx, world| {
        if input == 1 {
            world.undo(&cx, "refund");
        }
        if !is_charged_in_time(&cx, &world).await {
            return world.step(&cx, "mail", 1).await.and(Err("too slow".into()));
        }
        // The action uses the function's context, and not its own.
        cx.clone().undo({
            let cx = cx.clone();
            move |_| world.step(&cx, "refund", 1)
        });
        if input == 1 {
            cx.commit();
        }
        done()
    })
    .await;

    for (input, question) in
        [(0, "its undo action was never registered"), (1, "`commit` would have followed")]
    {
        let flow = group.begin(&input.to_string(), input).await;
        let error = ended(&flow).await.unwrap_err().to_string();
        assert!(
            error.contains(question) && flow.status().await.unwrap().unwrap().needs_decision,
            "{error}"
        );
        assert_eq!(group.world.keys("refund").len() as u64, input);

        group.system.retry_workflow("flow", &input.to_string()).await.unwrap();
        assert_eq!(ended(&flow).await, Err("too slow".into()));
        assert_eq!(group.world.keys("refund").len() as u64, input + 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_branch_is_undone_although_another_has_failed_in_its_first_poll() {
    let group = FlowGroup::start(async |_, cx, world| {
        let debit = async {
            cx.call::<Counter>("debits", 1).await?;
            world.undo(&cx, "credit");
            done()
        };
        tokio::try_join!(debit, async { Ended::Err("invalid".into()) }).and(done())
    })
    .await;
    assert_eq!(group.result(0).await, Err("invalid".into()));
    assert_eq!(group.world.names(), ["credit"]);
}

#[test]
fn a_tied_action_gets_the_value_and_skips_an_operation_that_never_began() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        for name in ["succeeds", "given up", "cancelled"] {
            let charge = cx.step(name, async |_| Ok(0));
            _ = charge.undo(&cx, |cx, receipt| cx.send::<Counter>(format!("{receipt:?}"), 1)).await;
        }
        Err(WorkflowError::Cancelled)
    });
    test.on_step("succeeds", |_| Ok(7)).cancel();
    test.on_step::<u64>("given up", |_| Err("no answer".into()));
    assert_eq!(test.operations()[3..], ["undo: send counter None", "undo: send counter Some(7)"]);
}

#[tokio::test(start_paused = true)]
async fn a_retry_repeats_a_call_that_has_changed_nothing_but_no_message_with_a_new_value() {
    let group = FlowGroup::start(async |_, cx, _| {
        cx.undo(async |cx: Cx| {
            cx.call::<Probe>("refunds", vec![Note(cx.random())]).await?;
            if cx.call::<Probe>("is open", vec![]).await? == 0 {
                Err("closed".into())
            } else {
                Ok(())
            }
        });
        Err("sold out".into())
    })
    .await;
    let flow = group.begin("key", 0).await;
    assert!(matches!(ended(&flow).await, Err(WorkflowError::UndoFailed(_))));

    group.system.actor::<Probe>("is open").request(vec![Note(1)]).await.unwrap();
    group.system.retry_workflow("flow", "key").await.unwrap();
    assert_eq!(ended(&flow).await, Err("sold out".into()));
    assert_eq!(group.system.notes("refunds").await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_operator_decides_about_a_dropped_step_without_a_result() {
    let group = FlowGroup::start(async |_, cx, world| {
        tokio::select! {
            charged = world.step(&cx, "charge", 2) => charged?,
            _ = cx.sleep(SECOND / 2) => return Err("timed out".into()),
        }
        world.undo(&cx, "refund");
        done()
    })
    .await;
    let flow = group.begin("key", 0).await;

    assert_contains(&pending_decision(&flow).await, "has dropped `step charge`");
    assert_eq!(group.world.names(), ["charge"]);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_step_does_not_run_the_undo_call_to_an_actor_that_was_never_called() {
    let group = FlowGroup::start(async |_, cx, world| {
        tokio::select! {
            checked = world.step(&cx, "check", 1) => checked?,
            _ = cx.sleep(SECOND / 2) => return Err("timed out".into()),
        }
        cx.undo(|cx| cx.call::<Probe>("ada", vec![Note(2)]));
        cx.call::<Probe>("ada", vec![Note(1)]).await.and(done())
    })
    .await;
    let flow = group.begin("key", 0).await;

    assert_contains(
        &pending_decision(&flow).await,
        "`step check` has succeeded after the code dropped it",
    );
    assert_eq!(group.system.notes("ada").await, [0_u64; 0]);
}

#[tokio::test(start_paused = true)]
async fn the_loser_of_a_race_needs_no_decision_about_a_later_undo_action() {
    let group = FlowGroup::start(async |_, cx, world| {
        let quote = |seconds: u32| {
            cx.step_with("quote", seconds, async |seconds, _| {
                sleep(seconds * SECOND).await;
                Ok(())
            })
        };
        tokio::select! {
            fast = quote(1) => fast?,
            slow = quote(2) => slow?,
        }

        let debit = cx.call::<Counter>("debits", 1);
        world.undo(&cx, "credit");
        debit.await.and(Err("sold out".into()))
    })
    .await;

    assert_eq!(group.result(0).await, Err("sold out".into()));
    assert_eq!(group.world.names(), ["credit"]);
}

#[tokio::test(start_paused = true)]
async fn both_steps_of_a_dropped_join_are_undone() {
    let group = FlowGroup::start(async |_, cx, world| {
        tokio::select! {
            biased;
            _ = join_all([world.step(&cx, "charge", 1), world.step(&cx, "charge", 1)]) => {}
            _ = cx.sleep(SECOND / 2) => return Err("timed out".into()),
        }
        world.undo(&cx, "refund ada");
        world.undo(&cx, "refund bob");
        done()
    })
    .await;

    assert_eq!(group.result(0).await, Err("timed out".into()));
    assert_eq!(group.world.names(), ["charge", "charge", "refund bob", "refund ada"]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_times_out_undoes_exactly_the_steps_that_have_begun() {
    let mut group = FlowGroup::start(async |_, _, _| done()).await;
    let effects = group.world.effects(async |count, cx, world| {
        tokio::select! {
            biased;
            _ = join_all((0..count).map(|_| world.charge(&cx))) => done(),
            _ = cx.sleep(SECOND / 2) => Err("timed out".into()),
        }
    });
    group.deploy(effects.step_config::<Flow>("charge", EffectConfig::new().concurrency(2)));

    assert_eq!(group.result(200).await, Err("timed out".into()));
    assert_eq!(group.world.names(), ["charge", "charge", "refund", "refund"]);
}

#[tokio::test(start_paused = true)]
async fn an_operation_behind_a_failed_one_is_found_although_it_was_never_polled() {
    let group = FlowGroup::start(async |input, cx, world| {
        let reserved = cx.call::<Probe>("stock", vec![Panic]);
        let debited = cx.call::<Counter>("debits", 1);
        reserved.await?;
        if input == 0 {
            world.undo(&cx, "release");
        }
        debited.await?;
        world.undo(&cx, "credit");
        done()
    })
    .await;

    for (input, advice) in [(0, "Retry the workflow to run that"), (1, "Undo it by hand")] {
        let flow = group.begin(&input.to_string(), input).await;
        let error = ended(&flow).await.unwrap_err().to_string();
        assert!(error.contains("`call counter debits`") && error.contains(advice), "{error}");

        group.system.retry_workflow("flow", &input.to_string()).await.unwrap();
        assert_eq!(ended(&flow).await, Err(Failure::Panicked.into()));
        assert_eq!(group.world.names(), ["credit"]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_number_of_replays_after_a_failure_does_not_grow_with_the_number_of_timeouts() {
    static RUNS: AtomicUsize = AtomicUsize::new(0);

    let group = FlowGroup::start(async |timeouts, cx, world| {
        RUNS.fetch_add(1, SeqCst);
        world.undo(&cx, "refund");
        for _ in 0..timeouts {
            is_charged_in_time(&cx, &world).await;
        }
        Err("sold out".into())
    })
    .await;

    for timeouts in [10, 20] {
        assert_eq!(group.result(timeouts).await, Err("sold out".into()));
        assert_eq!(RUNS.swap(0, SeqCst), 5, "one real run and four trials for {timeouts} timeouts");
    }
    assert_eq!(group.world.keys("refund").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_timeout_needs_no_decision_if_its_undo_action_clearly_precedes_it() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.undo(&cx, "refund");
        within(&cx, SECOND / 2, world.step(&cx, "charge", u32::MAX)).await?;

        world.undo(&cx, "unbook");
        world.step(&cx, "book", 1).await.and(done())
    })
    .await;

    assert_eq!(group.result(0).await, Err("timed out".into()));
    assert_eq!(group.world.names(), ["charge", "refund"]);
}

/// This code has the same shape as one with a cleanup first and each action behind its step.
#[tokio::test(start_paused = true)]
async fn a_timeout_asks_an_operator_if_each_undo_action_may_belong_to_either_neighbour() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.undo(&cx, "release");
        world.step(&cx, "reserve", 1).await?;

        world.undo(&cx, "refund");
        within(&cx, SECOND / 2, world.step(&cx, "charge", u32::MAX)).await?;

        world.undo(&cx, "unbook");
        world.step(&cx, "book", 1).await.and(done())
    })
    .await;

    assert_contains(&group.result(0).await.unwrap_err().to_string(), "Undo it by hand");
    assert_eq!(group.world.names(), ["reserve", "charge", "refund", "release"]);
}

#[tokio::test(start_paused = true)]
async fn a_step_that_is_repeated_after_a_timeout_does_not_double_the_next_undo_action() {
    let group = FlowGroup::start(async |_, cx, world| {
        for limit in [SECOND / 2, 10 * SECOND] {
            if within(&cx, limit, world.step(&cx, "quote", 1)).await.is_ok() {
                break;
            }
        }

        world.undo(&cx, "refund");
        world.step(&cx, "charge", 1).await.and(Err("sold out".into()))
    })
    .await;

    assert_eq!(group.result(0).await, Err("sold out".into()));
    assert_eq!(group.world.names(), ["quote", "quote", "charge", "refund"]);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_check_with_an_empty_tied_action_needs_no_decision() {
    let group = FlowGroup::start(async |_, cx, world| {
        let check = world.step(&cx, "check", u32::MAX).undo(&cx, async |_, _| Ok(()));
        within(&cx, SECOND / 2, check).await?;

        world.undo(&cx, "refund");
        world.step(&cx, "charge", 1).await.and(done())
    })
    .await;
    let flow = group.begin("key", 0).await;

    assert_eq!(ended(&flow).await, Err("timed out".into()));
    assert_eq!(flow.status().await.unwrap().unwrap().status, WorkflowStatus::Failed);
    assert_eq!(group.world.names(), ["check"]);
}
