//! Long journals, large values, floods of signals, and receivers that are down.

use super::*;
use futures_util::future::join_all;

#[tokio::test(start_paused = true)]
async fn a_full_journal_makes_a_workflow_stuck_and_keeps_room_to_undo_it_after_a_cancellation() {
    let group = FlowGroup::start(async |input, cx, _| {
        let add = |key: &'static str| cx.call::<Counter>(key, 1);
        loop {
            for added in join_all((0..input).map(|_| add("done"))).await {
                added.inspect(|_| cx.undo(|cx| cx.call::<Counter>("undone", 1)))?;
            }
        }
    })
    .await;
    group.system.limit(|it| it.state_bytes_max = 100_000).await;
    for batch in [1, 5000] {
        let flow = group.begin(&batch.to_string(), batch).await;
        assert!(group.stuck(&batch.to_string()).await.contains("raise state_bytes_max"));
        flow.cancel().await.unwrap();
        assert_eq!(ended(&flow).await, Err(WorkflowError::Cancelled));
        let count = async |key| group.system.actor::<Counter>(key).request(0).await.unwrap();
        assert!(count("done").await > 100 && count("done").await == count("undone").await);
    }
    assert_eq!(group.system.stats().await.unwrap().failures_total, 0);
}

#[tokio::test(start_paused = true)]
async fn thousands_of_operations_are_started_in_batches() {
    let group = FlowGroup::start(async |_, cx, _| {
        let (calls, sleeps) =
            ((0..1100).map(|_| cx.call::<Counter>("sum", 1)), (0..1100).map(|_| cx.sleep(SECOND)));
        let (calls, sleeps) = tokio::join!(join_all(calls), join_all(sleeps));
        Ok(format!(
            "{} {}",
            calls.into_iter().flatten().max().unwrap(),
            sleeps.iter().flatten().count()
        ))
    })
    .await;
    group.system.limit(|it| (it.outputs_max, it.timers_max) = (200, 1)).await;
    assert_eq!(group.result(0).await.unwrap(), "1100 1100");
    assert_eq!(group.system.stats().await.unwrap().failures_total, 0);
}

#[tokio::test(start_paused = true)]
async fn a_value_that_is_too_large_makes_the_workflow_stuck_until_the_limit_is_raised() {
    let group = FlowGroup::start(async |input, cx, world| {
        world.undo(&cx, "undo");
        let large = |bytes| cx.step("large", async move |_| Ok("x".repeat(bytes)));
        match input {
            0 => large(70_000).await,
            1 => Ok("x".repeat(70_000)),
            2 => cx.send::<Probe>("ada", vec![Note(u64::MAX); 9000]).await.and(done()),
            4 => cx.call::<Probe>("x".repeat(2000), vec![]).await.and(done()),
            _ => join_all([60_000; 20].map(large)).await.into_iter().collect::<Ended>().and(done()),
        }
    })
    .await;
    let mut flows = Vec::new();
    for (input, limit) in (0..).zip([
        "message_bytes_max",
        "message_bytes_max",
        "message_bytes_max",
        "state_bytes_max",
    ]) {
        flows.push(group.begin(&input.to_string(), input).await);
        let reason = group.stuck(&input.to_string()).await;
        assert!(reason.contains(limit), "{reason}");
    }

    group
        .system
        .limit(|limits| (limits.message_bytes_max, limits.state_bytes_max) = (1 << 18, 1 << 22))
        .await;
    for flow in flows {
        ended(&flow).await.unwrap();
    }
    assert_eq!(
        (group.world.names().len(), group.system.stats().await.unwrap().failures_total),
        (0, 0)
    );

    // No limit can be raised for a key, so the code gets the error, and an operator decides about the undo actions.
    let error = group.result(4).await.unwrap_err().to_string();
    assert!(error.contains("failed only at a limit") && error.contains("KEY_BYTES_MAX"), "{error}");
    assert!(group.world.names().is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_an_operator_can_cancel_a_step_whose_result_is_too_large() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.undo(&cx, "refund");
        tokio::select! {
            label = cx.step("ship", async |_| Ok("x".repeat(70_000))) => label,
            _ = cx.sleep(10 * SECOND) => Err("too slow".into()),
        }
    })
    .await;
    let flow = group.begin("key", 0).await;
    sleep(60 * SECOND).await;
    flow.cancel().await.unwrap();
    sleep(60 * SECOND).await;
    assert!(group.stuck("key").await.contains("has succeeded") && group.world.names().is_empty());

    assert_eq!(group.system.cancel_workflow("flow", "key").await, Ok(true));
    ended(&flow).await.unwrap_err();
    assert_eq!(group.world.names(), ["refund"]);
}

