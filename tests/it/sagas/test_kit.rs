//! The tests that users write for their sagas.

use crate::bank::*;
use std::{cell::Cell, rc::Rc};

/// Checks that the account has paid for what was wired.
fn check<F: Future<Output = Result<i64, Aborted>> + Send + 'static>(
    code: impl Fn(Saga<Job>) -> F + Copy + Send + Sync + 'static,
) -> usize {
    TestWorkflow::check_saga(
        "1",
        Job,
        move |_, cx| code(cx),
        |test| {
            let wired = Rc::new(Cell::new(0));
            let books = wired.clone();
            test.with_actor("ada", Account(0)).refuse_with("wire", Declined);
            test.on_step_with("wire", move |cents: i64, _| {
                books.update(|sum| sum + cents);
                Ok(Ok::<_, Declined>(cents))
            });
            assert_eq!(test.actor::<Account>("ada").state().0, -wired.get());
        },
    )
}

#[test]
fn a_payout_passes_all_pairs_of_faults() {
    assert!(check(payout) > 15);
}

#[test]
#[should_panic = "at `step wire`"]
fn a_wire_that_is_declared_independent_is_found() {
    check(async |mut cx| {
        cx.undoable(book(-100), |_| book(100)).await?;
        cx.independent(bank("wire", 100)).await
    });
}

#[test]
#[should_panic = "with a refusal at `step wire`"]
fn a_typed_refusal_that_is_caught_and_ignored_is_found() {
    check(async |mut cx| {
        cx.undoable(book(-100), |_| book(100)).await?;
        match cx.irreversible(bank("wire", 100)).catch().await? {
            Err(error) if error.reason() != Some(Declined) => cx.abort(error),
            _ => Ok(0),
        }
    });
}

#[test]
#[should_panic = "still waits for `step mail`"]
fn a_missing_mock_is_named() {
    check(async |cx| cx.independent(bank("mail", 0)).await);
}

#[test]
fn an_action_gets_the_stated_value_and_the_key_of_its_step() {
    let mut test = TestWorkflow::start_saga("1", Job, async |_, mut cx| {
        charge(&mut cx).await?;
        cx.abort("sold out")
    });
    test.on_step::<()>("charge", |_| Err("no answer".into()));
    let question = test.question().unwrap();
    let key = question.operation.unwrap().key;
    test.on_step_with("refund", move |cents: i64, attempt| {
        assert_eq!((cents, &attempt.undoes), (99, &key));
        Ok(Ok::<_, Declined>(cents))
    });

    let done = OperatorAnswer::new(question.number, Choice::Done);
    assert!(test.answer_question(done.clone().with_value("99").unwrap()).is_err());
    test.answer_question(done.with_value(99).unwrap()).unwrap();
    assert_eq!(test.operations(), ["step charge", "question", "answer done", "undo: step refund"]);
    assert_eq!(test.status(), Failed);
}

#[test]
#[should_panic = "still waits for `undo: step refund`"]
fn a_child_can_complete_despite_a_cancellation_that_precedes_its_mock() {
    let code = async |_, mut cx: Saga<Job>| {
        cx.undoable(child("payment", Job), |cents| bank("refund", cents)).await
    };
    TestWorkflow::check_saga("1", Job, code, |test| _ = test.on_child::<Job>(|_, _| Ok(100)));
}

#[test]
fn the_refusal_of_a_mock_is_no_possible_loss() {
    let mut test = TestWorkflow::start_saga("1", Job, |_, cx| payout(cx));
    test.on_call::<Account>(|_key, _cents| None);

    let info = test.timeline().info;
    assert_eq!((info.status, info.possible_loss), (Failed, None));
}
