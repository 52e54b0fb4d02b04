//! A second rewind, of a group whose sagas have caught up.

use super::{Shop, order};
use crate::bank::*;

/// Returns a moment of the restored group's own archive.
async fn new_cut(shop: &Shop) -> u64 {
    shop.system.actor::<Account>("bob").request(1).await.unwrap();
    shop.archived().await
}

#[tokio::test(start_paused = true)]
async fn a_saga_catches_up_again() {
    for is_started_at_cut in [true, false] {
        let mut shop = Shop::open(saga(order)).await;
        let before = shop.moment().await;
        let after = shop.begin().await;
        assert_eq!(shop.approve().await, Ok(100));
        shop.rewind(if is_started_at_cut { after } else { before }).await;

        let cut = new_cut(&shop).await;
        shop.catch_up().await;
        shop.rewind(cut).await;

        shop.catch_up().await;
        assert_eq!((shop.result().await, shop.balance().await), (Ok(100), -100));
    }
}

#[tokio::test(start_paused = true)]
async fn a_saga_that_stands_in_at_the_second_cut_catches_up_again() {
    let mut shop = Shop::open(saga(payout)).await;
    let cut = shop.moment().await;
    assert!(shop.try_start("1").await);
    assert_eq!(shop.result().await, Ok(100));
    shop.rewind(cut).await;

    let cut = new_cut(&shop).await;
    assert!(shop.try_start("1").await);
    shop.catch_up().await;
    shop.rewind(cut).await;

    assert!(shop.try_start("1").await);
    shop.catch_up().await;
    assert_eq!((shop.result().await, shop.balance().await, requests()), (Ok(100), -100, 1));
}
