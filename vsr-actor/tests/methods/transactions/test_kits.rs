//! Transactions in `TestActor` and `TestWorkflow`.

use super::wallet::{Act::*, *};
use crate::MINUTE;
use vsr_actor::actors::{
    Failure, MethodReply, TestActor,
    workflows::{TestWorkflow, WorkflowContext, WorkflowError},
};

#[test]
fn the_actors_of_a_test_pay_each_other() {
    let mut ada = TestActor::<Wallet>::new("ada");
    let mut bob = ada.with_actor("bob", holding(10)).actor::<Wallet>("bob");

    assert_eq!(ada.invoke(script([Add(20), at("bob", [Add(-20)])])), Ok(Err("overdrawn".into())));
    assert_eq!(
        ada.invoke(script([at("bob", [Add(1)]), at("cy", [Panic])])),
        Err(Failure::Panicked)
    );
    assert!(!ada.exists() && !ada.actor::<Wallet>("cy").exists());

    assert_eq!(bob.invoke(script([Add(-3), at("ada", [Add(1), at("cy", [Add(2)])])])), Ok(Ok(())));
    assert_eq!([ada.state(), bob.state(), ada.actor("cy").state()], [1, 7, 2].map(holding));
}

#[test]
fn a_callee_has_its_own_effects_events_and_timers() {
    let mut ada = TestActor::<Wallet>::new("ada");
    let mut bob = ada.actor::<Wallet>("bob");
    let callee = at("bob", [Announce(7, 0), Mail, Later(vec![at("ada", [Add(1), Mail])])]);
    let refused = Try("bob".into(), vec![Mail, Add(-1)]);
    assert_eq!(ada.invoke(script([Mail, refused, callee, Mail])), Ok(Ok(())));
    assert!(ada.take_events().is_empty());
    assert_eq!(bob.take_events()[0].0, 7);

    ada.advance(MINUTE).unwrap();
    assert_eq!(ada.now(), bob.now());
    assert_eq!(ada.state().cents, 1);
    for wallet in [ada, bob] {
        let ids = wallet.effects::<Receipt>().into_iter().map(|(id, _)| id.to_string());
        assert_eq!(Vec::from_iter(ids), wallet.state().notes);
    }
}

#[test]
fn a_transaction_rolls_back_with_the_context_of_a_message() {
    let mut ada = TestActor::<Wallet>::new("ada");
    assert_eq!(ada.invoke(Spend { cents: 1 }), Ok(Err("overdrawn".into())));
    assert!(!ada.exists() && ada.take_events().is_empty());
}

#[test]
fn a_message_keeps_only_the_direct_calls_that_succeed() {
    let mut ada = TestActor::<Wallet>::new("ada");
    ada.set_state(&holding(10));
    assert_eq!(ada.invoke(SpendEach { amounts: vec![6, 5, 4] }), Ok(vec![true, false, true]));

    assert_eq!(ada.state().cents, 0);
    assert_eq!(Vec::from_iter(ada.take_events().iter().map(|event| event.0)), [-6, -4]);
}

#[test]
fn a_method_cannot_pass_a_transaction_to_its_own_handler() {
    let failure = TestActor::<Wallet>::new("ada").invoke(Dispatch { cents: 1 }).unwrap_err();
    assert!(failure.to_string().ends_with("call that method directly"), "{failure}");
}

#[test]
fn a_saga_keeps_the_books_in_whichever_order_its_actors_are_added() {
    for keys in [["ada", "shop"], ["shop", "ada"]] {
        let mut completed = 0;
        let runs = TestWorkflow::check_saga("17", Purchase(20), Purchase::run, |test| {
            test.with_actor(keys[0], holding(50)).with_actor(keys[1], holding(50));
            test.on_step("ship", |_| Ok(()));

            let is_shipped = test.result().unwrap().is_ok();
            completed += usize::from(is_shipped);
            let cents = ["ada", "shop"].map(|key| test.actor::<Wallet>(key).state().cents);
            assert_eq!(cents, if is_shipped { [30, 70] } else { [50, 50] });
        });
        assert!((1..runs).contains(&completed));
    }
}

