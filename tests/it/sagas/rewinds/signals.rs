//! Each signal counts once, whether it comes from the record, from its sender, or from both.

use super::{Forward, Shop, Teller, order};
use crate::bank::*;

/// The saga `1` returns two signals as digits: 1 for `true`, and 2 for `false`. Any other lets the teller send one.
async fn code(mut cx: Saga<Job>) -> Result<i64, Aborted> {
    if cx.key() != "1" {
        charge(&mut cx).await?;
        return cx.irreversible(invoke("main", Forward {})).await.and(Ok(0));
    }

    let mut digits = 0;
    for _ in 0..2 {
        let signal = cx.signal(HOUR).await?;
        digits = 10 * digits + if cx.require(signal, "no signal")? { 1 } else { 2 };
    }
    Ok(digits)
}

async fn send(shop: &Shop, key: &str, value: bool) {
    shop.job("1").with_idempotency_key(key).signal(value).await.unwrap();
    sleep(5 * SECOND).await;
}

async fn lose_the_first_signal() -> Shop {
    let mut shop = Shop::open(saga(code)).await;
    let cut = shop.begin().await;
    send(&shop, "first", true).await;
    shop.rewind(cut).await;
    shop
}

async fn assert_has_one_signal(shop: &Shop) {
    assert_eq!(shop.later().await.status, Running);
    send(shop, "second", false).await;
    assert_eq!(shop.result().await, Ok(12));
}

#[tokio::test(start_paused = true)]
async fn a_repeat_before_the_catch_up_counts_once() {
    let shop = lose_the_first_signal().await;
    send(&shop, "first", true).await;
    shop.catch_up().await;
    assert_has_one_signal(&shop).await;
}

#[tokio::test(start_paused = true)]
async fn a_repeat_after_the_catch_up_counts_once() {
    let shop = lose_the_first_signal().await;
    shop.catch_up().await;
    send(&shop, "first", true).await;
    assert_has_one_signal(&shop).await;
}

#[tokio::test(start_paused = true)]
async fn the_signal_of_an_actor_counts_once() {
    for keys in [["1", "sender"], ["sender", "1"]] {
        let mut shop = Shop::open(saga(code)).await;
        let cut = shop.begin().await;
        shop.job("sender").run(Job).await.unwrap().unwrap();
        sleep(5 * SECOND).await;
        shop.rewind(cut).await;

        shop.end_holds().await;
        let asking = shop.catch_up_all(&keys[..1]).await;
        assert_eq!(asking.contains(&"1"), keys[0] == "1");
        assert!(shop.catch_up_all(&keys[1..]).await.is_empty());
        assert!(shop.catch_up_all(&asking).await.is_empty());
        assert_has_one_signal(&shop).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_signal_does_not_displace_a_recorded_one() {
    let shop = lose_the_first_signal().await;
    send(&shop, "second", false).await;
    shop.catch_up().await;

    let question = shop.question("1").await;
    assert!(question.text.contains("has overtaken it"), "{question:#?}");
    shop.answer("1", Choice::Resume, None).await.unwrap();
    assert_eq!(shop.result().await, Ok(21));
}

#[tokio::test(start_paused = true)]
async fn a_later_saga_that_has_only_had_signals_is_there_again() {
    let mut shop = Shop::open(saga(code)).await;
    let cut = shop.moment().await;
    shop.job("1").signal_with_start(Job, true).await.unwrap();
    send(&shop, "second", false).await;
    shop.rewind(cut).await;

    assert_eq!(shop.lost_sagas().await, [0, 1, 0]);
    shop.catch_up().await;
    assert_eq!(shop.result().await, Ok(12));
}

#[tokio::test(start_paused = true)]
async fn an_ended_record_also_waits_until_an_actor_repeats_its_signal() {
    let mut shop = Shop::open(saga(order)).await;
    let forward = async |shop: &Shop| {
        shop.system.actor::<Teller>("main").invoke(Forward {}).await.unwrap();
    };
    let cut = shop.begin().await;
    forward(&shop).await;
    assert_eq!(shop.result().await, Ok(100));
    shop.rewind(cut).await;

    shop.catch_up().await;
    let question = shop.question("1").await;
    assert!(question.text.contains("an actor has sent it a signal"), "{question:#?}");

    forward(&shop).await;
    shop.catch_up().await;
    assert_eq!(shop.result().await, Ok(100));
}

#[tokio::test(start_paused = true)]
async fn a_repeat_is_accepted_after_the_saga_has_caught_up_to_its_end() {
    let mut shop = Shop::open(saga(order)).await;
    let webhook = async |shop: &Shop, key: &str| {
        shop.job("1").with_idempotency_key(key).signal_with_start(Job, true).await
    };
    let cut = shop.moment().await;
    webhook(&shop, "first").await.unwrap();
    assert_eq!(shop.result().await, Ok(100));
    shop.rewind(cut).await;

    shop.catch_up().await;
    assert_eq!(shop.result().await, Ok(100));
    webhook(&shop, "first").await.unwrap();
    assert_eq!(webhook(&shop, "second").await, Err(Failure::WorkflowEnded.into()));
    assert_eq!((shop.later().await.possible_loss, shop.balance().await), (None, -100));
}

#[tokio::test(start_paused = true)]
async fn a_saga_that_has_had_a_signal_but_no_turn_is_there_again() {
    for is_held in [true, false] {
        let mut shop = Shop::open(saga(order)).await;
        shop.job("earlier").signal_with_start(Job, false).await.unwrap();
        sleep(MINUTE).await;
        let cut = shop.moment().await;

        if is_held {
            shop.system.hold_effects(None).await.unwrap();
        } else {
            shop.deploy(saga(async |_| panic!("a bad deploy")));
        }
        shop.job("1").signal_with_start(Job, true).await.unwrap();
        sleep(MINUTE).await;
        shop.stop().await;
        shop.deploy(saga(order));
        shop.restore(Some(cut)).await;

        assert_eq!(shop.lost_sagas().await, [0, 1, 0]);
        shop.end_holds().await;
        shop.answer("1", Choice::CatchUp, None).await.unwrap();
        assert_eq!((shop.result().await, shop.balance().await), (Ok(100), -100));
    }
}
