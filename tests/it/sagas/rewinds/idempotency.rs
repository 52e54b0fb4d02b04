//! Idempotency keys outlast a recovery, in which an operator repeats requests.

use super::{Letter, Notify, Shop, Teller};
use crate::bank::*;
use tokio::time::advance;

/// Sends the same deposit, and returns the balance.
async fn deposit(shop: &Shop) -> i64 {
    let account = shop.system.actor::<Account>("ada");
    account.with_idempotency_key("deposit").request(100).await.unwrap();
    shop.balance().await
}

/// Lets time pass, and gives the keys every chance to expire: a write, a checkpoint and a restart.
async fn wait(shop: &mut Shop, hours: u32) {
    advance(hours * HOUR).await;
    sleep(10 * SECOND).await;
    let other = shop.system.actor::<Account>("bob");
    other.with_idempotency_key(shop.time().await.to_string()).request(1).await.unwrap();

    shop.backup().await;
    shop.fail_over().await;
}

async fn restore_old_backup(shop: &mut Shop) {
    deposit(shop).await;
    let backup = shop.backup().await;
    shop.stop().await;

    advance(25 * HOUR).await;
    shop.restore_backup(backup.join("backup")).await;
    assert!(shop.system.stats().await.unwrap().is_on_disk);
    assert_eq!(deposit(shop).await, 100);
}

async fn assert_keys_stay_for_a_day(shop: &mut Shop) {
    assert_eq!(deposit(shop).await, 100);
    wait(shop, 23).await;
    assert_eq!(deposit(shop).await, 100);

    wait(shop, 2).await;
    assert_eq!(deposit(shop).await, 200);
}

async fn assert_keys_stay_until_a_day_after_the_hold(mut shop: Shop) {
    restore_old_backup(&mut shop).await;
    wait(&mut shop, 25).await;
    assert_eq!(deposit(&shop).await, 100);

    shop.end_holds().await;
    assert_keys_stay_for_a_day(&mut shop).await;
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_an_old_backup_outlast_the_hold_of_sagas() {
    let shop = Shop::open(saga(async |cx| cx.sleep(1000 * HOUR).await.and(Ok(0)))).await;
    shop.begin().await;
    assert_keys_stay_until_a_day_after_the_hold(shop).await;
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_an_old_backup_outlast_the_hold_of_effects() {
    let shop = Shop::open(Effects::new().on(async |Letter, _| Ok(()))).await;
    shop.system.hold_effects(Some(Letter::NAME)).await.unwrap();
    shop.system.actor::<Teller>("main").invoke(Notify {}).await.unwrap();
    assert_keys_stay_until_a_day_after_the_hold(shop).await;
}

/// An operator has no reason to end a hold there.
#[tokio::test(start_paused = true)]
async fn if_nothing_is_held_back_they_stay_until_a_day_after_the_restore() {
    let mut shop = Shop::open(Effects::new()).await;
    restore_old_backup(&mut shop).await;
    assert_keys_stay_for_a_day(&mut shop).await;
}
