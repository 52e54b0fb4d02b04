//! What a saga does without an operator.

use crate::bank::*;
use futures_util::future::try_join_all;

#[tokio::test(start_paused = true)]
async fn a_declined_wire_is_credited_back_and_fails_with_its_type() {
    set("wire", Declines);
    let group = JobGroup::running(saga(payout), 0).await;
    assert_eq!(group.result().await.unwrap_err().reason(), Some(Declined));
    assert_eq!(group.balance().await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_debit_that_is_refused_with_none_is_not_paid_back() {
    let group =
        JobGroup::running(saga(async |mut cx| cx.undoable(book(-2000), |_| book(100)).await), 0)
            .await;
    assert_eq!(group.result().await, Err("out of range".into()));
    assert_eq!(group.balance().await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_wire_in_flight_outlasts_its_deadline_and_a_cancellation() {
    set("wire", Takes(12));
    let code = saga(async |mut cx| {
        cx.irreversible(bank("wire", 100).deadline(5 * SECOND)).await?;
        cx.signal(HOUR).await.and(Ok(1))
    });
    let group = JobGroup::running(code, 2).await;
    assert_eq!(group.job("1").cancel().await, Ok(true));
    sleep(SECOND).await;
    group.job("1").signal(true).await.unwrap();

    assert_eq!(group.result().await, Ok(1));
    assert_eq!(group.job("1").start(Job).await, Ok(false));
    assert_eq!(sum("wire"), 100);
}

#[tokio::test(start_paused = true)]
async fn a_wire_that_has_not_begun_by_its_deadline_is_not_done() {
    let group = JobGroup::new(1, saga(payout)).await;
    group.system.hold_effects(Some("wire")).await.unwrap();
    group.job("1").start(Job).await.unwrap();

    assert!(group.result().await.unwrap_err().to_string().contains("before its first attempt"));
    assert_eq!(group.balance().await, 0);
}

#[tokio::test(start_paused = true)]
async fn an_aborted_saga_refuses_signals_and_updates_and_mails_last() {
    set("refund", Takes(20));
    let code = saga(async |mut cx| {
        cx.after_abort(|cause| bank("mail", cause.to_string().len() as i64));
        charge(&mut cx).await?;
        cx.wait_until(HOUR, |state| *state > 0).await?;
        cx.require(Some(()), "never")?;
        cx.require(None, "sold out")
    });
    let group = JobGroup::running(code, 2).await;
    assert_eq!(group.job("1").update(1).await, Ok(Ok(())));
    sleep(SECOND).await;

    assert_eq!(group.job("1").signal(true).await, Err(Failure::WorkflowEnded.into()));
    assert_refused(group.job("1").update(2).await, "undoes its work");
    assert_eq!(sum("mail"), 0);
    assert_eq!(group.result().await, Err("sold out".into()));
    assert_eq!([sum("refund"), sum("mail")], [100, 8]);
}

#[tokio::test(start_paused = true)]
async fn a_returned_wire_is_undone_with_a_typed_failure() {
    let code = saga(async |mut cx| {
        charge(&mut cx).await?;
        cx.irreversible(bank("wire", 100)).await?;
        cx.abort_after_reversal(Declined)
    });
    let group = JobGroup::running(code, 0).await;
    assert_eq!(group.result().await, Err(Declined.into()));
    assert_eq!(sum("refund"), 100);
    assert!(!group.timeline("1").await.entries.iter().any(|entry| entry.stands));
}

#[tokio::test(start_paused = true)]
async fn operations_that_wait_for_a_place_never_begin_after_an_abort() {
    let code = saga(async |cx| {
        let changes = [5000].into_iter().chain([1; 500]);
        try_join_all(changes.map(|cents| cx.independent(book(cents)))).await.and(Ok(0))
    });
    let group = JobGroup::running(code, 0).await;
    assert_eq!(group.result().await, Err("out of range".into()));
    assert!(group.balance().await < 300);
}

#[tokio::test(start_paused = true)]
async fn a_saga_with_a_full_journal_can_be_cancelled() {
    let code = saga(async |mut cx| {
        charge(&mut cx).await?;
        loop {
            _ = cx
                .independent(step("upload", "x".repeat(50_000), async |_, _| Ok(())))
                .catch()
                .await?;
        }
    });
    let group = JobGroup::running(code, 0).await;
    assert!(group.later().await.stuck.unwrap().contains("journal is full"));

    group.job("1").cancel().await.unwrap();
    assert_eq!(group.result().await, Err(WorkflowError::Cancelled));
    assert_eq!(sum("refund"), 100);
}

#[tokio::test(start_paused = true)]
async fn a_step_has_the_key_of_step_with() {
    let earlier = plain(async |cx| {
        Ok(cx.step_with("wire", 100, |cents, attempt| post("wire", cents, attempt)).await??)
    });
    for code in [earlier, saga(payout)] {
        assert_eq!(JobGroup::running(code, 0).await.result().await, Ok(100));
    }
    assert_eq!(sum("wire"), 100);
}