#[tokio::test(start_paused = true)]
async fn only_code_that_handles_a_full_journal_receives_the_error() {
    let group = FlowGroup::start(async |input, cx, _| {
        for _ in 0..500 {
            match (input, cx.step("track", async |_| Ok(())).await) {
                (0, Err(WorkflowError::JournalFull)) | (1, Err(_)) => {
                    return Ok("wound down".into());
                }
                (2, Err(WorkflowError::JournalFull)) => return Err("too long".into()),
                (3, Err(error)) => return Err(format!("tracking has failed: {error}").into()),
                _ => {}
            }
        }
        done()
    })
    .await;
    group.system.limit(|limits| limits.state_bytes_max = 4000).await;
    for (input, expected) in
        (0..).zip([Ok("wound down".into()), Ok("wound down".into()), Err("too long".into())])
    {
        assert_eq!(group.result(input).await, expected);
    }
    for (input, key) in [(3, "passes it on"), (4, "ignores it")] {
        group.begin(key, input).await;
        assert!(group.stuck(key).await.contains("journal is full"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_result_for_which_there_is_no_room_is_a_dead_letter_that_outlasts_a_discard() {
    let group = FlowGroup::start(async |input, cx, _| match input {
        0 => Ok("x".repeat(20_000)),
        _ => Ok(cx.child("child", Flow(0)).await?.len().to_string()),
    })
    .await;
    group.system.limit(|limits| limits.state_bytes_max = 4000).await;
    let flow = group.begin("key", 1).await;
    assert!(group.stuck("key").await.contains("retry the dead letters"));
    assert_eq!(group.system.discard_dead_letters(None).await, Ok(0));

    group.system.limit(|limits| limits.state_bytes_max = 100_000).await;
    assert_eq!(group.system.retry_dead_letters(None).await, Ok(1));
    assert_eq!(ended(&flow).await, Ok("20000".into()));
}

#[tokio::test(start_paused = true)]
async fn an_output_of_the_largest_size_reaches_callers_and_parents() {
    const BYTES: usize = (64 << 10) - 3;
    let group = FlowGroup::start(async |input, cx, _| match input {
        0 => cx.sleep(SECOND).await.map(|()| "x".repeat(BYTES)),
        _ => cx.child("child", Flow(0)).await,
    })
    .await;
    assert_eq!(group.result(1).await.map(|output| output.len()), Ok(BYTES));
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_signals_is_refused_and_each_accepted_one_arrives() {
    let group = FlowGroup::start(async |_, cx, _| {
        cx.sleep(600 * SECOND).await?;
        let mut count = 0;
        while cx.signal(SECOND).await?.is_some() {
            count += 1;
        }
        Ok(count.to_string())
    })
    .await;
    let flow = group.begin("key", 0).await;
    let mut accepted = 0;
    while flow.signal("x".repeat(10_000)).await.is_ok() {
        accepted += 1;
    }
    assert_eq!(flow.signal("x".repeat(10_000)).await, Err(Failure::TooManySignals.into()));
    assert_eq!((accepted, ended(&flow).await), (26, Ok("26".into())));
    let stored = group.system.inspect("flow", "key").await.unwrap().unwrap().state.len();
    assert!(stored < 10_000, "the values of the journal are dropped at the end: {stored}");
}

#[tokio::test(start_paused = true)]
async fn starts_are_refused_while_too_many_workflows_wait_for_a_step() {
    let group =
        FlowGroup::start(async |_, cx, world| world.step(&cx, "mail", 1).await.and(done())).await;
    group.system.limit(|it| it.effects_max = 5).await;
    group.system.hold_effects(Some("mail")).await.unwrap();
    let mut flows = Vec::new();
    for key in 0..20 {
        let flow = group.system.workflow::<Flow>(key.to_string());
        match flow.start(Flow(0)).await {
            Ok(_) => flows.push(flow),
            Err(error) => {
                assert_eq!(error, Failure::Overloaded { limit: "effects_max".into() }.into())
            }
        }
        sleep(SECOND).await;
    }
    assert_eq!(flows.len(), 10);
    group.system.resume_effects().await.unwrap();
    for flow in &flows {
        assert_eq!(ended(flow).await, done());
    }
}

/// Starts a workflow, and checks its status after ten minutes. None of its messages may be a dead letter.
async fn assert_settles(group: &FlowGroup, expected: WorkflowStatus) -> WorkflowInfo {
    let flow = group.begin("key", 0).await;
    sleep(600 * SECOND).await;

    let info = flow.status().await.unwrap().unwrap();
    assert_eq!(info.status, expected, "{info:?}");
    assert_eq!(group.system.stats().await.unwrap().dead_letters, 0);
    info
}

#[tokio::test(start_paused = true)]
async fn long_errors_of_steps_in_flight_fit_into_the_journal() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.undo(&cx, "release");
        let fail = |_| cx.step("mail", async |_| Err(Retry::never("x".repeat(1000)).into()));
        let steps: Vec<Pending<()>> = (0..25).map(fail).collect();
        join_all(steps).await.into_iter().collect::<Result<Vec<()>, _>>().and(done())
    })
    .await;
    group.system.limit(|it| it.state_bytes_max = 20_000).await;
    assert_settles(&group, WorkflowStatus::Failed).await;
    assert_eq!(group.world.names(), ["release"]);
}

#[tokio::test(start_paused = true)]
async fn undo_actions_that_need_more_room_than_their_steps_do_not_hang_the_workflow() {
    let group = FlowGroup::start(async |_, cx, _| {
        for _ in 0..200 {
            cx.step("charge", async |_| Ok(())).await?;
            cx.undo(|cx| cx.step("refund", async |_| Ok("x".repeat(100))));
        }
        Err("declined".into())
    })
    .await;
    group.system.limit(|it| it.state_bytes_max = 20_000).await;
    let info = assert_settles(&group, WorkflowStatus::Stuck).await;
    assert_contains(
        &info.stuck.unwrap(),
        "no room for the next undo action: raise state_bytes_max",
    );
}

#[test]
fn a_timeout_fires_although_all_places_are_taken() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        let steps: Vec<Pending<()>> =
            (0..1024).map(|_| cx.step("mail", async |_| Ok(()))).collect();
        tokio::select! {
            biased;
            _ = join_all(steps) => done(),
            _ = cx.sleep(SECOND) => Ok("too slow".into()),
        }
    });
    test.advance(DAY);
    assert_eq!(test.result(), Some(Ok("too slow".into())));
}

