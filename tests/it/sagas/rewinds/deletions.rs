//! Sagas that were deleted after the cut.

use super::Shop;
use crate::bank::*;

async fn code(mut cx: Saga<Job>) -> Result<i64, Aborted> {
    charge(&mut cx).await?;
    if cx.signal(HOUR).await? != Some(true) {
        return cx.abort("not approved");
    }
    cx.irreversible(bank("wire", 100)).await
}

/// The operator may have refunded it by hand.
#[tokio::test(start_paused = true)]
async fn a_saga_that_was_deleted_by_its_key_asks_at_the_end_of_its_record() {
    let mut shop = Shop::open(saga(code)).await;
    let cut = shop.moment().await;
    shop.begin().await;
    shop.system.delete_workflow("job", "1").await.unwrap();
    shop.rewind_after(2, cut).await;

    shop.catch_up().await;
    let question = shop.question("1").await;
    assert!(question.text.contains("an operator has deleted it"), "{question:#?}");
    assert_eq!(sum("refund"), 0);
}

/// A type can only be deleted once all its sagas have ended.
#[tokio::test(start_paused = true)]
async fn a_saga_that_was_deleted_with_its_whole_type_catches_up_without_a_question() {
    let mut shop = Shop::open(saga(code)).await;
    let cut = shop.moment().await;
    shop.begin().await;
    assert_eq!(shop.approve().await, Ok(100));
    assert_eq!(shop.system.delete_actors("job").await, Ok(1));
    shop.rewind(cut).await;

    shop.catch_up().await;
    assert_eq!((shop.result().await, sum("charge")), (Ok(100), 100));
}
