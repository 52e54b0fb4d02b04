//! The corrections for workflows with undo actions.
#![expect(deprecated, reason = "these must keep working")]

use crate::bank::*;

type Context = WorkflowContext<Job>;

fn debit(cx: &Context, cents: i64) -> Pending<Option<i64>> {
    cx.call::<Account>("ada", -cents).undo(cx, |cx, _| cx.call::<Account>("ada", 100))
}

fn send(cx: &Context, name: &'static str, cents: i64) -> Pending<Result<i64, Declined>> {
    cx.step_with(name, cents, move |cents, attempt| post(name, cents, attempt))
}

async fn assert_marked(group: &JobGroup, reason: &str) {
    let info = group.later().await;
    assert_eq!(info.status, Failed);
    assert!(info.possible_loss.unwrap().contains(reason));
    assert_eq!(group.system.stats().await.unwrap().possible_losses["job"], 1);
    assert_eq!(group.system.workflows_needing_operator("job", None).await.unwrap().rows.len(), 1);

    assert_eq!(group.system.resolve_workflow("job", "1", "checked").await, Ok(true));
    assert_eq!(group.later().await.error, info.error);
    assert!(group.system.stats().await.unwrap().possible_losses.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_failure_after_the_commit_is_marked() {
    let code = plain(async |cx| {
        cx.commit();
        cx.call::<Account>("ada", 0).await.and(Ok(0))
    });
    assert_marked(&JobGroup::running(code, 0).await, "after its commit").await;
}

#[tokio::test(start_paused = true)]
async fn an_undo_beside_a_step_that_was_given_up_or_dropped_is_marked() {
    set("once", LosesAnswers);
    set("wire", Takes(12));
    for name in ["once", "wire"] {
        let code = plain(move |cx| async move {
            debit(&cx, 100).await?;
            tokio::select! {
                wired = send(&cx, name, 100) => Ok(wired??),
                _ = cx.sleep(10 * SECOND) => Err("timed out".into()),
            }
        });
        assert_marked(&JobGroup::running(code, 0).await, "given up or dropped").await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_undo_is_marked_only_after_a_restore_which_holds_no_saga() {
    let code = plain(async |cx| {
        debit(&cx, 100).await?;
        cx.signal(MINUTE).await.and(Err("not approved".into()))
    });
    let mut group = JobGroup::running(code, 1).await;
    let backup = group.backup().await;
    assert_eq!(group.later().await.needs_operator_since, None);

    group.restore(backup).await;
    group.system.resume_effects().await.unwrap();
    assert_marked(&group, "after a restore").await;
    assert!(!group.system.stats().await.unwrap().sagas_held);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_has_changed_nothing_is_not_undone() {
    let code = plain(async |cx| Ok(debit(&cx, 2000).await?.ok_or("not enough money")?));
    let group = JobGroup::running(code, 0).await;
    assert_eq!(group.later().await.status, Failed);
    assert_eq!(group.balance().await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_workflow_that_is_stuck_while_undoing_can_be_resolved() {
    let code = |cents| {
        plain(move |cx| async move {
            cx.undo(move |cx| send(&cx, "refund", cents));
            Err("sold out".into())
        })
    };
    set("refund", Forbids);
    let mut group = JobGroup::running(code(10_000), 10).await;
    group.deploy(code(100));
    group.system.retry_workflow("job", "1").await.unwrap();
    assert_eq!(group.later().await.status, Stuck);

    assert_eq!(group.system.resolve_workflow("job", "1", "by hand").await, Ok(true));
    assert_eq!(group.result().await, Err("sold out".into()));
}

#[tokio::test(start_paused = true)]
async fn a_unique_key_that_has_completed_is_never_free_again() {
    let group =
        JobGroup::running(plain(async |cx| debit(&cx, 100).await.and(Ok(0))), 2 * 3600).await;
    assert_eq!(group.job("1").status().await, Ok(None));
    assert_eq!(group.job("1").start(Job).await, Ok(false));
}
