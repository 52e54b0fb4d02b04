//! A retry of a failed undo action does the remaining work, and repeats none that has succeeded.

use super::*;

/// Starts a workflow that registers `refund` and the step "mail" as one undo action, and then fails.
fn refund_and_mail<F>(refund: impl Fn(Cx) -> F + Copy + Send + Sync + 'static) -> TestWorkflow<Flow>
where
    F: Future<Output = Ended> + Send + 'static,
{
    TestWorkflow::start("key", Flow(0), move |_, cx: Cx| async move {
        cx.undo(move |cx: Cx| async move {
            refund(cx.clone()).await?;
            cx.step("mail", async |_| Ok(())).await
        });
        Err("sold out".into())
    })
}

#[test]
fn a_retry_does_not_repeat_a_refused_call_whose_fallback_has_succeeded() {
    let mut test = refund_and_mail(async |cx: Cx| {
        if cx.call::<Wallet>("ada", 30).await?.is_err() {
            cx.call::<Wallet>("voucher", 30).await??;
        }
        done()
    });
    test.on_call::<Wallet>(|owner, _| if owner == "ada" { Err("locked".into()) } else { Ok(()) });
    test.on_step::<()>("mail", |_| Err("down".into()));
    assert_eq!(test.status(), WorkflowStatus::UndoFailed);

    test.on_call::<Wallet>(|_, _| Ok(())).on_step("mail", |_| Ok(())).retry();
    assert_eq!(test.result(), Some(Err("sold out".into())));
    assert_eq!(
        test.operations(),
        [
            "undo: call wallet ada",
            "undo: call wallet voucher",
            "undo: step mail",
            "undo: step mail"
        ]
    );
}

#[test]
fn a_retry_does_not_repeat_a_child_with_a_random_key() {
    let mut test = refund_and_mail(|cx| cx.child(format!("refund-{}", cx.random()), Flow(1)));
    test.on_child::<Flow>(|_, _| done()).on_step::<()>("mail", |_| Err("down".into()));
    assert_eq!(test.status(), WorkflowStatus::UndoFailed);

    test.on_step("mail", |_| Ok(())).retry();
    assert_eq!(test.result(), Some(Err("sold out".into())));
    assert_contains(&test.operations()[0], "undo: child flow refund-");
    assert_eq!(test.operations()[1..], ["undo: step mail"; 2]);
}

#[test]
fn a_retry_does_not_repeat_a_message_that_contains_the_time() {
    let mut test = refund_and_mail(async |cx: Cx| {
        let seconds = cx.now().duration_since(UNIX_EPOCH).unwrap().as_secs();
        cx.call::<Wallet>("ada", seconds).await??;
        cx.send::<Wallet>("audit", seconds).await.and(done())
    });
    test.on_call::<Wallet>(|_, _| Ok(())).on_step::<()>("mail", |_| Err("down".into()));
    assert_eq!(test.status(), WorkflowStatus::UndoFailed);

    test.advance(HOUR);
    test.on_step("mail", |_| Ok(())).retry();
    assert_eq!(test.result(), Some(Err("sold out".into())));
    assert_eq!(
        test.operations(),
        ["undo: call wallet ada", "undo: send wallet audit", "undo: step mail", "undo: step mail"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_retry_sends_a_different_message_to_the_same_actor() {
    const DELAYED: u64 = 1;
    const REFUNDED: u64 = 2;

    let code = |is_bank_open: bool| {
        move |_, cx: Cx, _| async move {
            cx.undo(async move |cx: Cx| {
                let recall = cx.step("recall", async move |_| {
                    if is_bank_open { Ok(()) } else { Err(Retry::never("closed").into()) }
                });
                if let Err(error) = recall.await {
                    cx.call::<Probe>("ada", vec![Note(DELAYED)]).await?;
                    return Err(error);
                }
                cx.call::<Probe>("ada", vec![Note(REFUNDED)]).await
            });
            Err("sold out".into())
        }
    };
    let mut group = FlowGroup::start(code(false)).await;
    let flow = group.begin("key", 0).await;
    assert!(matches!(ended(&flow).await, Err(WorkflowError::UndoFailed(_))));

    group.deploy(group.world.effects(code(true)));
    group.system.retry_workflow("flow", "key").await.unwrap();
    assert_eq!(ended(&flow).await, Err("sold out".into()));
    assert_eq!(group.system.notes("ada").await, [DELAYED, REFUNDED]);
}

#[tokio::test(start_paused = true)]
async fn the_retry_of_a_failed_at_most_once_step_needs_a_decision() {
    let mut group = FlowGroup::start(async |_, _, _| done()).await;
    let effects = group.world.effects(async |_, cx, world| {
        cx.undo(move |cx| world.step(&cx, "refund", 2));
        Err("sold out".into())
    });
    group.deploy(effects.step_config::<Flow>("refund", EffectConfig::new().at_most_once()));
    let flow = group.begin("key", 0).await;

    assert_contains(&pending_decision(&flow).await, "a retry runs `step refund` again");
    assert_eq!(group.world.names(), ["refund"]);
}

#[test]
fn a_retry_that_would_repeat_a_refused_call_after_its_fallback_needs_a_decision() {
    let mut test = refund_and_mail(async |cx: Cx| {
        if cx.call::<Wallet>("ada", 30).await?.is_err() {
            cx.call::<Wallet>("voucher", 30).await??;
        }
        let is_delivered = cx.step("notify", async |_| Ok(true)).await?;
        if is_delivered { done() } else { Err("bounced".into()) }
    });
    test.on_call::<Wallet>(|owner, _| if owner == "ada" { Err("locked".into()) } else { Ok(()) });
    test.on_step("notify", |_| Ok(false));

    let reason = "a retry runs `call wallet ada` again, although the action has gone on with \
        `call wallet voucher`: bounced. It followed: sold out";
    assert_eq!(test.result(), Some(Err(WorkflowError::UndoFailed(reason.into()))));
    assert!(test.timeline().info.needs_decision);
}

#[test]
fn the_second_retry_repeats_a_refused_call_that_precedes_an_ignored_failure() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        cx.undo(async |cx: Cx| {
            let reply = cx.call::<Wallet>("ada", 30).await?;
            cx.step("audit", async |_| Ok(())).await?;
            _ = cx.step("mail", async |_| Ok(())).await;
            reply?;
            done()
        });
        Err("sold out".into())
    });
    test.on_call::<Wallet>(|_, _| Err("locked".into()));
    test.on_step("audit", |_| Ok(())).on_step::<()>("mail", |_| Err("down".into()));
    assert_eq!(test.operations(), ["undo: call wallet ada", "undo: step audit", "undo: step mail"]);

    // The audit could be a fallback for the call, so the first retry keeps the refusal.
    test.on_call::<Wallet>(|_, _| Ok(())).retry();
    assert_eq!(test.operations()[3..], ["undo: step audit", "undo: step mail"]);
    assert!(test.timeline().info.needs_decision);

    test.retry();
    assert_eq!(test.result(), Some(Err("sold out".into())));
    assert_eq!(
        test.operations()[5..],
        ["undo: call wallet ada", "undo: step audit", "undo: step mail"]
    );
}

#[tokio::test(start_paused = true)]
async fn the_second_retry_renews_an_expired_token_from_an_earlier_step() {
    let code = |valid_token: u64| {
        move |_, cx: Cx, _| async move {
            cx.undo(async move |cx: Cx| {
                let token = cx.step("login", async move |_| Ok(valid_token)).await?;
                let refund = cx.step_with("refund", 100, async move |_, _| match valid_token {
                    0 => Err(Retry::never("closed").into()),
                    _ if token != valid_token => Err(Retry::never("token expired").into()),
                    _ => Ok(()),
                });
                refund.await
            });
            Err("sold out".into())
        }
    };
    let mut group = FlowGroup::start(code(0)).await;
    let flow = group.begin("key", 0).await;
    assert_contains(&ended(&flow).await.unwrap_err().to_string(), "closed");

    // The input of the refund could depend on the login, so the first retry keeps the token.
    group.deploy(group.world.effects(code(1)));
    group.system.retry_workflow("flow", "key").await.unwrap();
    assert_contains(&ended(&flow).await.unwrap_err().to_string(), "token expired");

    group.system.retry_workflow("flow", "key").await.unwrap();
    assert_eq!(ended(&flow).await, Err("sold out".into()));
}

#[test]
fn a_retry_reads_the_signal_of_the_failed_action_again() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        cx.undo(async |cx: Cx| {
            if cx.signal(HOUR).await?.as_deref() == Some("goods are back") {
                cx.step("refund", async |_| Ok(())).await?;
            }
            Ok(())
        });
        Err("returned".into())
    });
    test.on_step::<()>("refund", |_| Err("down".into()));
    test.signal("goods are back".into()).unwrap();
    assert_eq!(test.status(), WorkflowStatus::UndoFailed);

    test.on_step("refund", |_| Ok(())).retry();
    assert_eq!(test.result(), Some(Err("returned".into())));
    assert_eq!(
        test.operations(),
        [
            "undo: wait for a signal",
            "signal",
            "undo: step refund",
            "undo: wait for a signal",
            "undo: step refund"
        ]
    );
}
