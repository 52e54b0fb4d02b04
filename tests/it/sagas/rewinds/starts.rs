//! Sagas that have begun after the cut.

use super::{Gift, Sell, Shop, Teller, order, outline};
use crate::bank::*;
use tokio::time::advance;

const BY_HAND: [Choice; 2] = [Choice::Completed, Choice::Failed];

#[tokio::test(start_paused = true)]
async fn a_saga_that_a_caller_has_started_is_there_again_and_catches_up() {
    let mut shop = Shop::open(saga(payout)).await;
    let cut = shop.moment().await;
    shop.job("1").run(Job).await.unwrap().unwrap();
    shop.rewind_after(30, cut).await;

    assert_eq!(shop.lost_sagas().await, [0, 1, 0]);
    assert_eq!(shop.job("1").start(Job).await, Ok(false));
    shop.catch_up().await;
    assert_eq!((shop.result().await, shop.balance().await), (Ok(100), -100));
}

#[tokio::test(start_paused = true)]
async fn a_saga_that_is_there_again_has_its_original_start_time() {
    let code = saga(async |cx| {
        let start = cx.now();
        for hours in [0, 10, 20] {
            cx.sleep_until(start + hours * HOUR).await?;
            cx.independent(bank("charge", 100)).await?;
        }
        Ok(0)
    });
    let mut shop = Shop::open(code).await;
    let cut = shop.moment().await;
    advance(5 * HOUR).await;
    shop.begin().await;
    let started_at = shop.later().await.started_at;
    shop.rewind(cut).await;

    shop.catch_up().await;
    assert_eq!(shop.later().await.started_at, started_at);
    for (hours, charged) in [(10, 200), (9, 200), (1, 300)] {
        advance(hours * HOUR).await;
        sleep(MINUTE).await;
        assert_eq!(sum("charge"), charged);
    }
}

#[tokio::test(start_paused = true)]
async fn a_saga_that_a_transaction_has_started_waits_for_its_repeat_and_then_asks() {
    for is_during_hold in [true, false] {
        let mut shop = Shop::open(saga(payout)).await;
        let cut = shop.moment().await;
        assert!(shop.try_start("1").await);
        assert_eq!(shop.result().await, Ok(100));
        shop.rewind(cut).await;

        if !is_during_hold {
            shop.end_holds().await;
            assert_refused(shop.answer("1", Choice::Resume, None).await, "does not take");
        }
        let stand_in = shop.question("1").await;
        assert_eq!(stand_in.choices, BY_HAND);
        assert!(outline(&stand_in).contains(&"step wire: done".into()));

        assert_eq!([shop.try_start("1").await, shop.try_start("1").await], [true, false]);
        assert_eq!(shop.question("1").await.recorded, stand_in.recorded);
        shop.catch_up().await;
        assert_eq!((shop.result().await, shop.balance().await), (Ok(100), -100));
    }
}

#[tokio::test(start_paused = true)]
async fn a_stand_in_that_is_settled_keeps_its_key() {
    let mut shop = Shop::open(saga(payout)).await;
    let cut = shop.moment().await;
    shop.try_start("1").await;
    shop.result().await.unwrap();
    shop.rewind(cut).await;

    shop.end_holds().await;
    shop.answer("1", Choice::Completed, Some(100)).await.unwrap();
    assert!(!shop.try_start("1").await);
    assert_eq!((shop.result().await, requests()), (Ok(100), 1));
}

#[tokio::test(start_paused = true)]
async fn a_start_under_the_key_of_a_harmless_saga_asks_also_after_the_hold() {
    let mut shop = Shop::open(saga(order)).await;
    let cut = shop.moment().await;
    shop.begin().await;
    shop.rewind(cut).await;

    assert_eq!(shop.lost_sagas().await, [0, 0, 1]);
    assert_eq!(shop.job("1").status().await, Ok(None));
    assert_eq!(shop.system.workflows("job", None).await, Ok(Vec::new()));
    shop.end_holds().await;

    assert_eq!(shop.job("1").start(Job).await, Ok(true));
    assert_eq!(outline(&shop.question("1").await), ["call account ada: done"]);
    assert_eq!(shop.balance().await, 0);
    shop.catch_up().await;
    assert_eq!((shop.approve().await, shop.balance().await), (Ok(100), -100));
}

