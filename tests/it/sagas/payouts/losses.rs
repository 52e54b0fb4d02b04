//! A bug under a saga marks it as a possible loss, and nothing else does.

use super::{DAY, Shop, code::*, skip};
use crate::bank::{MINUTE, sleep};
use vsr_actor::actors::workflows::{
    WorkflowStatus::*,
    saga::{Choice, OperatorAnswer},
};

async fn losses(shop: &Shop) -> u64 {
    shop.system.stats().await.unwrap().possible_losses.values().sum()
}

#[tokio::test(start_paused = true)]
async fn a_credit_that_panics_stays_marked_until_an_operator_dismisses_it() {
    let shop = Shop::open().await;
    let top_up = shop.system.workflow::<TopUp>("17");
    DEPOSIT_PANICS.set(true);
    top_up.signal_with_start(TopUp, 700).await.unwrap();
    top_up.result().await.unwrap().unwrap_err();
    DEPOSIT_PANICS.set(false);

    skip(30 * DAY).await;
    let marked = shop.system.workflows_needing_operator("top-up", None).await.unwrap().rows;
    let reason = marked[0].possible_loss.as_ref().unwrap();
    assert!(reason.contains("`call wallet ada` was not done: the actor panicked"), "{reason}");
    assert_eq!(losses(&shop).await, 1);

    // The operator needs the amount.
    let timeline = shop.system.workflow_timeline("top-up", "17").await.unwrap().unwrap();
    let signal = timeline.entries.iter().find(|entry| entry.to_string() == "signal").unwrap();
    assert_eq!(signal.value.as_ref().unwrap().decode(), Ok(700));

    assert_eq!(shop.system.resolve_workflow("top-up", "17", "credited").await, Ok(true));
    sleep(MINUTE).await;
    assert_eq!(losses(&shop).await, 0);
    assert_eq!(shop.system.workflows("top-up", None).await, Ok(Vec::new()));
    assert_eq!(top_up.status().await.unwrap().unwrap().status, Failed);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_refuses_after_its_debit_marks_the_saga() {
    let shop = Shop::open().await;
    shop.payout("17").run(of_ada(ABOVE_DAILY_LIMIT)).await.unwrap().unwrap_err();
    assert_eq!(shop.balance().await, 10_000 - ABOVE_DAILY_LIMIT);

    shop.await_expiry(&["17"]).await;
    let reason = shop.info("17").await.possible_loss.unwrap();
    assert!(reason.contains("has refused, but has changed something"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn refusals_that_change_nothing_and_bad_keys_are_no_losses() {
    let shop = Shop::open().await;
    let long_key = Payout { account: "x".repeat(5000), cents: 1 };
    let stranger = Payout { account: "eve".into(), cents: 1 };
    for (key, payout) in (0..).zip([of_ada(20_000), of_ada(DECLINED), long_key, stranger]) {
        shop.payout(&format!("{key}")).run(payout).await.unwrap().unwrap_err();
    }

    assert_eq!((losses(&shop).await, shop.balance().await), (0, 10_000));
}

#[tokio::test(start_paused = true)]
async fn a_panic_that_an_operator_was_asked_about_is_no_loss() {
    let shop = Shop::open().await;
    DEPOSIT_PANICS.set(true);
    shop.payout("17").start(of_ada(DECLINED)).await.unwrap();
    sleep(MINUTE).await;
    DEPOSIT_PANICS.set(false);

    let retry = OperatorAnswer::new(shop.info("17").await.question.unwrap(), Choice::Retry);
    shop.system.answer_saga("payout", "17", retry).await.unwrap();
    shop.payout("17").result().await.unwrap().unwrap_err();
    assert_eq!((losses(&shop).await, shop.balance().await), (0, 10_000));
}

#[tokio::test(start_paused = true)]
async fn an_unread_signal_is_a_loss_only_if_it_has_a_value() {
    let shop = Shop::open().await;
    let wire = shop.system.workflow::<Wire>("17");
    wire.signal_with_start(Wire { cents: 5 }, ()).await.unwrap();
    wire.result().await.unwrap().unwrap();
    assert_eq!(losses(&shop).await, 0);

    shop.payout("17").signal_with_start(of_ada(5), true).await.unwrap();
    shop.await_expiry(&["17"]).await;
    assert_eq!(losses(&shop).await, 1);
}
