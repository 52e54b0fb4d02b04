//! The reply and the `then` of an ask follow the rules for stored messages.

use crate::{
    SECOND, UNRAISED, V1, V2, V3, V4,
    account::{Account, Message, Release, Route, Stored},
    group::{Binary, MixedGroup},
    schemas::{v2, v3},
};
use std::marker::PhantomData;
use tokio::time::sleep;
use vsr_actor::actors::prelude::*;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Receipt {
    number: u64,
}

/// Cannot decode a `Receipt`, because the new field has no default.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct ReceiptWithBalance {
    number: u64,
    balance: u64,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Wallet<R> {
    debited: u64,
    receipt: PhantomData<R>,
}

impl<R: Stored> Actor for Wallet<R> {
    const NAME: &str = "wallet";
    type Message = u64;
    type Reply = R;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, cents: u64) -> R {
        self.debited += cents;
        R::default()
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Order<R> {
    is_paid: Option<bool>,
    receipt: PhantomData<R>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Step {
    Pay,
    Confirm,
}

impl<R: Stored> Actor for Order<R> {
    const NAME: &str = "order";
    type Message = Step;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, step: Step) {
        match step {
            Step::Pay => cx.ask::<Wallet<R>>("ada", 100, Step::Confirm),
            Step::Confirm => {
                self.is_paid = cx.reply::<Wallet<R>>().map(|reply| reply.is_ok());
                cx.effect(Confirmation(PhantomData));
            }
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Confirmation<R>(PhantomData<R>);

impl<R: Stored> Effect for Confirmation<R> {
    const NAME: &str = "confirmation";
    type Actor = Order<R>;
    type Output = ();
}

async fn limit_effects(group: &MixedGroup, effects_max: u64) {
    let mut limits = group.system().stats().await.unwrap().limits;
    limits.effects_max = effects_max;
    group.system().set_limits(limits).await.unwrap();
    sleep(5 * SECOND).await;
}

/// Debits the wallet. Its reply stays queued, because another order has used the capacity for effects.
async fn queue_a_reply(group: &MixedGroup) {
    limit_effects(group, 1).await;
    group.actor::<Order<Receipt>>("other").request(Step::Confirm).await.unwrap();
    group.actor::<Order<Receipt>>("17").request(Step::Pay).await.unwrap();

    sleep(SECOND).await;
    assert_eq!(group.state::<Wallet<Receipt>>("ada").await.debited, 100);
    assert_eq!(group.state::<Order<Receipt>>("17").await.is_paid, None);
}

/// Checks that the order gets no outcome from `binary`, and its receipt after a rollback.
async fn assert_that_a_reply_survives(binary: Binary) {
    let mut group = MixedGroup::founded_by(V1).await;
    queue_a_reply(&group).await;

    if let Err(refusal) = group.deploy(binary).await {
        assert!(refusal.contains("balance"), "{refusal}");
    } else {
        limit_effects(&group, 100).await;
        assert_eq!(group.state::<Order<ReceiptWithBalance>>("17").await.is_paid, None);
    }

    group.deploy(V1).await.expect("version 1 is still active");
    group.system().retry_dead_letters(None).await.unwrap();
    limit_effects(&group, 100).await;
    assert_eq!(group.state::<Order<Receipt>>("17").await.is_paid, Some(true));
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_reply_holds_back_the_version() {
    assert_that_a_reply_survives(V2).await;
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_reply_is_not_reported_as_a_failure_of_the_ask() {
    assert_that_a_reply_survives(UNRAISED).await;
}

/// Lets `binary` queue an ask with `terms` in its `then`. The next deploy delivers it.
async fn queue_a_then<R: Release>(group: &mut MixedGroup, binary: Binary, terms: R::Terms) {
    group.config.hold_deliveries = true;
    group.try_out(binary).await;
    group.config.hold_deliveries = false;

    group.actor::<Account<R>>("ada").request(Message::Enter(0, Route::Then, terms)).await.unwrap();
}

async fn retry_the_then<R: Release>(group: &MixedGroup) -> R::Terms {
    group.system().retry_dead_letters(None).await.unwrap();
    sleep(SECOND).await;

    let entry = group.state::<Account<R>>("ada").await.0.entries().remove(&0);
    entry.expect("the `then` has arrived").unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_then_with_a_removed_variant_holds_back_the_version() {
    let mut group = MixedGroup::founded_by(V3).await;
    let terms = v3::Terms { shipping: Some(v3::Shipping::Fax), ..Default::default() };
    queue_a_then::<v3::State>(&mut group, V3, terms).await;

    match group.deploy(V4).await {
        Ok(()) => assert_eq!(group.active_version(), 3),
        Err(refusal) => assert!(refusal.contains("Fax"), "{refusal}"),
    }

    group.deploy(V3).await.expect("the active version starts");
    assert_eq!(retry_the_then::<v3::State>(&group).await.shipping, Some(v3::Shipping::Fax));
}

#[tokio::test(start_paused = true)]
async fn a_then_with_a_new_variant_survives_restarts_of_the_old_binary() {
    let mut group = MixedGroup::founded_by(V1).await;
    let terms = v2::Terms { shipping: Some(v2::Shipping::Courier), ..Default::default() };
    queue_a_then::<v2::State>(&mut group, V2, terms).await;

    group.deploy(V1).await.expect("the old binary starts with the question");
    group.deploy(V1).await.expect("the old binary starts with its own answer");

    group.deploy(V2).await.unwrap();
    assert_eq!(retry_the_then::<v2::State>(&group).await.shipping, Some(v2::Shipping::Courier));
}
