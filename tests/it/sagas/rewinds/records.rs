//! Sagas of the restored data that have gone on after the cut.

use super::{Shop, order, outline};
use crate::bank::*;
use futures_util::future::try_join;
use tokio::time::advance;
use vsr_actor::actors::inject::{Clause, remove_clause};

/// Rewinds to before the approval of an order that has ended since.
async fn lose_the_end(hours: u32) -> Shop {
    let mut shop = Shop::open(saga(order)).await;
    let cut = shop.begin().await;
    _ = shop.approve().await;
    shop.rewind_after(hours, cut).await;
    shop
}

#[tokio::test(start_paused = true)]
async fn the_question_shows_the_lost_steps_with_their_keys_and_outcomes_and_the_end() {
    let shop = lose_the_end(0).await;
    assert_eq!(shop.lost_sagas().await, [1, 0, 0]);

    let question = shop.question("1").await;
    assert_eq!(question.kind, QuestionKind::Restored);
    assert_eq!(
        outline(&question),
        ["step charge: done", "step wire: done", "end as completed: done"]
    );

    let steps = question.recorded.iter().filter(|entry| entry.has_effect);
    for (step, at_bank) in steps.zip(keys()) {
        assert_eq!(format!("{step} {}", step.key.as_ref().unwrap()), format!("step {at_bank}"));
        assert_eq!(step.input.as_ref().unwrap().decode::<i64>().unwrap(), 100);
        assert_eq!(
            step.value.as_ref().unwrap().decode::<Result<i64, Declined>>().unwrap(),
            Ok(100)
        );
    }
    assert_refused(shop.answer("1", Choice::CatchUp, None).await, "recovery continue");
}

#[tokio::test(start_paused = true)]
async fn a_shipped_saga_catches_up_without_the_bank_also_after_its_keys_have_expired() {
    for hours in [0, 30] {
        let shop = lose_the_end(hours).await;
        shop.catch_up().await;
        assert_eq!((shop.result().await, shop.balance().await), (Ok(100), -100));
    }
}

#[tokio::test(start_paused = true)]
async fn a_declined_saga_stays_failed() {
    set("wire", Declines);
    let shop = lose_the_end(0).await;
    set("wire", Takes(1));
    assert_eq!(
        outline(&shop.question("1").await),
        [
            "step charge: done",
            "step wire: failed",
            "undo: step refund: done",
            "undo: call account ada: done",
            "end as failed: failed"
        ]
    );

    shop.catch_up().await;
    assert_eq!((shop.result().await, shop.balance().await), (Err(Declined.into()), 0));
    assert_eq!([sum("charge"), sum("refund"), sum("wire")], [100, 100, 0]);
}

#[tokio::test(start_paused = true)]
async fn lost_runs_survive_a_restart_and_a_checkpoint() {
    let mut shop = lose_the_end(0).await;
    let before = (shop.question("1").await, shop.summary().await);

    shop.fail_over().await;
    assert_eq!((shop.question("1").await, shop.summary().await), before);
    shop.backup().await;
    shop.fail_over().await;
    assert_eq!((shop.question("1").await, shop.summary().await), before);

    shop.catch_up().await;
    assert_eq!(shop.result().await, Ok(100));
}

#[tokio::test(start_paused = true)]
async fn a_saga_that_has_not_gone_on_asks_nothing() {
    let mut shop = Shop::open(saga(order)).await;
    let cut = shop.begin().await;
    shop.system.actor::<Account>("bob").request(1).await.unwrap();
    shop.rewind(cut).await;

    assert_eq!(shop.lost_sagas().await, [0, 0, 0]);
    shop.end_holds().await;
    assert_eq!(shop.approve().await, Ok(100));
}

async fn paid_in_advance(mut cx: Saga<Job>) -> Result<i64, Aborted> {
    cx.sleep(10 * SECOND).await?;
    charge(&mut cx).await?;
    cx.undoable(book(-100), |_| book(100)).await?;
    cx.signal(HOUR).await?;
    cx.irreversible(bank("wire", 100)).await
}

