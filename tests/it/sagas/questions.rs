//! When a saga asks, and what the answers do.

use crate::bank::*;
use tokio::time::timeout;

#[tokio::test(start_paused = true)]
async fn a_question_has_the_step_and_what_stands_and_is_no_result() {
    set("wire", LosesAnswers);
    let group = JobGroup::running(saga(payout), 0).await;
    let question = group.question("1").await;
    let wire = question.operation.clone().unwrap();
    assert_eq!(keys(), [format!("wire {}", wire.key.unwrap())]);
    assert_eq!(wire.input.unwrap().decode(), Ok(100));
    assert_eq!(question.standing.len(), 1);
    assert_eq!(question.standing[0].input.as_ref().unwrap().decode(), Ok(-100));
    assert!(question.text.ends_with("no answer"), "{}", question.text);

    group.job("1").signal(true).await.unwrap();
    assert_refused(group.job("1").update(1).await, "stuck");
    group.system.retry_workflow("job", "1").await.unwrap();
    group.system.cancel_workflow("job", "1").await.unwrap();
    assert_eq!(group.system.resolve_workflow("job", "1", "no").await, Ok(false));
    assert!(timeout(2 * HOUR, group.job("1").result()).await.is_err());
    assert_eq!(group.question("1").await, question);

    group.answer("1", Choice::Done, Some(7)).await.unwrap();
    assert_eq!(group.result().await, Ok(7));
    assert_eq!(group.balance().await, -100);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_answer_does_not_answer_the_next_question() {
    set("wire", LosesAnswers);
    let group = JobGroup::running(saga(payout), 0).await;
    let retry = OperatorAnswer::new(group.question("1").await.number, Choice::Retry);
    group.system.answer_saga("job", "1", retry.clone()).await.unwrap();

    let second = group.question("1").await;
    assert_refused(group.system.answer_saga("job", "1", retry).await, "is not open");
    assert_eq!(group.question("1").await, second);
    assert_eq!(sum("wire"), 100);
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_was_not_checked_in_time_never_takes_effect() {
    set("wire", LosesAnswers);
    let mut group = JobGroup::running(saga(payout), 0).await;
    let question = group.question("1").await;
    group.set_deadline(SECOND);
    group.system.hold_effects(None).await.unwrap();
    assert_refused(group.answer("1", Choice::Done, Some(7)).await, "in time");

    group.system.resume_effects().await.unwrap();
    assert_eq!(group.question("1").await, question);
}

#[tokio::test(start_paused = true)]
async fn by_default_no_key_is_sent_again_after_23_hours() {
    set("hourly", LosesAnswers);
    let group = JobGroup::running(
        saga(async |mut cx| cx.irreversible(bank("hourly", 100)).await),
        22 * 3600,
    )
    .await;
    assert_eq!(group.later().await.status, Running);

    sleep(2 * HOUR).await;
    assert!(!group.question("1").await.choices.contains(&Choice::Retry));
    assert_refused(group.answer("1", Choice::Retry, None).await, "forgotten the key");
}

#[tokio::test(start_paused = true)]
async fn a_step_that_runs_at_most_once_is_not_repeated_for_an_operator() {
    set("once", LosesAnswers);
    let group =
        JobGroup::running(saga(async |mut cx| cx.irreversible(bank("once", 100)).await), 5).await;
    set("once", Takes(1));
    group.answer("1", Choice::Retry, None).await.unwrap();
    assert!(group.question("1").await.text.contains("only once"));
}

#[tokio::test(start_paused = true)]
async fn the_rejection_of_a_replaced_runner_does_not_hide_the_attempt_of_its_successor() {
    set("wire", Forbids);
    let group = JobGroup::running(saga(payout), 1).await;
    set("wire", Takes(20));
    tokio::spawn(saga(payout).run_in(&group.cluster));

    assert_eq!(group.result().await, Ok(100));
    assert_eq!([sum("wire"), group.balance().await], [100, -100]);
}

#[tokio::test(start_paused = true)]
async fn a_booking_that_panics_after_the_commit_is_retried_at_its_line() {
    let code = |cents| {
        saga(move |mut cx| async move {
            cx.irreversible(bank("wire", 100)).await?;
            cx.irreversible(book(cents)).await
        })
    };
    let mut group = JobGroup::running(code(0), 0).await;
    assert_eq!(group.question("1").await.kind, QuestionKind::NotDone);
    assert_eq!(group.job("1").cancel().await, Ok(false));
    assert_refused(group.answer("1", Choice::NotDone, None).await, "choose from retry, done");

    group.deploy(code(100));
    group.answer("1", Choice::Retry, None).await.unwrap();
    assert_eq!(group.result().await, Ok(100));
}

#[tokio::test(start_paused = true)]
async fn undoing_stops_at_a_refused_refund_and_each_retry_has_a_new_key() {
    set("refund", Declines);
    let code = saga(async |mut cx| {
        cx.undoable(book(-100), |_| book(100)).await?;
        charge(&mut cx).await?;
        charge(&mut cx).await?;
        cx.undoable(book(-1), |_| book(1)).await?;
        cx.abort("sold out")
    });
    let group = JobGroup::running(code, 0).await;
    group.answer("1", Choice::Retry, None).await.unwrap();
    assert_eq!(group.question("1").await.standing.len(), 3);
    assert_eq!(group.balance().await, -100);

    set("refund", Takes(1));
    group.answer("1", Choice::Retry, None).await.unwrap();
    assert_eq!(group.result().await, Err("sold out".into()));
    assert_eq!([sum("refund"), group.balance().await], [200, 0]);
}

#[tokio::test(start_paused = true)]
async fn an_abort_after_the_commit_is_settled_by_hand_and_keeps_its_key() {
    let code = saga(async |mut cx| {
        charge(&mut cx).await?;
        cx.irreversible(bank("wire", 100)).await?;
        cx.abort(Declined)
    });
    let group = JobGroup::running(code, 0).await;
    assert_eq!(group.question("1").await.choices, [Choice::Completed, Choice::Failed]);

    group.answer("1", Choice::Failed, None).await.unwrap();
    assert_eq!(group.result().await, Err(Declined.into()));
    assert_eq!(sum("refund"), 0);
    assert_eq!(group.job("1").start(Job).await, Ok(false));
}

async fn trip(mut cx: Saga<Job>) -> Result<i64, Aborted> {
    let booking = |name, deadline| {
        bank(name, 100).deadline(deadline).undone_by(|cents| bank("refund", cents))
    };
    cx.undoable_all((booking("flight", SECOND), booking("hotel", MINUTE))).await.and(Ok(0))
}

fn standing(question: &Question) -> Vec<String> {
    question.standing.iter().map(ToString::to_string).collect()
}

#[tokio::test(start_paused = true)]
async fn each_question_lists_the_other_unknown_bookings() {
    set("flight", LosesAnswers);
    set("hotel", LosesAnswers);
    let group = JobGroup::running(saga(trip), 30).await;
    assert_eq!(group.timeline("1").await.question, None);
    assert_eq!(standing(&group.question("1").await), ["step hotel"]);

    // The retry waits for the second answer, so the flight is still unknown.
    group.answer("1", Choice::Retry, None).await.unwrap();
    assert_eq!(standing(&group.question("1").await), ["step flight"]);

    group.answer("1", Choice::NotDone, None).await.unwrap();
    assert_eq!(group.question("1").await.standing, []);
}

#[tokio::test(start_paused = true)]
async fn a_question_does_not_list_a_booking_that_was_declined_later() {
    set("flight", LosesAnswers);
    set("hotel", Declines);
    let group = JobGroup::new(1, saga(trip)).await;
    group.system.hold_effects(Some("hotel")).await.unwrap();
    group.job("1").start(Job).await.unwrap();
    sleep(30 * SECOND).await;

    group.system.resume_effects().await.unwrap();
    assert_eq!(group.question("1").await.standing, []);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_child_delays_no_question_but_its_settlement() {
    set("flight", LosesAnswers);
    let code = saga(async |mut cx| {
        if cx.key() == "hotel" {
            return cx.signal(HOUR).await.and(Ok(100));
        }
        let flight = bank("flight", 100).deadline(SECOND).undone_by(book);
        cx.undoable_all((flight, child("hotel", Job).undone_by(book))).await.and(Ok(0))
    });
    let group = JobGroup::running(code, 0).await;
    assert_refused(group.answer("1", Choice::Failed, None).await, "in flight");
}
