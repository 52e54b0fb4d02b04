//! When an update is accepted, refused or not executed, and what it leaves behind.

use super::{parcel::*, *};
use futures_util::future::join_all;

#[track_caller]
fn failure<T: std::fmt::Debug>(reply: Result<T, ActorError>) -> Failure {
    let Err(ActorError::Failed(failure)) = reply else {
        panic!("expected a failure, got {reply:?}")
    };
    failure
}

#[track_caller]
fn assert_not_updatable(test: &mut TestWorkflow<Parcel>, expected: &str) {
    let before = test.timeline();
    let reply = test.update(to("office"));
    let Err(Failure::NotUpdatable { reason, .. }) = reply else {
        panic!("expected a failure, got {reply:?}")
    };

    assert_contains(&reason, expected);
    assert_eq!(test.timeline(), before);
}

async fn pack(_: Parcel, cx: ParcelCx) -> Ended {
    cx.undo(|cx| cx.sleep(HOUR));
    cx.step("pack", async |_| Ok(())).await?;
    Ok(cx.state(|tracking| tracking.address.clone()))
}

#[test]
fn an_update_is_answered_during_a_step_but_not_after_the_end() {
    let mut test = TestWorkflow::start("key", Parcel, pack);
    assert_eq!(test.update(to("home")), Ok(Ok(String::new())));

    test.on_step("pack", |_| Ok(()));
    assert_eq!(test.result(), Some(Ok("home".into())));
    assert_eq!(test.update(to("office")), Err(Failure::WorkflowEnded));
    assert_eq!(test.operations(), ["step pack", "update move"]);
}

#[test]
fn a_workflow_that_is_cancelled_or_undoing_takes_no_update() {
    let mut cancelled = TestWorkflow::start("key", Parcel, pack);
    cancelled.cancel();
    assert_not_updatable(&mut cancelled, "cancelled");

    let mut failed = TestWorkflow::start("key", Parcel, pack);
    failed.on_step::<()>("pack", |_| Err("no box".into()));
    assert_not_updatable(&mut failed, "undoes");
}

#[test]
fn a_stuck_workflow_keeps_its_updates_and_takes_more_after_a_rollback() {
    let mut test = TestWorkflow::start("key", Parcel, pack);
    test.update(to("home")).unwrap().unwrap();
    test.deploy(deliver);
    assert_not_updatable(&mut test, "stuck");
    assert_eq!(test.state().unwrap().address, "home");

    test.deploy(pack);
    assert_eq!(test.update(to("office")), Ok(Ok("home".into())));
}

#[test]
fn a_commit_that_lifts_a_cancellation_allows_updates_again() {
    let mut test = TestWorkflow::start("key", Parcel, async |parcel, cx: ParcelCx| {
        cx.step("pay", async |_| Ok(())).await?;
        cx.commit();
        deliver(parcel, cx).await
    });
    test.cancel();
    test.on_step("pay", |_| Ok(()));

    assert_eq!(test.update(to("home")), Ok(Ok(String::new())));
}

#[test]
fn an_earlier_update_does_not_erase_a_write_that_a_deploy_has_added() {
    let mut test = TestWorkflow::start("key", Parcel, deliver);
    test.update(to("home")).unwrap().unwrap();
    test.deploy(|parcel, cx: ParcelCx| {
        cx.state(|tracking| tracking.has_left = true);
        deliver(parcel, cx)
    });

    assert_eq!(test.update(to("office")), Ok(Err(TooLate)));
    assert_eq!(test.state().unwrap().address, "home");
}

#[test]
fn a_replay_does_not_run_the_function_of_an_update() {
    let mut test = TestWorkflow::start("key", Parcel, pack);
    test.update(Inflate(3)).unwrap().unwrap();
    assert_eq!(INFLATIONS.take(), 1);

    test.deploy(pack);
    test.on_step("pack", |_| Ok(()));
    assert_eq!((test.result(), INFLATIONS.get()), (Some(Ok("xxx".into())), 0));
}

#[tokio::test(start_paused = true)]
async fn a_refusal_or_a_panic_changes_nothing_and_takes_no_room() {
    let depot = Depot::start(deliver).await;
    depot.system.limit(|limits| limits.state_bytes_max = 10_000).await;
    depot.parcel.signal(()).await.unwrap();
    sleep(SECOND).await;
    let before = depot.system.workflow_timeline("parcel", "key").await;

    for _ in 0..30 {
        assert_eq!(depot.parcel.update(to(&"x".repeat(500))).await, Ok(Err(TooLate)));
    }
    assert!(matches!(failure(depot.parcel.update(to("panic")).await), Failure::Panicked));

    assert_eq!(depot.system.workflow_timeline("parcel", "key").await, before);
    assert_eq!(depot.parcel.update(Inflate(500)).await, Ok(Ok(())));
}

