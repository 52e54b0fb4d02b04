//! A rewind to before a deploy that has added an independent step.

use super::Shop;
use crate::bank::*;

/// Returns the code of the binary with this version.
fn code(binary: u32) -> Effects {
    saga(move |mut cx| async move {
        cx.undoable(book(-100), |_| book(100)).await?;
        charge(&mut cx).await?;
        if binary >= 1 && cx.version() >= 1 {
            cx.independent(bank("mail", 1)).await?;
        }

        cx.signal(HOUR).await?;
        cx.irreversible(bank("wire", 100)).await
    })
}

/// The saga `1` begins before the deploy, and `waits` and `ended` after it.
async fn assert_all_catch_up<const VERSION: u32>() {
    let mut shop = Shop::open(code(0)).await;
    let cut = shop.begin().await;
    shop.stop().await;

    let mut shop = shop.install::<1>(code(1));
    shop.start().await;
    assert_eq!(shop.approve().await, Ok(100));
    shop.job("waits").start(Job).await.unwrap();
    shop.job("ended").signal_with_start(Job, true).await.unwrap();
    sleep(MINUTE).await;
    assert_eq!([sum("mail"), sum("wire")], [2, 200]);
    shop.stop().await;

    let before = requests();
    let mut shop = shop.install::<VERSION>(code(VERSION));
    shop.restore(Some(cut)).await;
    shop.end_holds().await;
    assert_eq!(shop.catch_up_all(&["1", "waits", "ended"]).await, [""; 0]);
    assert_eq!((shop.balance().await, requests()), (-300, before));

    shop.job("waits").signal(true).await.unwrap();
    sleep(MINUTE).await;
    for key in ["1", "waits", "ended"] {
        let info = shop.timeline(key).await.info;
        assert_eq!((info.status, info.possible_loss), (Completed, None), "{key}");
    }
    assert_eq!([sum("charge"), sum("mail"), sum("wire")], [300, 2, 300]);
}

#[tokio::test(start_paused = true)]
async fn the_old_code_catches_up_without_the_added_step() {
    assert_all_catch_up::<0>().await;
}

#[tokio::test(start_paused = true)]
async fn the_new_code_catches_up_with_it() {
    assert_all_catch_up::<1>().await;
}