#[tokio::test(start_paused = true)]
async fn a_workflow_ends_with_more_steps_in_flight_than_outputs_max() {
    let group = FlowGroup::start(async |_, cx, world| {
        let timeout = cx.sleep(SECOND);
        let _steps: Vec<_> = (0..400).map(|_| world.step(&cx, "slow", 1)).collect();
        timeout.await.and(done())
    })
    .await;
    group.system.limit(|it| it.outputs_max = 200).await;
    group.system.hold_effects(Some("slow")).await.unwrap();
    assert_settles(&group, WorkflowStatus::Completed).await;
}

#[tokio::test(start_paused = true)]
async fn a_workflow_can_handle_the_refusal_of_a_key_that_is_too_long() {
    let group =
        FlowGroup::start(async |_, cx, _| match cx.call::<Counter>("x".repeat(2000), 1).await {
            Err(WorkflowError::Refused(Failure::TooLarge { limit, .. })) => {
                cx.call::<Probe>("bob", vec![Note(30)]).await?;
                Ok(format!("exceeds {limit}"))
            }
            other => other.and(done()),
        })
        .await;

    assert_eq!(group.result(0).await, Ok("exceeds KEY_BYTES_MAX".into()));
    assert_eq!(group.system.notes("bob").await, [30]);
}

#[tokio::test(start_paused = true)]
async fn a_workflow_can_be_cancelled_after_outputs_max_is_lowered_below_its_steps_in_flight() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.undo(&cx, "refund");
        join_all((0..50).map(|_| world.step(&cx, "pay", 1))).await;
        cx.sleep(DAY).await.and(done())
    })
    .await;
    let flow = group.begin("key", 0).await;
    sleep(SECOND / 2).await;
    assert_eq!(group.operations("key").await, ["step pay"; 50]);

    group.system.limit(|limits| limits.outputs_max = 40).await;
    assert_eq!(flow.cancel().await, Ok(true));
    assert_eq!(ended(&flow).await, Err(WorkflowError::Cancelled));
    assert_eq!(group.world.keys("refund").len(), 1);
}
