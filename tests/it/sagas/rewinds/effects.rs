//! Effects that no question shows stay held by their names.

use super::{Letter, Notify, Shop, Teller};
use crate::bank::*;
use vsr_actor::actors::PendingEffect;

async fn open(code: Effects) -> Shop {
    Shop::open(code.on(async |Letter, attempt| post("letter", 1, attempt).await.map(drop))).await
}

/// Returns the only pending effect, after checking that its name is held.
async fn held_effect(shop: &Shop, name: &str) -> PendingEffect {
    sleep(MINUTE).await;
    assert_eq!(shop.findings().await.other_effects, [(name.into(), 1)].into());
    let held = shop.system.stats().await.unwrap().held_effect_types;
    assert!(held.iter().eq([name]), "{held:?}");

    let [effect] = shop.system.effects(None).await.unwrap().try_into().unwrap();
    effect
}

#[tokio::test(start_paused = true)]
async fn the_effect_of_a_repeated_call_stays_held_until_it_is_deleted() {
    let code = saga(async |mut cx| {
        charge(&mut cx).await?;
        cx.irreversible(invoke("main", Notify {})).await.and(Ok(0))
    });
    let mut shop = open(code).await;
    let cut = shop.moment().await;
    shop.begin().await;
    shop.rewind(cut).await;

    shop.catch_up().await;
    assert_eq!(shop.result().await, Ok(0));
    let repeat = held_effect(&shop, "letter").await;
    assert_eq!(shop.system.delete_effect(repeat.id).await, Ok(true));

    shop.system.resume_effect_type("letter").await.unwrap();
    shop.system.actor::<Teller>("main").invoke(Notify {}).await.unwrap();
    sleep(MINUTE).await;
    assert_eq!(sum("letter"), 2);
}

#[tokio::test(start_paused = true)]
async fn an_effect_that_was_pending_at_the_cut_and_has_ended_since_is_held() {
    set("letter", Takes(10));
    let mut shop = open(saga(payout)).await;
    shop.system.actor::<Teller>("main").invoke(Notify {}).await.unwrap();
    let cut = shop.moment().await;
    sleep(MINUTE).await;
    shop.rewind(cut).await;

    shop.end_holds().await;
    held_effect(&shop, "letter").await;
    assert_eq!(requests(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_step_of_a_plain_child_is_held() {
    let code = plain(async |cx| {
        if cx.key() == "1" {
            return cx.saga((), async |(), cx| cx.independent(child("plain", Job)).await).await;
        }
        let wire = async |cents, attempt| post("wire", cents, attempt).await;
        cx.step_with("wire", 50, wire).await.and(Ok(0))
    });
    let mut shop = open(code).await;
    let cut = shop.moment().await;
    shop.job("1").run(Job).await.unwrap().unwrap();
    shop.rewind(cut).await;

    shop.catch_up().await;
    assert_eq!(held_effect(&shop, "wire").await.actor.key(), "plain");
    assert_eq!(requests(), 1);
}
