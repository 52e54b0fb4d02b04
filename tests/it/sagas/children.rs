//! The children of sagas.

use crate::bank::*;

#[tokio::test(start_paused = true)]
async fn a_refund_that_is_a_child_runs_again_with_new_keys_down_to_its_own_child() {
    set("wire", Declines);
    let code = saga(async |mut cx| match cx.key() {
        "1" => {
            cx.undoable(bank("sell", 100), |_| child("refund", Job)).await?;
            cx.abort("sold out")
        }
        "refund" => {
            cx.undoable(child("collect", Job), |cents| bank("refund", cents)).await?;
            cx.irreversible(bank("wire", 100)).await
        }
        _ => charge(&mut cx).await,
    });
    let group = JobGroup::running(code, 0).await;
    group.answer("1", Choice::Retry, None).await.unwrap();

    // Both children expire meanwhile.
    sleep(2 * HOUR).await;
    set("wire", Takes(1));
    group.answer("1", Choice::Retry, None).await.unwrap();
    assert_eq!(group.result().await, Err("sold out".into()));
    assert_eq!([sum("charge"), sum("refund"), sum("wire")], [300, 200, 100]);
}

async fn parent_or_payment(mut cx: Saga<Job>) -> Result<i64, Aborted> {
    if cx.key() == "payment" {
        charge(&mut cx).await?;
        return cx.signal(HOUR).await.and(Ok(100));
    }
    cx.undoable(child("payment", Job), |cents| bank("refund", cents)).await
}

#[tokio::test(start_paused = true)]
async fn an_undoable_child_has_one_parent() {
    let group = JobGroup::running(saga(parent_or_payment), 5).await;
    group.job("2").start(Job).await.unwrap();
    assert_eq!(group.job("2").result().await, Ok(Err(Failure::ChildTaken.into())));

    group.job("payment").signal(true).await.unwrap();
    assert_eq!(group.result().await, Ok(100));
}

#[tokio::test(start_paused = true)]
async fn a_deleted_child_is_unknown() {
    let group = JobGroup::running(saga(parent_or_payment), 5).await;
    group.system.delete_workflow("job", "payment").await.unwrap();
    assert_eq!(group.question("1").await.kind, QuestionKind::Unknown);
}

#[tokio::test(start_paused = true)]
async fn the_failure_of_a_plain_child_is_unknown_and_cannot_be_retried() {
    let code = plain(async |cx| match cx.key() {
        "payment" => Err("failed".into()),
        _ => cx.saga((), |(), cx| parent_or_payment(cx)).await,
    });
    let group = JobGroup::running(code, 0).await;
    assert_refused(group.answer("1", Choice::Retry, None).await, "choose from done, not-done");
}

#[tokio::test(start_paused = true)]
async fn a_dropped_independent_child_is_cancelled() {
    let code = saga(async |cx| {
        if cx.key() == "payment" {
            return parent_or_payment(cx).await;
        }
        tokio::select! {
            paid = cx.independent(child("payment", Job)) => paid,
            slept = cx.sleep(MINUTE) => slept.and(Ok(0)),
        }
    });
    let group = JobGroup::running(code, 0).await;
    assert_eq!(group.result().await, Ok(0));
    assert_eq!([sum("charge"), sum("refund")], [100, 100]);
}

#[tokio::test(start_paused = true)]
async fn a_second_run_repeats_an_expired_child_and_the_child_that_has_undone_it() {
    let code = saga(async |mut cx| match cx.key() {
        "1" => {
            _ = cx.independent(child("round", Job)).catch().await?;
            cx.independent(child("round", Job)).await
        }
        "round" => {
            cx.undoable(child("charge", Job), |_| child("refund", Job)).await?;
            cx.sleep(HOUR + MINUTE).await?;
            cx.abort("sold out")
        }
        "charge" => charge(&mut cx).await,
        _ => cx.irreversible(bank("refund", 100)).await,
    });
    let group = JobGroup::running(code, 2 * 3660).await;
    assert_eq!(group.result().await, Err("sold out".into()));
    assert_eq!([sum("charge"), sum("refund")], [200, 200]);
}

#[tokio::test(start_paused = true)]
async fn a_child_that_was_reversed_or_taken_back_by_hand_runs_again() {
    for (name, is_reversed) in [("wire", true), ("cheque", false)] {
        let code = saga(move |mut cx| async move {
            match cx.key() {
                "1" => {
                    _ = cx.independent(child("round", Job)).catch().await?;
                    cx.independent(child("round", Job)).await
                }
                "round" => {
                    cx.irreversible(child("payment", Job)).await?;
                    if is_reversed { cx.abort_after_reversal(Declined) } else { cx.abort(Declined) }
                }
                _ => cx.irreversible(bank(name, 100)).await,
            }
        });
        let group = JobGroup::running(code, 0).await;
        if !is_reversed {
            group.answer("round", Choice::Failed, None).await.unwrap();
        }

        group.later().await;
        assert_eq!(sum(name), 200);
    }
}

