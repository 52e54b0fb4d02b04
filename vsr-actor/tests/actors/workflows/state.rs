//! The state as the code writes it and as callers read it, and waits for a condition on it.

use super::{parcel::*, *};

/// It has a state but no update.
impl WorkflowState for Flow {
    type State = u64;
}

async fn await_home(_: Parcel, cx: ParcelCx) -> Ended {
    Ok(cx.wait_until(HOUR, |tracking| tracking.address == "home").await?.to_string())
}

#[tokio::test(start_paused = true)]
async fn the_state_starts_as_its_default_and_is_readable_until_the_workflow_expires() {
    let depot = Depot::start(deliver).await;
    assert_eq!(depot.system.workflow::<Parcel>("missing").state().await, Ok(None));
    assert_eq!(depot.parcel.state().await, Ok(Some(Tracking::default())));

    finish(&depot.parcel).await;
    assert!(depot.parcel.state().await.unwrap().unwrap().has_left);

    sleep(2 * Parcel::RETENTION).await;
    assert_eq!(depot.parcel.state().await, Ok(None));
    assert!(depot.system.find::<ByAddress>(..).keys().await.unwrap().rows.is_empty());
}

#[tokio::test(start_paused = true)]
async fn indexes_and_queries_follow_updates_and_the_code() {
    let depot = Depot::start(deliver).await;
    let at = async |address: &str| {
        depot.system.find_equal::<ByAddress>(address).query(HasLeft).await.unwrap().rows
    };

    depot.parcel.update(to("home")).await.unwrap().unwrap();
    assert_eq!(at("home").await, [("key".into(), false)]);
    assert_eq!(at("").await, []);

    depot.parcel.signal(()).await.unwrap();
    assert_eq!(depot.parcel.update(to("office")).await, Ok(Err(TooLate)));
    assert_eq!(at("home").await, [("key".into(), true)]);
    assert_eq!(at("office").await, []);
}

#[test]
fn a_turn_that_panics_leaves_the_state_of_the_turn_before() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        cx.state(|stage| *stage = 1);
        cx.sleep(HOUR).await?;
        cx.state(|stage| *stage = 2);
        panic!("a bug")
    });
    test.advance(HOUR);

    assert_eq!((test.status(), test.state()), (WorkflowStatus::Stuck, Some(1)));
}

#[test]
fn the_code_writes_the_state_after_a_cancellation_and_in_undo_actions() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        cx.undo(|cx| {
            cx.state(|stage| *stage += 10);
            cx.sleep(HOUR)
        });
        let slept = cx.sleep(DAY).await;
        cx.state(|stage| *stage += 1);
        slept.and(done())
    });
    test.cancel();
    assert_eq!((test.state(), test.result()), (Some(11), None));

    test.advance(HOUR);
    assert_eq!((test.state(), test.result()), (Some(11), Some(Err(WorkflowError::Cancelled))));
}

#[test]
fn a_deploy_adds_writes_without_a_version_guard() {
    let mut test =
        TestWorkflow::start("key", Flow(0), async |_, cx: Cx| cx.sleep(HOUR).await.and(done()));
    assert_eq!(test.state(), None);

    test.deploy(async |_, cx: Cx| {
        cx.state(|stage| *stage += 1);
        cx.sleep(HOUR).await.and(done())
    });
    test.advance(HOUR);
    assert_eq!((test.state(), test.result()), (Some(1), Some(done())));
    assert_eq!(test.operations(), ["sleep"]);
}

#[test]
fn using_the_context_within_a_closure_for_the_state_makes_the_workflow_stuck() {
    for input in 0..3 {
        let test = TestWorkflow::start("key", Flow(input), async |Flow(input), cx: Cx| {
            let inner = cx.clone();
            match input {
                0 => cx.state(|_| inner.sleep(HOUR)).await?,
                1 => cx.state(|_| inner.state(|_| ())),
                _ => _ = cx.wait_until(HOUR, move |_| inner.random() > 0).await?,
            }
            done()
        });
        assert_contains(&test.timeline().info.stuck.unwrap(), "a closure for its state");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_above_the_limit_makes_the_workflow_stuck_before_the_operations_of_its_turn() {
    let depot = Depot::start(async |_, cx| {
        cx.state(|tracking| tracking.address = "x".repeat(70_000));
        cx.step("ship", async |_| Ok(())).await.and(done())
    })
    .await;
    let timeline = depot.system.workflow_timeline("parcel", "key").await.unwrap().unwrap();
    assert_contains(&timeline.info.stuck.unwrap(), "message_bytes_max");
    assert_eq!(timeline.entries, []);
    assert_eq!(address(&depot.parcel).await, "");

    depot.system.limit(|limits| limits.message_bytes_max = 100_000).await;
    assert_eq!(timeout(700 * SECOND, depot.parcel.result()).await.unwrap(), Ok(done()));
    assert_eq!(address(&depot.parcel).await.len(), 70_000);
}

#[test]
fn a_wait_ends_with_the_first_update_that_meets_its_condition() {
    let mut test = TestWorkflow::start("key", Parcel, await_home);
    test.update(to("office")).unwrap().unwrap();
    assert_eq!(test.result(), None);

    test.update(to("home")).unwrap().unwrap();
    assert_eq!(test.result(), Some(Ok("true".into())));
}

#[test]
fn a_wait_returns_false_after_its_timeout_which_updates_do_not_extend() {
    let mut test = TestWorkflow::start("key", Parcel, await_home);
    test.advance(HOUR - SECOND);
    test.update(to("office")).unwrap().unwrap();

    test.advance(SECOND);
    assert_eq!(test.result(), Some(Ok("false".into())));
}

#[test]
fn a_wait_is_cancelled_like_a_sleep() {
    let mut test = TestWorkflow::start("key", Parcel, await_home);
    test.cancel();
    assert_eq!(test.result(), Some(Err(WorkflowError::Cancelled)));
}

#[test]
fn a_condition_that_holds_already_ends_its_wait_at_once() {
    for limit in [Duration::ZERO, HOUR, Duration::MAX] {
        let mut test = TestWorkflow::start("key", Flow(0), move |_, cx: Cx| async move {
            let holds = cx.wait_until(limit, |stage| *stage == 0).await?;
            cx.sleep(SECOND).await.map(|()| holds.to_string())
        });
        test.advance(SECOND);
        assert_eq!(test.result(), Some(Ok("true".into())));
    }
}

#[test]
fn a_wait_sees_the_write_of_another_branch() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        let write = async {
            cx.sleep(SECOND).await?;
            cx.state(|stage| *stage = 1);
            Ok(())
        };
        let (has_held, ()) = tokio::try_join!(cx.wait_until(DAY, |stage| *stage == 1), write)?;
        cx.sleep(SECOND).await.map(|()| has_held.to_string())
    });
    test.advance(2 * SECOND);

    assert_eq!(test.result(), Some(Ok("true".into())));
}
