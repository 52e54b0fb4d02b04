//! Stored data: a backup of format 8 with lost runs, and an archive of format 7.

use super::{Shop, outline};
use crate::{bank::*, released};
use std::{fs, time::Duration};

const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/lost_runs_v8.bin");

/// Its operations must not change, because the fixture has them.
async fn code(mut cx: Saga<Job>) -> Result<i64, Aborted> {
    if cx.key() == "child" {
        return cx.irreversible(bank("wire", 100)).await;
    }

    cx.undoable(book(-100), |_| book(100)).await?;
    cx.signal(Duration::MAX).await?;
    charge(&mut cx).await?;
    cx.irreversible(child("child", Job)).await
}

#[ignore = "only for a new format"]
#[tokio::test(start_paused = true)]
async fn write_the_fixture() {
    let mut shop = Shop::open(saga(code)).await;
    let cut = shop.begin().await;
    shop.job("dormant").start(Job).await.unwrap();
    shop.approve().await.unwrap();

    shop.rewind(cut).await;
    fs::copy(shop.backup().await.join("backup"), BACKUP).unwrap();
}

#[tokio::test(start_paused = true)]
async fn stored_lost_runs_are_shown_and_catch_up() {
    let mut shop = Shop::open(saga(code)).await;
    shop.stop().await;
    // The backup is from the first restored group, whose cluster id is taken.
    shop.site.config.cluster.0 += 1;
    shop.restore_backup(BACKUP).await;

    let child = shop.question("child").await;
    assert_eq!(outline(&child), ["step wire: done", "end as completed: done"]);
    shop.catch_up().await;
    assert_eq!((shop.result().await, shop.balance().await), (Ok(100), -100));

    shop.job("dormant").start(Job).await.unwrap();
    assert_eq!(outline(&shop.question("dormant").await), ["call account ada: done"]);
}

#[tokio::test(start_paused = true)]
async fn a_restore_raises_format_7_to_record_a_lost_run() {
    let mut shop = Shop::open(released::code(110)).await;
    shop.stop().await;
    shop.site.config.hold_version = true;
    shop.restore_backup(released::BACKUP).await;
    shop.end_holds().await;

    let cut = shop.archived().await;
    assert_eq!(shop.approve().await, Ok(0));
    let before = shop.system.stats().await.unwrap();
    assert!(before.has_format_7 && !before.has_format_8);

    shop.rewind(cut).await;
    assert!(shop.system.stats().await.unwrap().has_format_8);
    assert_eq!(shop.lost_sagas().await, [1, 0, 0]);
    shop.fail_over().await;
    shop.catch_up().await;
    assert_eq!(shop.result().await, Ok(0));
}