#[tokio::test(start_paused = true)]
async fn an_update_waits_for_held_turns_and_does_not_overtake_a_signal() {
    let depot = Depot::start(deliver).await;
    depot.system.hold_effects(None).await.unwrap();
    depot.parcel.signal(()).await.unwrap();
    assert!(matches!(failure(depot.parcel.update(to("home")).await), Failure::WorkflowBusy { .. }));

    let resume = async {
        sleep(SECOND).await;
        depot.system.resume_effects().await.unwrap();
    };
    let (reply, ()) = tokio::join!(depot.parcel.update(to("home")), resume);
    assert_eq!(reply, Ok(Err(TooLate)));
    assert_eq!(address(&depot.parcel).await, "");
}

#[tokio::test(start_paused = true)]
async fn an_update_decides_on_the_writes_that_a_deploy_has_added() {
    let mut depot = Depot::start(deliver).await;
    let changed = Effects::new().workflow(|parcel, cx: ParcelCx| {
        cx.state(|tracking| tracking.has_left = true);
        deliver(parcel, cx)
    });
    depot.fail_over(changed).await;

    assert_eq!(depot.parcel.update(to("home")).await, Ok(Err(TooLate)));
}

#[tokio::test(start_paused = true)]
async fn concurrent_updates_each_see_the_one_before() {
    let depot = Depot::start(deliver).await;
    let addresses: Vec<_> = (10..40).map(|number| number.to_string()).collect();
    let replies = join_all(addresses.iter().map(|address| depot.parcel.update(to(address)))).await;

    let mut seen: Vec<_> = replies.into_iter().map(|reply| reply.unwrap().unwrap()).collect();
    seen.push(finish(&depot.parcel).await);
    seen.sort();
    assert_eq!(seen[1..], addresses);
}

#[tokio::test(start_paused = true)]
async fn a_repeat_gets_the_first_reply_after_a_failover_and_after_the_end() {
    let mut depot = Depot::start(deliver).await;
    let once = depot.parcel.with_idempotency_key("once");
    let first = once.update(to("home")).await;
    assert_eq!(depot.parcel.update(to("office")).await, Ok(Ok("home".into())));

    depot.fail_over(Effects::new().workflow(deliver)).await;
    assert_eq!(once.update(to("home")).await, first);
    assert_eq!(finish(&depot.parcel).await, "office");

    assert_eq!(once.update(to("home")).await, first);
    assert_eq!(failure(once.update(to("beach")).await), Failure::KeyReused);
    assert_eq!(failure(once.update(Inflate(1)).await), Failure::KeyReused);
}

#[tokio::test(start_paused = true)]
async fn an_update_of_a_missing_workflow_does_not_use_up_its_idempotency_key() {
    let depot = Depot::start(deliver).await;
    let late = depot.system.workflow::<Parcel>("late");
    let once = late.with_idempotency_key("once");
    assert_eq!(failure(once.update(to("home")).await), Failure::NoWorkflow);

    assert_eq!(late.start(Parcel).await, Ok(true));
    assert_eq!(once.update(to("home")).await, Ok(Ok(String::new())));
}

#[tokio::test(start_paused = true)]
async fn an_update_or_its_state_above_the_limit_is_too_large() {
    let depot = Depot::start(deliver).await;
    let large_update = failure(depot.parcel.update(to(&"x".repeat(70_000))).await);
    let large_state = failure(depot.parcel.update(Inflate(70_000)).await);

    for failure in [large_update, large_state] {
        assert!(
            matches!(&failure, Failure::TooLarge { limit, .. } if limit == "message_bytes_max"),
            "{failure}"
        );
    }
    assert_eq!(finish(&depot.parcel).await, "");
}

#[tokio::test(start_paused = true)]
async fn a_state_and_an_output_that_each_nearly_reach_the_limit_fit_into_one_turn() {
    let depot = Depot::start(deliver).await;
    assert_eq!(depot.parcel.update(Inflate(65_000)).await, Ok(Ok(())));
    assert_eq!(finish(&depot.parcel).await.len(), 65_000);
}

#[test]
fn a_flood_of_updates_uses_the_budget_of_signals_and_leaves_room_to_complete() {
    let mut test = TestWorkflow::start("key", Parcel, pack);
    let address = |letter: u8| char::from(letter).to_string().repeat(30_000);
    let refused = (b'a'..=b'z').find(|letter| test.update(to(&address(*letter))).is_err()).unwrap();
    assert_eq!(test.update(to(&address(refused))), Err(Failure::TooManySignals));

    test.on_step("pack", |_| Ok(()));
    assert_eq!(test.result().unwrap().unwrap(), address(refused - 1));
}

#[tokio::test(start_paused = true)]
async fn an_update_by_name_needs_a_declared_name_and_its_type() {
    let depot = Depot::start(deliver).await;
    let update = |name| depot.system.update_workflow("parcel", "key", name, "home", None);
    assert!(matches!(failure(update("rename").await), Failure::UnknownUpdate { .. }));
    assert_contains(&failure(update("inflate").await).to_string(), "Inflate");

    update("move").await.unwrap().unwrap();
    assert_eq!(address(&depot.parcel).await, "home");
}