#[tokio::test(start_paused = true)]
async fn another_input_under_a_lost_key_has_its_own_steps_and_ends_as_a_possible_loss() {
    let mut shop = Shop::open(Effects::new().saga(Gift::run)).await;
    let sell = async |shop: &Shop, cents| {
        shop.system.actor::<Teller>("main").invoke(Sell { cents }).await.unwrap().unwrap();
        sleep(MINUTE).await;
    };
    let cut = shop.moment().await;
    sell(&shop, 30).await;
    let lost_key = keys()[0].replace("wire ", "");
    shop.rewind(cut).await;

    shop.end_holds().await;
    sell(&shop, 70).await;
    let timeline = shop.system.workflow_timeline("gift", "1").await.unwrap().unwrap();
    let question = timeline.question.unwrap();
    let answer = async |choice| {
        shop.system.answer_saga("gift", "1", OperatorAnswer::new(question.number, choice)).await
    };
    assert_refused(answer(Choice::CatchUp).await, "does not take catch-up");
    assert_eq!(requests(), 1);

    answer(Choice::Resume).await.unwrap();
    sleep(MINUTE).await;
    let gift = shop.system.workflow::<Gift>("1");
    let loss = gift.status().await.unwrap().unwrap().possible_loss.unwrap();
    assert!(loss.contains(&lost_key), "{loss}");
    assert_eq!((gift.result().await.unwrap(), keys().len(), sum("wire")), (Ok(70), 2, 100));
}

#[tokio::test(start_paused = true)]
async fn children_catch_up_with_their_parent() {
    let code = saga(async |mut cx| {
        if cx.key() != "1" {
            return payout(cx).await;
        }
        cx.signal(HOUR).await?;
        let first = cx.independent(child("first", Job)).await?;
        Ok(first + cx.irreversible(child("second", Job)).await?)
    });
    let mut shop = Shop::open(code).await;
    let cut = shop.begin().await;
    assert_eq!(shop.approve().await, Ok(200));
    shop.rewind_after(30, cut).await;

    assert_eq!(shop.lost_sagas().await, [1, 2, 0]);
    for key in ["first", "second"] {
        let question = shop.question(key).await;
        assert_eq!(question.choices, BY_HAND);
        assert!(outline(&question).contains(&"step wire: done".into()));
    }

    shop.catch_up().await;
    assert_eq!((shop.result().await, shop.balance().await), (Ok(200), -200));
}

#[tokio::test(start_paused = true)]
async fn several_runs_under_one_key_are_all_shown_and_cannot_catch_up() {
    let mut shop = Shop::open(saga(payout)).await;
    let cut = shop.moment().await;
    shop.job("1").run(Job).await.unwrap().unwrap();
    shop.system.delete_workflow("job", "1").await.unwrap();
    shop.job("1").run(Job).await.unwrap().unwrap();
    shop.rewind(cut).await;

    let question = shop.question("1").await;
    let shown = question.recorded.iter().filter_map(|entry| entry.key.as_ref());
    let mut shown: Vec<_> = shown.map(|key| format!("wire {key}")).collect();
    shown.sort();
    assert_eq!((shown.len(), shown), (2, keys()));

    shop.end_holds().await;
    assert_refused(shop.answer("1", Choice::CatchUp, None).await, "does not take catch-up");
}

#[tokio::test(start_paused = true)]
async fn the_key_of_a_saga_that_is_deleted_while_it_asks_keeps_its_record() {
    let mut shop = Shop::open(saga(payout)).await;
    let cut = shop.moment().await;
    shop.job("1").run(Job).await.unwrap().unwrap();
    shop.rewind(cut).await;

    shop.system.delete_workflow("job", "1").await.unwrap();
    assert_eq!(shop.job("1").start(Job).await, Ok(true));
    shop.catch_up().await;
    assert_eq!((shop.result().await, sum("wire")), (Ok(100), 100));
}
