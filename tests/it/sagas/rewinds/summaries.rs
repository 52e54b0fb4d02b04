//! What the restored group says about the time that it has lost.

use super::{Letter, Notify, Shop, Teller, order, outline};
use crate::{archived::Order, bank::*};
use vsr_actor::archive::{Chunk, Line};

#[tokio::test(start_paused = true)]
async fn after_a_disaster_nothing_is_unknown_only_if_effects_have_waited_for_the_archive() {
    for setting in [Order::ArchiveFirst, Order::EffectsFirst] {
        let mut shop = Shop::new(3, saga(order), setting).await;
        shop.begin().await;
        shop.crash().await;
        shop.restore(None).await;

        let summary = shop.summary().await;
        let expected = (setting == Order::EffectsFirst).then_some(summary.data_end);
        assert_eq!(summary.unknown_since(), expected);
        shop.end_holds().await;
        assert_eq!(shop.approve().await, Ok(100));
    }
}

#[tokio::test(start_paused = true)]
async fn plain_effects_and_the_steps_of_plain_workflows_are_counted() {
    let code = plain(async |cx| {
        let wire = async |cents, attempt| post("wire", cents, attempt).await;
        cx.step_with("wire", 50, wire).await.and(Ok(0))
    });
    let mut shop = Shop::open(code.on(async |Letter, _| Ok(()))).await;
    let teller = shop.system.actor::<Teller>("main");
    teller.invoke(Notify {}).await.unwrap();
    sleep(MINUTE).await;
    assert_eq!(shop.system.stats().await.unwrap().pending_effects, 0);
    let cut = shop.archived().await;

    teller.invoke(Notify {}).await.unwrap();
    teller.invoke(Notify {}).await.unwrap();
    shop.job("1").run(Job).await.unwrap().unwrap();
    shop.rewind(cut).await;

    let counts = shop.findings().await.other_effects;
    assert_eq!(counts, [("letter".into(), 2), ("wire".into(), 1)].into());
    assert_eq!(shop.lost_sagas().await, [0, 0, 0]);
}

/// Returns the object of the log that ends with this operation.
async fn chunk_at(shop: &Shop, op: u64) -> (Line, Chunk) {
    let (_, catalog) = shop.catalog().await;
    (catalog.line, catalog.chunks.into_iter().find(|chunk| chunk.end.op == op).unwrap())
}

#[tokio::test(start_paused = true)]
async fn the_time_from_damage_or_a_gap_behind_the_cut_is_unknown() {
    for is_missing in [false, true] {
        let mut shop = Shop::open(saga(order)).await;
        let cut = shop.moment().await;
        shop.begin().await;
        let last_intact = shop.archived().await;
        shop.system.actor::<Account>("bob").request(1).await.unwrap();
        let broken = shop.archived().await;
        assert_eq!(shop.approve().await, Ok(100));
        shop.stop().await;

        let (_, intact) = chunk_at(&shop, last_intact).await;
        let (line, broken) = chunk_at(&shop, broken).await;
        let mut object = shop.site.bucket.object(&broken.name(line)).unwrap().to_vec();
        *object.last_mut().unwrap() ^= 1;
        shop.site.bucket.set(&broken.name(line), (!is_missing).then(|| object.into()));
        shop.restore(Some(cut)).await;

        let findings = shop.findings().await;
        assert_eq!((findings.unknown_since, findings.is_last), (Some(intact.end.time), false));
        assert_eq!(shop.lost_sagas().await, [0, 0, 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rewind_into_an_unreleased_recovery_keeps_what_that_knew_and_did_not_know() {
    let mut shop = Shop::new(1, saga(order), Order::EffectsFirst).await;
    let cut = shop.begin().await;
    shop.approve().await.unwrap();
    shop.rewind(cut).await;
    let unknown_since = shop.summary().await.unknown_since();
    assert!(unknown_since.is_some());

    sleep(MINUTE).await;
    shop.system.actor::<Account>("bob").request(1).await.unwrap();
    let second_cut = shop.archived().await;
    shop.system.actor::<Account>("bob").request(1).await.unwrap();
    shop.rewind(second_cut).await;

    assert_eq!(shop.summary().await.unknown_since(), unknown_since);
    assert!(!shop.findings().await.is_last);
    assert!(outline(&shop.question("1").await).contains(&"step wire: done".into()));
    shop.catch_up().await;
    assert_eq!(shop.result().await, Ok(100));
}
