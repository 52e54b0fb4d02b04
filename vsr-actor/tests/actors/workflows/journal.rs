//! A value that the journal cannot take neither undoes nor loses any work.

use super::*;
use futures_util::future::try_join_all;

async fn raise_the_limit_once_stuck(group: &FlowGroup) {
    assert_contains(&group.stuck("key").await, "raise state_bytes_max");
    group.system.limit(|limits| limits.state_bytes_max = 1 << 20).await;
}

#[tokio::test(start_paused = true)]
async fn a_result_that_cannot_be_encoded_makes_the_workflow_stuck() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.undo(&cx, "release");
        // This value would be decoded as `None`.
        cx.step("charge", async |_| Ok(Some(serde_json::Value::Null))).await.and(done())
    })
    .await;
    group.begin("key", 0).await;

    assert_contains(&group.stuck("key").await, "Deploy code with another result");
    assert_eq!(group.operations("key").await, ["step charge"]);
}

#[tokio::test(start_paused = true)]
async fn a_workflow_with_a_full_journal_completes_once_the_limit_is_raised() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.undo(&cx, "refund");
        world.step(&cx, "ship", 1).await?;
        for _ in 0..10 {
            cx.step("locate", async |_| Ok("x".repeat(200))).await?;
        }
        done()
    })
    .await;
    group.system.limit(|limits| limits.state_bytes_max = 4000).await;
    let flow = group.begin("key", 0).await;

    raise_the_limit_once_stuck(&group).await;
    assert_eq!(ended(&flow).await, done());
    assert_eq!(group.world.names(), ["ship"]);
}

/// Replies with as many bytes as the message says.
#[derive(Default, Serialize, Deserialize)]
struct Archive;

impl Actor for Archive {
    const NAME: &str = "archive";
    type Message = usize;
    type Reply = String;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, bytes: usize) -> String {
        "x".repeat(bytes)
    }
}

#[test]
fn replies_are_stored_beyond_the_room_for_results_of_steps() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        let replies = try_join_all((0..15).map(|_| cx.call::<Archive>("files", 60_000))).await?;
        Ok(replies.concat().len().to_string())
    });
    test.on_call::<Archive>(|_, bytes| "x".repeat(bytes));

    assert_eq!(test.result(), Some(Ok("900000".into())));
}

#[tokio::test(start_paused = true)]
async fn messages_that_are_not_awaited_outlast_a_full_journal() {
    let group = FlowGroup::start(async |count, cx, _| {
        for note in 0..count {
            drop(cx.send::<Probe>("ledger", vec![Note(note)]));
        }
        done()
    })
    .await;
    group.system.limit(|limits| limits.state_bytes_max = 4000).await;
    let flow = group.begin("key", 100).await;

    raise_the_limit_once_stuck(&group).await;
    assert_eq!(ended(&flow).await, done());
    sleep(SECOND).await;
    assert_eq!(group.system.notes("ledger").await, numbers(0..100));
}

#[tokio::test(start_paused = true)]
async fn queued_signals_outlast_a_full_journal() {
    let group = FlowGroup::start(async |_, cx, _| {
        cx.sleep(5 * SECOND).await?;
        let mut handled = String::new();
        while let Some(signal) = cx.signal(SECOND).await? {
            cx.step("receipt", async |_| Ok("x".repeat(200))).await?;
            handled += &signal;
        }
        Ok(handled)
    })
    .await;
    group.system.limit(|limits| limits.state_bytes_max = 4000).await;
    let flow = group.begin("key", 0).await;
    for digit in 0..10 {
        flow.signal(digit.to_string()).await.unwrap();
    }

    raise_the_limit_once_stuck(&group).await;
    assert_eq!(ended(&flow).await, Ok("0123456789".into()));
}

#[tokio::test(start_paused = true)]
async fn a_signal_does_not_fire_the_timeout_of_a_step_whose_result_is_too_large() {
    let group = FlowGroup::start(async |_, cx, world| {
        tokio::select! {
            receipt = cx.step("pay", async |_| Ok("x".repeat(70_000))) => receipt.and(done()),
            _ = cx.sleep(60 * SECOND) => world.step(&cx, "pay by cheque", 1).await.and(done()),
        }
    })
    .await;
    let flow = group.begin("key", 0).await;
    sleep(120 * SECOND).await;

    assert!(matches!(
        flow.signal("hello".into()).await,
        Err(vsr_actor::actors::ActorError::Failed(Failure::Overloaded { .. }))
    ));
    assert_contains(&group.stuck("key").await, "raise message_bytes_max");

    group.system.limit(|limits| limits.message_bytes_max = 128 << 10).await;
    group.system.retry_workflow("flow", "key").await.unwrap();
    assert_eq!(ended(&flow).await, done());
    assert_eq!(group.world.names(), [""; 0]);
}

/// Runs steps until one fails.
async fn fill_journal(cx: &Cx) -> Ended {
    loop {
        cx.step("page", async |_| Ok("x".repeat(200))).await?;
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_journal_makes_a_workflow_stuck_although_the_code_wraps_internal_errors() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.charge(&cx).await?;
        fill_journal(&cx).await.map_err(|error| match error {
            WorkflowError::Failed(_) => error,
            _ => format!("internal: {error}").into(),
        })
    })
    .await;
    group.system.limit(|limits| limits.state_bytes_max = 4000).await;
    group.begin("key", 0).await;

    assert_contains(&group.stuck("key").await, "its journal is full");
    assert_eq!(group.world.names(), ["charge"]);
}

#[tokio::test(start_paused = true)]
async fn code_that_handles_a_full_journal_awaits_its_child_without_getting_stuck() {
    let group = FlowGroup::start(async |_, cx, _| {
        let deadline = cx.sleep(60 * SECOND);
        if cx.key() == "child" {
            return deadline.await.and(done());
        }

        let child = cx.child("child", Flow(0));
        match fill_journal(&cx).await {
            Err(WorkflowError::JournalFull) => child.await,
            other => other,
        }
    })
    .await;
    group.system.limit(|limits| limits.state_bytes_max = 4000).await;
    let flow = group.begin("key", 0).await;
    sleep(30 * SECOND).await;

    assert_eq!(flow.status().await.unwrap().unwrap().status, WorkflowStatus::Running);
    assert_eq!(ended(&flow).await, done());
}

#[tokio::test(start_paused = true)]
async fn code_that_matches_a_full_journal_fails_with_its_own_message_and_is_undone() {
    let group = FlowGroup::start(async |_, cx, world| {
        world.step(&cx, "charge", 1).await?;
        world.undo(&cx, "refund");

        match fill_journal(&cx).await {
            Err(error @ WorkflowError::JournalFull) => Err(format!("gave up: {error}").into()),
            other => other,
        }
    })
    .await;
    group.system.limit(|limits| limits.state_bytes_max = 4000).await;

    assert_eq!(
        group.result(0).await,
        Err(format!("gave up: {}", WorkflowError::JournalFull).into())
    );
    assert_eq!(group.world.names(), ["charge", "refund"]);
}

#[tokio::test(start_paused = true)]
async fn code_that_sends_a_report_after_any_error_completes_with_a_full_journal() {
    let group = FlowGroup::start(async |_, cx, _| {
        _ = fill_journal(&cx).await;
        drop(cx.send::<Probe>("report", vec![Note(1)]));
        done()
    })
    .await;
    group.system.limit(|limits| limits.state_bytes_max = 4000).await;
    assert_eq!(group.result(0).await, done());

    sleep(SECOND).await;
    assert_eq!(group.system.notes("report").await, [1]);
}
