//! Sagas that catch up call their actors in another order than in the lost group.

use super::{Collect, FORGETS_FEES, Shop, Teller, outline};
use crate::bank::*;

/// The account covers one such purchase, as if it were the last item in stock.
async fn purchase(mut cx: Saga<Job>) -> Result<i64, Aborted> {
    charge(&mut cx).await?;
    cx.undoable(book(-1000), |_| book(1000)).await?;
    if cx.signal(HOUR).await? != Some(true) {
        return cx.abort("not approved");
    }
    cx.irreversible(bank("wire", 100)).await
}

/// The item goes to `rejected`, is sold out for `late`, and then goes to `shipped`.
async fn lose_three_purchases() -> Shop {
    let mut shop = Shop::open(saga(purchase)).await;
    let cut = shop.moment().await;
    shop.job("rejected").start(Job).await.unwrap();
    sleep(5 * SECOND).await;
    shop.job("late").run(Job).await.unwrap().unwrap_err();
    shop.job("rejected").signal(false).await.unwrap();
    shop.job("rejected").result().await.unwrap().unwrap_err();
    shop.job("shipped").signal_with_start(Job, true).await.unwrap();
    shop.job("shipped").result().await.unwrap().unwrap();

    shop.rewind(cut).await;
    shop.end_holds().await;
    shop
}

async fn assert_books_are_right(shop: &Shop) {
    assert_eq!(shop.timeline("rejected").await.info.status, Failed);
    assert_eq!(shop.timeline("shipped").await.info.status, Completed);
    assert_eq!(shop.balance().await, -1000);
    assert_eq!(([sum("charge"), sum("refund"), sum("wire")], requests()), ([300, 200, 100], 6));
}

#[tokio::test(start_paused = true)]
async fn rivals_for_the_last_item_catch_up_in_their_original_order() {
    let shop = lose_three_purchases().await;
    let asking = shop.catch_up_all(&["rejected", "shipped"]).await;
    assert_eq!(shop.catch_up_all(&asking).await, [""; 0]);
    assert_books_are_right(&shop).await;
}

#[tokio::test(start_paused = true)]
async fn a_saga_whose_rival_has_taken_the_last_item_for_good_is_settled_by_its_record() {
    let shop = lose_three_purchases().await;
    assert_eq!(shop.catch_up_all(&["shipped", "rejected"]).await, ["rejected"]);
    assert_eq!(shop.catch_up_all(&["rejected"]).await, ["rejected"]);

    let question = shop.question("rejected").await;
    assert!(question.text.contains("has refused its call"), "{question:#?}");
    assert_eq!(
        outline(&question),
        [
            "step charge: done",
            "call account ada: done",
            "undo: call account ada: done",
            "undo: step refund: done",
            "end as failed: failed"
        ]
    );

    shop.answer("rejected", Choice::Failed, None).await.unwrap();
    sleep(MINUTE).await;
    assert_books_are_right(&shop).await;
}

#[tokio::test(start_paused = true)]
async fn a_purchase_that_was_sold_out_stays_so_although_the_item_is_there() {
    let shop = lose_three_purchases().await;
    let before = requests();
    assert_eq!(shop.catch_up_all(&["late"]).await, [""; 0]);

    assert_eq!(shop.timeline("late").await.info.status, Failed);
    assert_eq!((shop.balance().await, requests()), (0, before));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_now_refused_asks_although_the_code_catches_that() {
    let code = saga(async |mut cx| {
        let cents = cx.irreversible(bank("wire", 100)).await?;
        _ = cx.independent(book(-5)).catch().await?;
        Ok(cents)
    });
    let mut shop = Shop::open(code).await;
    let cut = shop.moment().await;
    shop.job("1").run(Job).await.unwrap().unwrap();
    shop.rewind(cut).await;

    shop.system.actor::<Account>("ada").request(-1000).await.unwrap();
    shop.catch_up().await;
    let question = shop.question("1").await;
    assert!(question.text.contains("has refused its call"), "{question:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_call_that_has_succeeded_without_a_change_is_sent_again() {
    let code = saga(async |mut cx| {
        cx.irreversible(invoke("main", Collect {})).await?;
        cx.irreversible(bank("wire", 100)).await
    });
    let mut shop = Shop::open(code).await;
    shop.system.actor::<Teller>("main").invoke(Collect {}).await.unwrap();
    let cut = shop.moment().await;
    FORGETS_FEES.set(true);
    shop.job("1").run(Job).await.unwrap().unwrap();
    shop.rewind(cut).await;

    FORGETS_FEES.set(false);
    shop.catch_up().await;
    let (teller, _) = shop.system.actor::<Teller>("main").state().await.unwrap();
    assert_eq!((shop.result().await, teller.fees), (Ok(100), 2));
}

/// The library cannot tell whether the amount of the charge follows from the reply of the call.
async fn book_and_charge(mut cx: Saga<Job>) -> Result<i64, Aborted> {
    cx.undoable(book(-100), |_| book(100)).await?;
    charge(&mut cx).await?;
    cx.signal(HOUR).await?;
    cx.irreversible(bank("wire", 100)).await
}

/// Rewinds to before a saga, and changes the balance with which its first call replies.
async fn catch_up_with_another_reply(has_ended: bool) -> Shop {
    let mut shop = Shop::open(saga(book_and_charge)).await;
    let cut = shop.moment().await;
    shop.begin().await;
    if has_ended {
        shop.approve().await.unwrap();
    }

    shop.rewind(cut).await;
    shop.system.actor::<Account>("ada").request(400).await.unwrap();
    shop.catch_up().await;
    shop
}

#[tokio::test(start_paused = true)]
async fn another_reply_before_a_recorded_step_takes_no_resume() {
    let shop = catch_up_with_another_reply(false).await;
    let question = shop.question("1").await;
    assert!(question.text.contains("`call account ada` has had another result"), "{question:#?}");
    assert_refused(shop.answer("1", Choice::Resume, None).await, "does not take resume");
}

#[tokio::test(start_paused = true)]
async fn a_saga_that_ends_as_recorded_after_another_reply_is_a_possible_loss() {
    let shop = catch_up_with_another_reply(true).await;
    let info = shop.timeline("1").await.info;
    assert_eq!(info.status, Completed);
    assert!(info.possible_loss.is_some_and(|reason| reason.contains("`call account ada`")));
}
