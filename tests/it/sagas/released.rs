//! Sagas that release 0.1.5 has begun under its own rules. Only that release can write their backup again.

use crate::bank::*;
use std::{fs, time::Duration};
use vsr_test_support::Directory;

pub(crate) const BACKUP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/sagas_0_1_5.bin");

/// The saga `1` waits for its signal. `cancelled` was cancelled during its mail, and asks about its declined refund.
pub(crate) fn code(cents: i64) -> Effects {
    saga(move |mut cx| async move {
        if cx.key() == "cancelled" {
            charge(&mut cx).await?;
            _ = cx.independent(bank("mail", 1)).catch().await?;
        } else {
            cx.undoable(book(-cents), move |_| book(cents)).await?;
        }
        let approval = cx.signal(Duration::MAX).await?;
        cx.require((approval == Some(true)).then_some(0), "not approved")
    })
}

async fn restored(cents: i64) -> JobGroup {
    let directory = Directory::default();
    fs::copy(BACKUP, directory.join("backup")).unwrap();
    let mut group = JobGroup::new(1, code(cents)).await;
    group.restore(directory).await;
    group.system.resume_effects().await.unwrap();
    group.system.release_sagas().await.unwrap();
    group
}

#[tokio::test(start_paused = true)]
async fn a_changed_debit_does_not_keep_the_saga_from_completing() {
    let group = restored(120).await;
    group.job("1").signal(true).await.unwrap();
    assert_eq!(group.result().await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn the_saga_asks_before_it_undoes_a_changed_debit() {
    for (choice, cents, balance) in [(Choice::Done, 120, -110), (Choice::Retry, 110, 0)] {
        let mut group = restored(120).await;
        group.job("1").signal(false).await.unwrap();
        let question = group.question("1").await;
        let input = |entry: &TimelineEntry| entry.input.as_ref().unwrap().decode::<i64>().unwrap();
        assert_eq!(
            [input(&question.standing[0]), input(&question.operation.unwrap())],
            [-110, 120]
        );

        group.deploy(code(cents));
        group.answer("1", choice, None).await.unwrap();
        assert_eq!(group.result().await, Err("not approved".into()));
        assert_eq!(group.balance().await, balance);
    }
}

#[tokio::test(start_paused = true)]
async fn a_catch_that_has_returned_the_abort_does_so_in_the_replay() {
    let group = restored(110).await;
    group.answer("cancelled", Choice::Retry, None).await.unwrap();
    sleep(MINUTE).await;
    assert_eq!((group.timeline("cancelled").await.info.status, sum("refund")), (Cancelled, 100));
}

#[ignore = "only for release 0.1.5"]
#[tokio::test(start_paused = true)]
async fn write_the_fixture() {
    set("mail", Takes(10));
    set("refund", Declines);
    let group = JobGroup::running(code(110), 0).await;
    group.job("cancelled").start(Job).await.unwrap();
    sleep(5 * SECOND).await;
    group.job("cancelled").cancel().await.unwrap();
    group.question("cancelled").await;

    fs::copy(group.backup().await.join("backup"), BACKUP).unwrap();
}
