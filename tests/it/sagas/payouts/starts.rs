//! A handler starts a workflow, or looks whether an actor exists.

use super::{DAY, Shop, code::*, skip};
use crate::bank::{MINUTE, sleep, sum};
use vsr_actor::{
    Config,
    actors::{ActorError, Failure, workflows::WorkflowStatus},
};

async fn cash_out(shop: &Shop, id: &str, cents: u64) -> Result<(), String> {
    shop.ada().invoke(CashOut { id: id.into(), cents }).await.unwrap()
}

async fn queue_wire(shop: &Shop, id: &str) {
    shop.ada().invoke(QueueWire { id: id.into(), cents: 500 }).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_taken_key_rolls_the_debit_back_however_old_it_is() {
    let shop = Shop::open().await;
    assert_eq!(cash_out(&shop, "17", 500).await, Ok(()));

    for pause in [MINUTE, 2 * DAY] {
        for cents in [500, 600] {
            let refusal = cash_out(&shop, "17", cents).await.unwrap_err();
            assert!(refusal.contains("\"17\" is taken"), "{refusal}");
        }
        skip(pause).await;
    }

    assert!(cash_out(&shop, "17", 500).await.is_err());
    assert_eq!((shop.balance().await, sum("wire")), (9500, 500));
    assert_eq!(shop.system.stats().await.unwrap().dead_letters, 0);
}

#[tokio::test(start_paused = true)]
async fn the_workflow_exists_exactly_if_the_transaction_commits() {
    let mut config = Config::default();
    config.hold_deliveries = true;
    let shop = Shop::with(config).await;
    let status = async || shop.system.workflow::<Wire>("17").status().await.unwrap();

    assert_eq!(cash_out(&shop, "17", 20_000).await, Err("not enough money".into()));
    assert_eq!(status().await, None);

    assert_eq!(cash_out(&shop, "17", 500).await, Ok(()));
    assert_eq!(status().await.unwrap().status, WorkflowStatus::Running);

    assert_eq!(shop.system.stats().await.unwrap().workflows["wire"].running, 1);
}

#[tokio::test(start_paused = true)]
async fn a_start_that_is_still_queued_has_taken_its_key() {
    let mut config = Config::default();
    config.hold_deliveries = true;
    let shop = Shop::with(config).await;

    for (queued, free) in [("1", "2"), ("3", "4")] {
        queue_wire(&shop, queued).await;
        assert!(cash_out(&shop, queued, 500).await.is_err());
        assert_eq!(cash_out(&shop, free, 500).await, Ok(()));
    }
    assert!(cash_out(&shop, "1", 500).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_deleted_key_starts_new_work_with_new_step_keys() {
    let shop = Shop::open().await;
    cash_out(&shop, "17", 500).await.unwrap();
    skip(2 * DAY).await;
    shop.system.delete_workflow("wire", "17").await.unwrap();

    cash_out(&shop, "17", 500).await.unwrap();
    sleep(MINUTE).await;
    assert_eq!((shop.balance().await, sum("wire")), (9000, 1000));
    assert_eq!(shop.system.stats().await.unwrap().actors["wire"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_queued_start_that_starts_nothing_is_a_dead_letter() {
    let shop = Shop::open().await;
    for (pause, letters) in [(MINUTE, 0), (2 * DAY, 1), (MINUTE, 2)] {
        queue_wire(&shop, "17").await;
        skip(pause).await;
        assert_eq!(shop.system.dead_letters(None).await.unwrap().len(), letters);
    }

    let letter = shop.system.dead_letters(None).await.unwrap().remove(0);
    assert_eq!((letter.to.key(), letter.from.unwrap().key()), ("17", "ada"));
    assert!(letter.reason.contains("whose key is taken"), "{}", letter.reason);
    assert_eq!(sum("wire"), 500);
}

#[tokio::test(start_paused = true)]
async fn a_program_that_repeats_its_starts_on_purpose_is_never_paused() {
    let shop = Shop::open().await;
    let mut limits = shop.system.stats().await.unwrap().limits;
    limits.dead_letters_max = 10;
    shop.system.set_limits(limits).await.unwrap();

    for _ in 0..100 {
        queue_wire(&shop, "17").await;
    }
    queue_wire(&shop, "18").await;
    sleep(MINUTE).await;

    assert_eq!(shop.system.stats().await.unwrap().dead_letters, 5);
    assert_eq!(sum("wire"), 1000);
}

#[tokio::test(start_paused = true)]
async fn retrying_a_repeated_start_does_nothing_even_after_its_key_is_free() {
    let shop = Shop::open().await;
    for _ in 0..2 {
        shop.ada().invoke(QueueErrand).await.unwrap();
    }
    skip(2 * DAY).await;

    assert_eq!(shop.system.retry_dead_letters(None).await, Ok(1));
    sleep(MINUTE).await;
    assert_eq!((sum("wire"), shop.system.stats().await.unwrap().dead_letters), (50, 1));
}

#[tokio::test(start_paused = true)]
async fn a_payment_creates_no_wallet() {
    let shop = Shop::open().await;
    let pay = async |to: &str| shop.ada().invoke(Pay { to: to.into(), cents: 100 }).await;
    shop.system.actor::<Wallet>("bob").invoke(Deposit { cents: 0 }).await.unwrap().unwrap();

    assert_eq!(pay("bbo").await, Ok(Err("no such wallet".into())));
    assert_eq!(pay("bob").await, Ok(Ok(())));
    assert_eq!(shop.system.stats().await.unwrap().actors["wallet"], 2);

    // The running actor exists, so only the invocation fails.
    let own = pay("ada").await.unwrap_err();
    assert!(matches!(own, ActorError::Failed(Failure::NotApplicable { .. })));
}
