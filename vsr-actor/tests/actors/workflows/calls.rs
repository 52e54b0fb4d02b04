//! Starts, signals, results and children.

use super::*;

async fn echo(_: u64, cx: Cx, _: World) -> Ended {
    cx.sleep(10 * SECOND).await?;
    Ok(format!(
        "{:?}",
        [cx.signal(60 * SECOND).await?, cx.signal(60 * SECOND).await?, cx.signal(SECOND).await?]
    ))
}

#[tokio::test(start_paused = true)]
async fn every_operation_takes_effect_once_although_the_primary_and_the_runner_keep_failing() {
    async fn code(input: u64, cx: Cx, world: World) -> Ended {
        let (began, random) = (cx.now(), cx.random());
        cx.send::<Probe>("notes", vec![Note(random)]).await?;
        for _ in 0..input {
            cx.call::<Counter>("sum", 1).await?;
            world.step(&cx, "work", 2).await?;
            cx.sleep(3 * SECOND).await?;
        }
        let child = if input > 0 { cx.child("child", Flow(0)).await? } else { String::new() };
        assert!(cx.now() >= began + 3 * SECOND * input as u32 && cx.random() != random);
        Ok(format!("{random} {child}"))
    }
    let mut group = FlowGroup::start(code).await;
    let flow = group.begin("parent", 5).await;
    while flow.status().await.unwrap().unwrap().ended_at.is_none() {
        sleep(Duration::from_millis(1700)).await;
        let primary = group.cluster.primary().await.unwrap();
        group.cluster.crash(primary).await.unwrap();
        group.cluster.restart(primary).await.unwrap();
        group.deploy(group.world.effects(code));
        sleep(SECOND).await;
    }
    let notes = group.system.notes("notes").await;
    assert_eq!(ended(&flow).await, Ok(format!("{} {} ", notes[0], notes[1])));
    assert_eq!((notes.len(), group.system.actor::<Counter>("sum").request(0).await), (2, Ok(5)));
    let mut keys = group.world.keys("work");
    keys.dedup();
    assert_eq!(keys.len(), 5);
    let stats = group.system.stats().await.unwrap();
    assert_eq!(
        [stats.workflows["flow"].completed, stats.workflows["flow"].running, stats.pending_effects],
        [2, 0, 0]
    );
}

#[tokio::test(start_paused = true)]
async fn the_first_start_wins_until_the_retention_has_passed() {
    let group = FlowGroup::start(async |input, _, _| Ok(input.to_string())).await;
    let flow = group.begin("key", 1).await;
    assert_eq!(ended(&flow).await, Ok("1".into()));
    sleep(HOUR - 5 * SECOND).await;
    assert_eq!(flow.start(Flow(1)).await, Ok(false));
    assert_eq!(flow.start(Flow(2)).await, Err(Failure::WorkflowKeyReused.into()));
    assert_eq!(
        ended(&ActorSystem::new(group.cluster.client()).workflow("key")).await,
        Ok("1".into())
    );
    sleep(10 * SECOND).await;
    assert_eq!(flow.result().await, Err(Failure::NoWorkflow.into()));
    assert_eq!(group.system.stats().await.unwrap().workflows["flow"], WorkflowCounts::default());
    assert_eq!(ended(&group.begin("key", 2).await).await, Ok("2".into()));
}

#[tokio::test(start_paused = true)]
async fn a_late_result_does_not_reach_the_next_workflow_with_its_key() {
    let group = FlowGroup::start(async |input, cx, _| {
        let slow = async move |_| Ok((sleep(SECOND * input as u32).await, input.to_string()).1);
        cx.step("slow", slow).await
    })
    .await;
    let first = group.begin("key", 5).await;
    let waiting = tokio::spawn(async move { ended(&first).await });
    sleep(SECOND).await;
    group.system.delete_workflow("flow", "key").await.unwrap();
    assert_eq!(waiting.await.unwrap(), Err("an operator has deleted the workflow".into()));
    assert_eq!(ended(&group.begin("key", 20).await).await, Ok("20".into()));
}

#[tokio::test(start_paused = true)]
async fn an_early_signal_is_queued_and_the_sender_of_any_other_is_told() {
    let group = FlowGroup::start(echo).await;
    let nobody = group.system.workflow::<Flow>("nobody");
    assert_eq!(nobody.signal("a".into()).await, Err(Failure::NoWorkflow.into()));
    assert_eq!(
        (nobody.cancel().await, nobody.status().await),
        (Err(Failure::NoWorkflow.into()), Ok(None))
    );
    assert_eq!(group.system.stats().await.unwrap().actors["flow"], 0);

    let flow = group.begin("key", 0).await;
    for _ in 0..2 {
        flow.with_idempotency_key("once").signal("early".into()).await.unwrap();
    }
    sleep(30 * SECOND).await;
    flow.signal("awaited".into()).await.unwrap();
    assert_eq!(ended(&flow).await.unwrap(), r#"[Some("early"), Some("awaited"), None]"#);
    assert_eq!(
        (flow.signal("late".into()).await, flow.cancel().await),
        (Err(Failure::WorkflowEnded.into()), Ok(false))
    );
}

#[test]
fn a_wait_that_is_dropped_loses_no_signal() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        let unseen = cx.signal(DAY);
        cx.sleep(SECOND).await?;
        drop(unseen);
        drop(cx.signal(DAY));
        Ok(cx.signal(Duration::MAX).await?.unwrap())
    });
    test.signal("kept".into()).unwrap();
    test.advance(SECOND);
    assert_eq!(test.result(), Some(Ok("kept".into())));
}

