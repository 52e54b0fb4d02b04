//! A restore of one group unbalances the books, and `reconcile` balances them again.

use crate::{
    link::State,
    world::{ADA, BOB, Site, WAIT, balances, lose_the_answer, start, transfer},
};
use tenants::{
    debit::{GiveBack, Outgoing, Take},
    reconcile::Repeat::{Credits, CreditsAndDebits},
    refusal::Refusal,
};
use vsr_actor::actors::workflows::saga::{Choice, OperatorAnswer};

const EVE: &str = "acme/eve";
const NEW: &str = "globex/new";

#[tokio::test(start_paused = true)]
async fn a_restored_payee_gets_its_lost_credits_once() {
    let (east, mut west) = start().await;
    east.run("acme/ada/kept", transfer(BOB, 100)).await.unwrap();
    let backup = west.group.backup().await;
    east.run("acme/ada/lost", transfer(BOB, 300)).await.unwrap();
    west.open(NEW).await.unwrap();
    east.run("acme/ada/gift", transfer(NEW, 10)).await.unwrap();

    west.restore(backup).await;
    assert_eq!(balances(&east, &west).await, [590, 1100]);
    assert!(west.reconcile("west", Credits).await.contains("release them"));

    west.release().await;
    let left = west.reconcile("west", Credits).await;
    assert!(left.starts_with("acme/ada/gift was paid, but cannot be credited"), "{left}");

    west.open(NEW).await.unwrap();
    for repeat in [Credits, CreditsAndDebits] {
        assert_eq!(west.reconcile("west", repeat).await, "");
        assert_eq!(balances(&east, &west).await, [590, 1400]);
        assert_eq!(west.balance(NEW).await, Some(10));
    }

    // East still has its client of the old group.
    assert_eq!(east.run("acme/ada/new", transfer(BOB, 50)).await, Ok(()));
    assert_eq!(balances(&east, &west).await, [540, 1450]);
}

#[tokio::test(start_paused = true)]
async fn lost_requests_succeed_again_between_the_credits_and_the_debits() {
    // Each needs the money that the one before it has moved, or that a later debit takes.
    async fn requests(east: &Site) {
        east.pay(ADA, EVE, 1400).await;
        east.run("acme/eve/back", transfer(ADA, 300)).await.unwrap();
        east.pay(ADA, EVE, 400).await;
        east.deposit(ADA, 700).await;
        east.run("acme/ada/known", transfer(BOB, 200)).await.unwrap();
    }

    let (mut east, west) = start().await;
    east.open(EVE).await.unwrap();
    let backup = east.group.backup().await;
    west.run("globex/bob/1", transfer(ADA, 500)).await.unwrap();
    requests(&east).await;
    east.run("acme/ada/unrecorded", transfer(BOB, 500)).await.unwrap();

    east.restore(backup).await;
    east.bring_money_back("east").await;
    requests(&east).await;

    assert_eq!(east.reconcile("east", CreditsAndDebits).await, "");
    assert_eq!(balances(&east, &west).await, [0, 1200]);
    assert_eq!(east.balance(EVE).await, Some(1500));
}

#[tokio::test(start_paused = true)]
async fn two_restored_groups_get_a_repeated_transfer_once() {
    let (mut east, mut west) = start().await;
    let early = west.group.backup().await;
    east.run("acme/ada/1", transfer(BOB, 300)).await.unwrap();
    let late = east.group.backup().await;
    east.run("acme/ada/2", transfer(BOB, 50)).await.unwrap();

    east.restore(late).await;
    west.restore(early).await;
    east.bring_money_back("east").await;
    west.bring_money_back("west").await;
    east.run("acme/ada/2", transfer(BOB, 50)).await.unwrap();

    assert_eq!(east.reconcile("east", CreditsAndDebits).await, "");
    assert_eq!(west.reconcile("west", CreditsAndDebits).await, "");
    assert_eq!(balances(&east, &west).await, [650, 1350]);
}

