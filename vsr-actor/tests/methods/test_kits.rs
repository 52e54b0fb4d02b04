//! Methods in `TestActor` and `TestWorkflow`.

use crate::bank::*;
use vsr_actor::actors::{Failure, MethodReply, TestActor, workflows::*};

async fn payout(input: Payout, cx: WorkflowContext<Payout>) -> Result<String, WorkflowError> {
    input.run(cx, "bank").await
}

#[test]
fn a_real_account_is_debited_only_if_the_payout_completes() {
    let mut completed = 0;
    let runs = TestWorkflow::interrupt_each("17", Payout(20), payout, |test| {
        test.with_actor("ada", Account { cents: 50 }).on_step("wire", |_| Ok(String::new()));
        _ = test.signal(true);

        let is_paid = test.result().unwrap().is_ok();
        completed += usize::from(is_paid);
        assert_eq!(test.actor::<Account>("ada").state().cents, if is_paid { 30 } else { 50 });
    });
    assert!((1..runs).contains(&completed));
}

#[test]
fn a_real_actor_refuses_or_fails_a_call_and_gets_only_those_for_its_key() {
    for (cents, error) in [(900, "not enough money".into()), (13, Failure::Panicked.into())] {
        let mut test = TestWorkflow::start("17", Payout(cents), payout);
        assert_eq!(test.with_actor("bob", Account { cents: 1000 }).result(), None);
        assert_eq!(test.with_actor("ada", Account { cents: 50 }).result(), Some(Err(error)));
        assert_eq!(test.actor::<Account>("ada").state().cents, 50);
    }
}

#[test]
fn mocks_answer_with_the_reply_of_a_method() {
    let mut test = TestWorkflow::start("17", Payout(20), payout);
    test.on_call::<Account>(|_, _| MethodReply::of::<Debit>(Err("frozen".into())));
    assert_eq!(test.result(), Some(Err("frozen".into())));

    let mut bob = TestActor::<Account>::new("bob");
    bob.set_version(1);
    bob.invoke(Pull { from: "ada".into(), cents: 20 }).unwrap();
    bob.answer::<Account>("ada", Ok(MethodReply::of::<Debit>(Ok(0)))).unwrap();
    assert_eq!(bob.state().cents, 20);
}

#[test]
fn a_prepared_actor_can_take_the_place_of_a_real_one() {
    let mut prepared = TestActor::<Account>::new("ada");
    prepared.set_state(&Account { cents: 100 });

    let mut test = TestWorkflow::start("17", Payout(20), payout);
    *test.with_actor("ada", Account { cents: 50 }).actor("ada") = prepared;
    test.cancel();
    assert_eq!(test.actor::<Account>("ada").state().cents, 120);
}
