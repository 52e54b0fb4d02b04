//! Each debit of a failed workflow is refunded exactly once.

use super::*;

#[test]
fn a_retry_resumes_an_undo_action_after_its_successful_call() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        cx.undo(async |cx: Cx| {
            cx.call::<Wallet>("ada", 30).await??;
            cx.step("mail", async |_| Ok(())).await
        });
        Err("declined".into())
    });
    test.on_call::<Wallet>(|_, _| Ok(())).on_step::<()>("mail", |_| Err("down".into()));
    assert_eq!(test.status(), WorkflowStatus::UndoFailed);

    test.on_step("mail", |_| Ok(())).retry();
    assert_eq!(test.result(), Some(Err("declined".into())));
    assert_eq!(test.operations(), ["undo: call wallet ada", "undo: step mail", "undo: step mail"]);
}

#[test]
fn an_error_reply_fails_an_undo_action_and_a_retry_repeats_the_call() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        cx.undo(|cx| cx.call::<Wallet>("ada", 30));
        Err("declined".into())
    });
    test.on_call::<Wallet>(|_, _| Err("locked".into()));
    assert_eq!(test.status(), WorkflowStatus::UndoFailed);
    assert_contains(&test.result().unwrap().unwrap_err().to_string(), "locked");

    test.on_call::<Wallet>(|_, _| Ok(())).retry();
    assert_eq!(test.result(), Some(Err("declined".into())));
    assert_eq!(test.operations(), ["undo: call wallet ada"; 2]);
}

#[test]
fn a_call_that_succeeds_after_try_join_has_failed_is_undone() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        let withdraw = async |owner: &'static str| {
            cx.call::<Wallet>(owner, 30).await??;
            cx.undo(move |cx| cx.send::<Wallet>(owner, 30));
            done()
        };
        tokio::try_join!(withdraw("ada"), withdraw("bob")).and(done())
    });
    test.on_call::<Wallet>(|owner, _| if owner == "ada" { Err("locked".into()) } else { Ok(()) });

    assert_eq!(test.result(), Some(Err("locked".into())));
    assert_eq!(test.operations(), ["call wallet ada", "call wallet bob", "undo: send wallet bob"]);
}

#[tokio::test(start_paused = true)]
async fn a_step_that_succeeds_after_its_timeout_is_undone() {
    let group = FlowGroup::start(async |_, cx, world| {
        tokio::select! {
            _ = world.step(&cx, "charge", 1) => world.undo(&cx, "refund"),
            _ = cx.sleep(SECOND / 2) => return Err("timed out".into()),
        }
        done()
    })
    .await;

    assert_eq!(group.result(0).await, Err("timed out".into()));
    assert_eq!(group.world.names(), ["charge", "refund"]);
}

#[test]
fn an_error_reply_fails_an_undo_action_that_returns_it_after_another_call() {
    let mut test = TestWorkflow::start("key", Flow(0), async |_, cx: Cx| {
        cx.undo(async |cx: Cx| {
            let reply = cx.call::<Wallet>("ada", 30).await?;
            cx.call::<Wallet>("audit", 30).await??;
            Ok(reply)
        });
        Err("declined".into())
    });
    test.on_call::<Wallet>(|owner, _| if owner == "ada" { Err("locked".into()) } else { Ok(()) });

    let reason = "a retry runs `call wallet ada` again, although the action has gone on with `call wallet audit`: \
        `call wallet ada` has replied with the error \"locked\". It followed: declined";
    assert_eq!(test.result(), Some(Err(WorkflowError::UndoFailed(reason.into()))));
}