#[test]
fn a_transaction_of_a_saga_creates_a_missing_actor() {
    let mut test = TestWorkflow::start_saga("17", Purchase(20), Purchase::run);
    test.on_step("ship", |_| Ok(())).with_actor("ada", holding(50));

    assert_eq!(test.result(), Some(Ok(())));
    assert_eq!(test.actor::<Wallet>("shop").state().cents, 20);
}

#[test]
#[should_panic = r#"a transaction has already used the default state of wallet "shop""#]
fn an_actor_that_is_added_too_late_does_not_overwrite_a_payment() {
    let mut test = TestWorkflow::start_saga("17", Purchase(20), Purchase::run);
    test.with_actor("ada", holding(50)).on_step("ship", |_| Ok(())).with_actor("shop", holding(50));
}

#[test]
fn a_callee_that_was_rolled_back_keeps_its_mock() {
    let code = async |_: Purchase, cx: WorkflowContext<Purchase>| {
        _ = cx.invoke("ada", script([at("bob", []), Add(-1)])).await?;
        Ok(cx.invoke("bob", script([])).await??)
    };
    let mut test = TestWorkflow::start("17", Purchase(0), code);
    test.with_actor("ada", holding(0));
    test.on_call::<Wallet>(|_, _| MethodReply::of::<Follow>(Err("mocked".into())));

    assert_eq!(test.result(), Some(Err("mocked".into())));
    assert!(!test.actor::<Wallet>("bob").exists());
}

#[test]
#[should_panic = r#"wallet "ada" runs at version 1, but its transaction uses wallet "shop" at version 0"#]
fn a_transaction_does_not_upgrade_an_actor_that_has_another_version() {
    let mut test = TestWorkflow::start("17", Purchase(0), async |_, _| Ok(()));
    test.with_actor("ada", holding(50)).with_actor("shop", holding(1));

    let ada = test.actor::<Wallet>("ada");
    ada.set_version(1);
    _ = ada.invoke(script([NoteCentsOf("shop".into())]));
}

#[test]
#[should_panic = r#"wallet "ada" runs at version 0, but its transaction uses wallet "shop" at version 1"#]
fn a_saga_does_not_take_different_versions_for_a_refusal() {
    let mut test = TestWorkflow::start_saga("17", Purchase(20), Purchase::run);
    test.with_actor("shop", holding(1)).actor::<Wallet>("shop").set_version(1);
    test.with_actor("ada", holding(50));
}

#[test]
fn the_version_at_which_a_workflow_starts_holds_for_all_callees() {
    let mut run = TestActor::new("17");
    run.set_version(2);
    let code = async |_: Purchase, cx: WorkflowContext<Purchase>| {
        Ok(cx.invoke("ada", script([InvokeNextVersion, at("shop", [Add(20)])])).await??)
    };
    let mut test = TestWorkflow::start_in(run, Purchase(0), code);
    test.with_actor("ada", holding(0)).with_actor("shop", holding(1));

    assert_eq!(test.result(), Some(Ok(())));
    assert_eq!(test.actor::<Wallet>("shop").state().cents, 21);
}

#[test]
#[expect(deprecated, reason = "released workflows have undo actions")]
fn an_undo_action_runs_only_if_a_callee_has_changed() {
    for debit in [-5, 0] {
        let code = move |_: Purchase, cx: WorkflowContext<Purchase>| async move {
            cx.invoke("ada", script([at("new", []), at("bob", [Add(debit)])]))
                .undo(&cx, |cx, _| cx.invoke("bob", script([Add(5)])))
                .await??;
            Err(WorkflowError::from("declined"))
        };
        let mut test = TestWorkflow::start("17", Purchase(0), code);
        test.with_actor("ada", holding(0)).with_actor("bob", holding(50));

        assert_eq!(test.result(), Some(Err("declined".into())));
        assert_eq!(test.actor::<Wallet>("bob").state().cents, 50);
    }
}