#[tokio::test(start_paused = true)]
async fn a_credit_that_was_spent_is_not_refunded_when_its_account_is_lost() {
    let (east, mut west) = start().await;
    let backup = west.group.backup().await;
    west.open(NEW).await.unwrap();
    lose_the_answer(&east, &west, "acme/ada/1", transfer(NEW, 300)).await;
    west.run("globex/new/1", transfer(ADA, 300)).await.unwrap();

    west.restore(backup).await;
    west.link.set(State::Up);
    east.assert_waits("acme/ada/1").await;

    west.open(NEW).await.unwrap();
    west.bring_money_back("west").await;
    assert_eq!(west.reconcile("west", CreditsAndDebits).await, "");
    assert_eq!(balances(&east, &west).await, [1000, 1000]);
    assert_eq!(west.balance(NEW).await, Some(0));
}

#[tokio::test(start_paused = true)]
async fn a_restored_payer_is_debited_only_once_it_has_its_lost_deposit() {
    // A tool that reads JSON numbers as floats would round this.
    let amount = (1 << 53) + 1;
    let (mut east, west) = start().await;
    east.run("acme/ada/kept", transfer(BOB, 100)).await.unwrap();
    let backup = east.group.backup().await;
    east.deposit(ADA, amount).await;
    east.run("acme/ada/lost", transfer(BOB, amount)).await.unwrap();

    east.restore(backup).await;
    east.release().await;
    let left = east.reconcile("east", CreditsAndDebits).await;
    assert!(left.starts_with("acme/ada/lost was credited, but cannot be debited"), "{left}");

    east.deposit(ADA, amount).await;
    for _repeat in 0..2 {
        assert_eq!(east.reconcile("east", CreditsAndDebits).await, "");
        assert_eq!(balances(&east, &west).await, [900, 1100 + amount]);
    }
    assert_eq!(east.result("acme/ada/lost").await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_lost_transfer_that_spent_a_refund_waits_for_that_refund() {
    let (mut east, west) = start().await;
    west.link.set(State::Down);
    east.begin("acme/ada/typo", transfer("globex/bobb", 1000)).await;
    east.assert_waits("acme/ada/typo").await;
    let backup = east.group.backup().await;

    west.link.set(State::Up);
    assert_eq!(east.result("acme/ada/typo").await, Err(Refusal::NoSuchAccount));
    east.run("acme/ada/right", transfer(BOB, 1000)).await.unwrap();

    east.restore(backup).await;
    assert!(east.reconcile("east", CreditsAndDebits).await.ends_with("let them end"));
    east.bring_money_back("east").await;

    assert_eq!(east.reconcile("east", CreditsAndDebits).await, "");
    assert_eq!(east.result("acme/ada/right").await, Ok(()));
    assert_eq!(balances(&east, &west).await, [0, 2000]);
}

#[tokio::test(start_paused = true)]
async fn a_transfer_that_was_refused_after_the_backup_asks_and_is_not_paid() {
    const REFUSED: &str = "acme/ada/17";

    let (mut east, west) = start().await;
    west.link.set(State::Down);
    east.begin(REFUSED, transfer(NEW, 300)).await;
    east.assert_waits(REFUSED).await;
    let backup = east.group.backup().await;

    west.link.set(State::Up);
    assert_eq!(east.result(REFUSED).await, Err(Refusal::NoSuchAccount));
    west.open(NEW).await.unwrap();
    east.run("acme/ada/18", transfer(NEW, 300)).await.unwrap();

    east.restore(backup).await;
    east.system().question_saga("transfer", REFUSED).await.unwrap();
    east.release().await;
    assert!(east.reconcile("east", Credits).await.contains("answer any that ask"));

    east.system().cancel_workflow("transfer", REFUSED).await.unwrap();
    let timeline = east.system().workflow_timeline("transfer", REFUSED).await.unwrap().unwrap();
    let resume = OperatorAnswer::new(timeline.question.unwrap().number, Choice::Resume);
    east.system().answer_saga("transfer", REFUSED, resume).await.unwrap();
    east.bring_money_back("east").await;

    assert_eq!(east.reconcile("east", CreditsAndDebits).await, "");
    assert_eq!([east.balance(ADA).await, west.balance(NEW).await], [Some(700), Some(300)]);
}

#[tokio::test(start_paused = true)]
async fn a_paid_transfer_that_has_failed_or_was_cancelled_since_is_debited_once() {
    for is_cancelled in [false, true] {
        let (mut east, west) = start().await;
        let backup = east.group.backup().await;
        east.deposit(ADA, 500).await;
        east.run("acme/ada/17", transfer(BOB, 1500)).await.unwrap();

        // A caller was let in too early, and has repeated its request.
        east.restore(backup).await;
        east.begin("acme/ada/17", transfer(BOB, 1500)).await;
        if is_cancelled {
            east.system().cancel_workflow("transfer", "acme/ada/17").await.unwrap();
        }
        east.bring_money_back("east").await;

        east.deposit(ADA, 5000).await;
        for _repeat in 0..2 {
            let left = east.reconcile("east", CreditsAndDebits).await;
            assert!(left.contains("`workflows delete transfer acme/ada/17`"), "{left}");
        }

        east.system().delete_workflow("transfer", "acme/ada/17").await.unwrap();
        assert_eq!(east.reconcile("east", CreditsAndDebits).await, "");
        assert_eq!(east.result("acme/ada/17").await, Ok(()));
        assert_eq!(balances(&east, &west).await, [4500, 2500]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_transfer_is_neither_debited_again_nor_forgotten() {
    let (east, mut west) = start().await;
    let backup = west.group.backup().await;
    east.run("acme/ada/17", transfer(BOB, 300)).await.unwrap();
    east.system().delete_workflow("transfer", "acme/ada/17").await.unwrap();

    west.restore(backup).await;
    west.bring_money_back("west").await;
    assert_eq!(east.reconcile("east", CreditsAndDebits).await, "");
    assert_eq!(east.result("acme/ada/17").await, Ok(()));
    assert_eq!(balances(&east, &west).await, [700, 1300]);
}

#[tokio::test(start_paused = true)]
async fn a_debit_without_a_saga_opens_no_misspelt_account() {
    let (east, west) = start().await;
    let outgoing = east.system().actor::<Outgoing>("acme/ada/17");
    outgoing.invoke(Take { transfer: transfer("globex/bobb", 300) }).await.unwrap().unwrap();

    assert!(west.reconcile("west", Credits).await.contains("cannot be credited"));
    assert_eq!(west.balance("globex/bobb").await, None);

    outgoing.invoke(GiveBack).await.unwrap().unwrap();
    assert_eq!(west.reconcile("west", Credits).await, "");
    assert_eq!(balances(&east, &west).await, [1000, 1000]);
}

#[tokio::test(start_paused = true)]
async fn a_transfer_that_is_unfinished_in_the_other_group_is_reported() {
    let (east, west) = start().await;
    east.system().hold_effects(None).await.unwrap();
    let take = Take { transfer: transfer(BOB, 300) };
    east.system().actor::<Outgoing>("acme/ada/17").invoke(take).await.unwrap().unwrap();
    east.begin("acme/ada/17", transfer(BOB, 300)).await;

    assert!(west.reconcile("west", Credits).await.starts_with("acme/ada/17 is unfinished"));
    assert_eq!(balances(&east, &west).await, [700, 1000]);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_cannot_be_reached_is_named() {
    let (east, west) = start().await;
    east.link.set(State::Down);

    let left = west.reconcile("west", Credits).await;
    assert!(left.starts_with("cannot check the transfers of the group east"), "{left}");
}

#[tokio::test(start_paused = true)]
async fn a_lost_key_that_is_used_for_another_transfer_asks_an_operator() {
    let (mut east, west) = start().await;
    let backup = east.group.backup().await;
    east.run("acme/ada/17", transfer(BOB, 300)).await.unwrap();

    east.restore(backup).await;
    east.release().await;
    east.begin("acme/ada/17", transfer(BOB, 5)).await;

    let timeline = async || east.system().workflow_timeline("transfer", "acme/ada/17").await;
    let question = WAIT.until_some("it asks", async || timeline().await.unwrap()?.question).await;
    assert!(question.text.contains("used for another transfer"), "{}", question.text);
    assert_eq!(east.balance(ADA).await, Some(995));
    assert_eq!(west.balance(BOB).await, Some(1300));
}