/// Rewinds to before the charge of a saga that waits for its signal.
async fn lose_the_middle() -> Shop {
    let mut shop = Shop::open(saga(paid_in_advance)).await;
    let cut = shop.begin().await;
    sleep(MINUTE).await;
    shop.rewind(cut).await;
    shop
}

#[tokio::test(start_paused = true)]
async fn an_unfinished_saga_goes_on_by_itself_at_the_end_of_its_record() {
    let shop = lose_the_middle().await;
    shop.catch_up().await;
    assert_eq!(shop.later().await.status, Running);

    assert_eq!(shop.approve().await, Ok(100));
    assert_eq!([sum("charge"), sum("wire"), shop.balance().await], [100, 100, -100]);
}

#[tokio::test(start_paused = true)]
async fn a_questioned_saga_keeps_its_record_and_asks_at_the_end_of_that() {
    let shop = lose_the_middle().await;
    let recorded = shop.question("1").await.recorded;
    assert_eq!(shop.system.question_saga("job", "1").await.unwrap().len(), 1);
    assert_eq!(shop.question("1").await.recorded, recorded);

    shop.catch_up().await;
    assert!(shop.question("1").await.text.contains("an operator has questioned it"));
    assert_refused(shop.answer("1", Choice::CatchUp, None).await, "does not take catch-up");
    shop.answer("1", Choice::Resume, None).await.unwrap();
    assert_eq!((shop.approve().await, sum("charge")), (Ok(100), 100));
}

#[tokio::test(start_paused = true)]
async fn a_saga_whose_call_is_now_refused_asks_before_it_refunds() {
    let shop = lose_the_middle().await;
    shop.system.actor::<Account>("ada").request(-1000).await.unwrap();
    shop.catch_up().await;

    let question = shop.question("1").await;
    assert!(question.text.contains("has refused its call"), "{question:#?}");
    assert_eq!((sum("refund"), shop.balance().await), (0, -1000));

    shop.system.actor::<Account>("ada").request(1000).await.unwrap();
    shop.catch_up().await;
    assert_eq!((shop.approve().await, shop.balance().await), (Ok(100), -100));
    assert_eq!([sum("charge"), sum("refund")], [100, 0]);
}

#[tokio::test(start_paused = true)]
async fn another_reply_that_no_recorded_step_follows_raises_no_question() {
    let shop = lose_the_middle().await;
    shop.system.actor::<Account>("ada").request(-500).await.unwrap();
    shop.catch_up().await;

    assert_eq!(shop.later().await.status, Running);
    assert_eq!(shop.balance().await, -600);
}

/// Returns the possible loss of a saga whose new code no longer has the recorded charge.
async fn end_without_the_charge(choice: Choice) -> Option<String> {
    let mut shop = lose_the_middle().await;
    shop.deploy(saga(async |cx| cx.sleep(10 * SECOND).await.and(Ok(0))));
    shop.catch_up().await;

    shop.answer("1", choice, None).await.unwrap();
    assert_eq!(shop.result().await, Ok(0));
    let loss = shop.later().await.possible_loss;
    shop.crash().await;
    loss
}

