//! Long journals, large values, floods of signals, and receivers that are down.

use super::*;
use futures_util::future::join_all;

fn limit_of(error: WorkflowError) -> String {
    let WorkflowError::Refused(Failure::TooLarge { limit, .. }) = error else { panic!("{error}") };
    limit
}

#[tokio::test(start_paused = true)]
async fn a_full_journal_refuses_new_operations_and_keeps_room_to_undo_all_earlier_ones() {
    let group = Group::start(async |input, cx, _| {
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
        assert_eq!(group.result(batch).await, Err(WorkflowError::JournalFull));
        let count = async |key| group.system.actor::<Counter>(key).request(0).await.unwrap();
        assert!(count("done").await > 100 && count("done").await == count("undone").await);
    }
    assert_eq!(group.system.stats().await.unwrap().failures_total, 0);
}

#[tokio::test(start_paused = true)]
async fn thousands_of_operations_are_started_in_batches() {
    let group = Group::start(async |_, cx, _| {
        let (calls, sleeps) =
            ((0..1100).map(|_| cx.call::<Counter>("sum", 1)), (0..1100).map(|_| cx.sleep(SECOND)));
        let (calls, sleeps) = tokio::join!(join_all(calls), join_all(sleeps));
        Ok(format!("{} {}", calls.into_iter().flatten().max().unwrap(), sleeps.iter().flatten().count()))
    })
    .await;
    group.system.limit(|it| (it.outputs_max, it.timers_max) = (200, 1)).await;
    assert_eq!(group.result(0).await.unwrap(), "1100 1100");
    assert_eq!(group.system.stats().await.unwrap().failures_total, 0);
}

#[tokio::test(start_paused = true)]
async fn a_value_that_is_too_large_is_an_error_and_the_workflow_is_undone() {
    let group = Group::start(async |input, cx, world| {
        world.undo(&cx, "undo");
        let large = |bytes| cx.step("large", async move |_| Ok("x".repeat(bytes)));
        match input {
            0 => large(70_000).await,
            1 => Ok("x".repeat(70_000)),
            2 => cx.call::<Probe>("ada", vec![Note(u64::MAX); 9000]).await.and(done()),
            3 => cx.call::<Probe>("x".repeat(2000), vec![]).await.and(done()),
            _ => join_all([60_000; 20].map(large)).await.into_iter().collect(),
        }
    })
    .await;
    for (input, limit) in
        (0..).zip(["message_bytes_max", "message_bytes_max", "message_bytes_max", "KEY_BYTES_MAX"])
    {
        assert_eq!(limit_of(group.result(input).await.unwrap_err()), limit);
    }
    assert_eq!(group.result(4).await, Err(WorkflowError::JournalFull));
    assert_eq!((group.world.names().len(), group.system.stats().await.unwrap().failures_total), (5, 0));
}

#[tokio::test(start_paused = true)]
async fn an_output_of_the_largest_size_reaches_callers_and_parents() {
    const BYTES: usize = (64 << 10) - 3;
    let group = Group::start(async |input, cx, _| match input {
        0 => cx.sleep(SECOND).await.map(|()| "x".repeat(BYTES)),
        _ => cx.child("child", Flow(0)).await,
    })
    .await;
    assert_eq!(group.result(1).await.map(|output| output.len()), Ok(BYTES));
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_signals_is_refused_and_each_accepted_one_arrives() {
    let group = Group::start(async |_, cx, _| {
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
    let group = Group::start(async |_, cx, world| world.step(&cx, "mail", 1).await.and(done())).await;
    group.system.limit(|it| it.effects_max = 5).await;
    group.system.hold_effects(Some("mail")).await.unwrap();
    let mut flows = Vec::new();
    for key in 0..20 {
        let flow = group.system.workflow::<Flow>(key.to_string());
        match flow.start(Flow(0)).await {
            Ok(_) => flows.push(flow),
            Err(error) => assert_eq!(error, Failure::Overloaded { limit: "effects_max".into() }.into()),
        }
        sleep(SECOND).await;
    }
    assert_eq!(flows.len(), 10);
    group.system.resume_effects().await.unwrap();
    for flow in &flows {
        assert_eq!(ended(flow).await, done());
    }
}

async fn ends_or_is_stuck(group: &Group, flow: &WorkflowRef<Flow>) {
    sleep(600 * SECOND).await;
    let status = flow.status().await.unwrap().unwrap().status;
    let dead_letters = group.system.stats().await.unwrap().dead_letters;
    assert!(status != WorkflowStatus::Running && dead_letters == 0, "{status}, {dead_letters} dead letters");
}

#[tokio::test(start_paused = true)]
async fn long_errors_of_steps_in_flight_fit_into_the_journal() {
    let group = Group::start(async |_, cx, world| {
        world.undo(&cx, "release");
        let fail = |_| cx.step("mail", async |_| Err(Retry::never("x".repeat(1000)).into()));
        let steps: Vec<Pending<()>> = (0..25).map(fail).collect();
        join_all(steps).await.into_iter().collect::<Result<Vec<()>, _>>().and(done())
    })
    .await;
    group.system.limit(|it| it.state_bytes_max = 20_000).await;
    ends_or_is_stuck(&group, &group.begin("key", 0).await).await;
    assert_eq!(group.world.names(), ["release"]);
}

#[tokio::test(start_paused = true)]
async fn undo_actions_that_need_more_room_than_their_steps_do_not_hang_the_workflow() {
    let group = Group::start(async |_, cx, _| {
        for _ in 0..200 {
            cx.step("charge", async |_| Ok(())).await?;
            cx.undo(|cx| cx.step("refund", async |_| Ok("x".repeat(100))));
        }
        Err("declined".into())
    })
    .await;
    group.system.limit(|it| it.state_bytes_max = 20_000).await;
    ends_or_is_stuck(&group, &group.begin("key", 0).await).await;
}

#[test]
fn a_timeout_fires_although_all_places_are_taken() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        let steps: Vec<Pending<()>> = (0..1024).map(|_| cx.step("mail", async |_| Ok(()))).collect();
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
    let group = Group::start(async |_, cx, world| {
        let timeout = cx.sleep(SECOND);
        let _steps: Vec<_> = (0..400).map(|_| world.step(&cx, "slow", 1)).collect();
        timeout.await.and(done())
    })
    .await;
    group.system.limit(|it| it.outputs_max = 200).await;
    group.system.hold_effects(Some("slow")).await.unwrap();
    ends_or_is_stuck(&group, &group.begin("key", 0).await).await;
}