#[tokio::test(start_paused = true)]
async fn callers_cannot_send_the_messages_of_the_library() {
    let group = FlowGroup::start(echo).await;
    group.begin("key", 0).await;
    for json in [r#"{"Internal": "Wake"}"#, r#"{"StartChild": [0, {"run": 1, "id": 0}]}"#] {
        let sent = group
            .system
            .actor::<Run<Flow>>("key")
            .request(serde_json::from_str(json).unwrap())
            .await;
        assert_eq!(sent, Err(Failure::InternalMessage.into()));
    }
    let refused = group.system.delete_workflow("probe", "key").await;
    assert_eq!(refused, Err(Failure::UnknownType { name: "Run<probe>".into() }.into()));
}

#[tokio::test(start_paused = true)]
async fn parents_share_a_child_with_the_same_input() {
    let group = FlowGroup::start(async |input, cx, world| match input {
        0..10 => world.step(&cx, "work", 1).await.and(done()),
        _ => cx.child("shared", Flow(input / 10)).await,
    })
    .await;
    let (first, second) = (group.begin("first", 10).await, group.begin("second", 11).await);
    assert_eq!(
        [ended(&first).await, ended(&second).await, group.result(12).await],
        [done(), done(), done()]
    );
    assert_eq!(group.result(20).await, Err(Failure::WorkflowKeyReused.into()));
    assert_eq!(group.world.names(), ["work"]);
}

#[tokio::test(start_paused = true)]
async fn the_timeline_has_attempts_and_errors_and_the_list_has_every_workflow() {
    let group = FlowGroup::start(async |input, cx, world| {
        world.step(&cx, "work", input as u32).await?;
        done()
    })
    .await;
    assert_eq!(group.result(3).await, done());
    group.begin("failing", 1000).await;
    sleep(10 * SECOND).await;
    for (key, has_ended) in [("3", true), ("failing", false)] {
        let step =
            group.system.workflow_timeline("flow", key).await.unwrap().unwrap().entries.remove(0);
        assert_eq!(
            (step.ended_at.is_some(), step.effect.is_none(), step.error),
            (has_ended, has_ended, Some("down".into()))
        );
        assert!(step.attempts >= 3 && !step.has_failed);
    }
    for key in 0..300 {
        group.begin(&format!("more {key}"), 1).await;
    }
    let first = group.system.workflows("flow", None).await.unwrap();
    let second = group.system.workflows("flow", Some(&first.last().unwrap().key)).await.unwrap();
    assert_eq!((first.len(), second.len()), (250, 52));
}

#[tokio::test(start_paused = true)]
async fn each_step_has_its_own_settings_and_can_be_held() {
    let mut group = FlowGroup::start(echo).await;
    let effects = group.world.effects(async |_, cx, world| {
        let (limited, patient) =
            tokio::join!(world.step(&cx, "limited", 3), world.step(&cx, "patient", 3));
        Ok(format!("{} {}", limited.unwrap_err(), patient.is_ok()))
    });
    group.deploy(effects.step_config::<Flow>("limited", EffectConfig::new().attempts_max(2)));
    group.system.hold_effects(Some("patient")).await.unwrap();
    let flow = group.begin("key", 0).await;
    sleep(60 * SECOND).await;
    assert_eq!(group.world.names(), ["limited"; 2]);
    group.system.resume_effects().await.unwrap();
    assert_eq!(ended(&flow).await.unwrap(), "the step \"limited\" was given up: down true");
}

#[test]
fn the_signal_of_a_dropped_wait_goes_to_a_wait_that_is_open() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        let old = cx.signal(DAY);
        cx.sleep(SECOND).await?;
        // The same happens in `wait = cx.signal(DAY)`.
        let new = cx.signal(DAY);
        drop(old);
        Ok(format!("{:?}", new.await?))
    });
    test.signal("approved".into()).unwrap();
    test.advance(2 * DAY);
    assert_eq!(test.result(), Some(Ok(r#"Some("approved")"#.into())));
}

#[test]
fn the_signals_of_dropped_waits_keep_their_order() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        let waits = [cx.signal(DAY), cx.signal(DAY)];
        cx.sleep(SECOND).await?;
        drop(waits);
        let first = cx.signal(DAY).await?.unwrap();
        let second = cx.signal(DAY).await?.unwrap();
        Ok(format!("{first} {second}"))
    });
    test.signal("1".into()).unwrap();
    test.signal("2".into()).unwrap();
    test.advance(SECOND);
    assert_eq!(test.result(), Some(Ok("1 2".into())));
}