#[tokio::test(start_paused = true)]
async fn a_saga_that_ends_without_a_recorded_charge_is_a_possible_loss() {
    for choice in [Choice::Retry, Choice::Resume] {
        let loss = end_without_the_charge(choice).await.expect("the charge stands");
        let names =
            |charge: &String| loss.contains(&charge.replace("charge", "`step charge` (key"));
        assert!(keys().iter().any(names), "{loss}");

        remove_clause(Some(Clause::MarkStepsLeftBehind));
        assert_eq!(end_without_the_charge(choice).await, None);
        remove_clause(None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_keeps_its_due_time() {
    let mut shop = Shop::open(saga(order)).await;
    let cut = shop.moment().await;
    shop.begin().await;
    advance(50 * MINUTE).await;
    shop.rewind(cut).await;

    shop.end_holds().await;
    shop.job("1").start(Job).await.unwrap();
    shop.catch_up().await;
    assert_eq!((shop.later().await.status, shop.balance().await), (Running, -100));

    advance(5 * MINUTE).await;
    assert_eq!((shop.later().await.status, shop.balance().await), (Failed, 0));
}

#[tokio::test(start_paused = true)]
async fn a_saga_whose_update_is_lost_asks_and_does_not_time_out() {
    let code = saga(async |mut cx| {
        let way = if cx.wait_until(HOUR, |go| *go == 1).await? { "wire" } else { "cheque" };
        cx.irreversible(bank(way, 100)).await
    });
    let mut shop = Shop::open(code).await;
    let cut = shop.begin().await;
    shop.job("1").update(1).await.unwrap().unwrap();
    assert_eq!(shop.result().await, Ok(100));

    shop.rewind_after(2, cut).await;
    shop.catch_up().await;
    let question = shop.question("1").await;
    assert!(question.text.contains("cannot catch up"), "{question:#?}");
    assert_eq!(outline(&question), ["step wire: done", "end as completed: done"]);
    assert_eq!([sum("wire"), sum("cheque")], [100, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_saga_that_was_settled_by_hand_asks_again() {
    set("wire", LosesAnswers);
    let code = saga(async |cx| {
        cx.sleep(10 * SECOND).await?;
        payout(cx).await
    });
    let mut shop = Shop::open(code).await;
    let cut = shop.begin().await;
    shop.answer("1", Choice::Completed, Some(7)).await.unwrap();

    shop.rewind(cut).await;
    shop.catch_up().await;
    assert_eq!(shop.question("1").await.kind, QuestionKind::Unknown);
    shop.answer("1", Choice::Completed, Some(7)).await.unwrap();
    assert_eq!((shop.result().await, shop.balance().await), (Ok(7), -100));
}

#[tokio::test(start_paused = true)]
async fn a_step_in_flight_at_the_cut_gets_its_recorded_outcome_after_its_deadline() {
    set("wire", Takes(10));
    let mut shop = Shop::open(saga(payout)).await;
    let cut = shop.begin().await;
    assert_eq!(shop.result().await, Ok(100));

    shop.rewind_after(1, cut).await;
    shop.catch_up().await;
    assert_eq!((shop.result().await, shop.balance().await), (Ok(100), -100));
}

async fn impatient_tip(cx: Saga<Job>) -> Result<i64, Aborted> {
    tokio::select! {
        biased;
        tip = cx.independent(bank("tip", 10)) => tip,
        _ = cx.sleep(2 * SECOND) => cx.abort("too slow"),
    }
}

#[tokio::test(start_paused = true)]
async fn the_question_shows_the_late_answer_of_a_step_that_was_stopped_before_the_cut() {
    set("tip", Takes(10));
    let mut shop = Shop::open(saga(impatient_tip)).await;
    let cut = shop.begin().await;
    assert!(shop.result().await.is_err());

    shop.rewind(cut).await;
    assert_eq!(outline(&shop.question("1").await), ["step tip: done", "end as failed: failed"]);
}

fn tip_and_wire(cents: i64) -> Effects {
    saga(move |cx| async move {
        cx.signal(HOUR).await?;
        let tip = cx.independent(bank("tip", 10));
        let wire = cx.independent(bank("wire", cents));
        let (tip, wire) = try_join(tip, wire).await?;
        Ok(tip + wire)
    })
}

#[tokio::test(start_paused = true)]
async fn a_recorded_step_is_not_sent_when_its_turn_leaves_the_record() {
    let mut shop = Shop::open(tip_and_wire(100)).await;
    let cut = shop.begin().await;
    assert_eq!(shop.approve().await, Ok(110));

    shop.rewind(cut).await;
    shop.deploy(tip_and_wire(120));
    shop.catch_up().await;
    assert!(
        shop.question("1").await.text.contains("differs from the record at or before `step wire`")
    );
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_on_which_the_lost_run_has_not_acted_is_not_repeated() {
    let mut shop = Shop::open(saga(paid_in_advance)).await;
    shop.begin().await;
    sleep(MINUTE).await;
    let cut = shop.moment().await;
    shop.system.hold_effects(None).await.unwrap();
    assert!(shop.job("1").cancel().await.unwrap());
    shop.rewind(cut).await;

    shop.catch_up().await;
    assert!(shop.question("1").await.text.contains("had not acted on"));
    shop.answer("1", Choice::Resume, None).await.unwrap();
    assert_eq!((shop.approve().await, sum("refund")), (Ok(100), 0));
}