#[tokio::test(start_paused = true)]
async fn a_topmost_saga_that_was_taken_back_by_hand_frees_its_children() {
    let code = saga(async |mut cx| {
        if cx.key() == "payment" {
            return charge(&mut cx).await;
        }
        cx.irreversible(child("payment", Job)).await?;
        cx.abort(Declined)
    });
    let group = JobGroup::running(code, 0).await;
    assert!(group.question("1").await.standing[0].input.is_some());
    group.answer("1", Choice::Failed, None).await.unwrap();

    sleep(2 * HOUR).await;
    group.job("1").start(Job).await.unwrap();
    group.later().await;
    assert_eq!(sum("charge"), 200);
}

#[tokio::test(start_paused = true)]
async fn a_child_that_has_expired_still_has_its_result() {
    let code = saga(async |mut cx| {
        cx.irreversible(bank("wire", 100)).await?;
        if cx.key() == "1" { Ok(0) } else { cx.independent(child("1", Job)).await }
    });
    let group = JobGroup::running(code, 2 * 3600).await;
    assert_eq!(group.job("2").run(Job).await, Ok(Ok(0)));
    assert_eq!(sum("wire"), 200);
}

#[tokio::test(start_paused = true)]
async fn another_start_of_a_failed_child_does_not_erase_its_unread_signal() {
    let code = saga(async |cx| {
        if cx.key() == "payment" {
            cx.sleep(MINUTE).await?;
            return cx.abort("expired");
        }
        _ = cx.independent(child("payment", Job)).catch().await?;
        cx.independent(child("payment", Job)).await
    });
    let group = JobGroup::running(code, 5).await;
    group.job("payment").signal(true).await.unwrap();

    assert_eq!(group.result().await, Err("expired".into()));
    assert_eq!(group.job("payment").status().await.unwrap().unwrap().unread_signals, 1);
}

#[tokio::test(start_paused = true)]
async fn a_deadline_does_not_detach_a_child_that_a_caller_has_started() {
    set("wire", Takes(20));
    let code = saga(async |cx| match cx.key() {
        "1" => cx.independent(child("payout", Job).deadline(SECOND)).await,
        _ => payout(cx).await,
    });
    let group = JobGroup::new(1, code).await;
    group.job("payout").start(Job).await.unwrap();
    group.job("1").start(Job).await.unwrap();
    assert_eq!(group.result().await, Ok(100));
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_batch_learns_what_its_children_have_paid() {
    set("wire", Takes(10));
    let code = saga(async |cx| {
        if cx.key() != "1" {
            return payout(cx).await;
        }
        for key in ["a", "b", "c"] {
            let paid = cx.independent(child(key, Job)).catch().await?;
            cx.state(|total| *total += paid.unwrap_or(0));
        }
        Ok(0)
    });
    let group = JobGroup::running(code, 15).await;
    group.job("1").cancel().await.unwrap();
    assert_eq!(group.result().await, Err(WorkflowError::Cancelled));
    assert_eq!((group.job("1").state().await, sum("wire")), (Ok(Some(200)), 200));
}

#[tokio::test(start_paused = true)]
async fn the_retry_of_a_child_with_a_possible_loss_says_to_resolve_it() {
    let code = saga(async |mut cx| {
        if cx.key() == "payment" {
            cx.sleep(MINUTE).await?;
            return cx.abort("expired");
        }
        _ = cx.irreversible(child("payment", Job)).catch().await?;
        cx.irreversible(child("payment", Job)).await
    });
    let group = JobGroup::running(code, 5).await;
    group.job("payment").signal(true).await.unwrap();

    let error = group.result().await.unwrap_err().to_string();
    assert!(error.contains("is a possible loss: settle that, run `workflows resolve`"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_retry_does_not_erase_a_child_that_a_panic_has_ended() {
    let code = saga(async |mut cx| {
        if cx.key() == "top-up" {
            cx.sleep(SECOND).await?;
            return cx.irreversible(book(0)).await;
        }
        _ = cx.independent(child("top-up", Job)).catch().await?;
        cx.sleep(MINUTE).await?;
        cx.independent(child("top-up", Job)).await
    });
    let group = JobGroup::running(code, 5).await;
    let first_run = group.timeline("top-up").await.info;
    assert!(first_run.possible_loss.is_some());

    group.result().await.unwrap_err();
    assert_eq!(group.timeline("top-up").await.info, first_run);
}
