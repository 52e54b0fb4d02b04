//! Actors whose type has reached `effects_max` can still replace their effects, and can be deleted.

use crate::{SECOND, V1, group::MixedGroup};
use std::cell::Cell;
use tokio::time::sleep;
use vsr_actor::actors::{ActorLimits, Retry, prelude::*};

thread_local! {
    /// Turns a declined payment into one that is retried. In virtual time, effects run on the test's thread.
    static IS_ISSUER_DOWN: Cell<bool> = const { Cell::new(false) };
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Invoice {
    payment: Option<Position>,
    times_paid: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Message {
    Pay(Payment),
    PayInASecond,
    /// Cancels the payment, and starts one that is accepted.
    Replace,
    ReplaceInAMinute,
    Paid,
    SendPaidTo(String),
}

impl Actor for Invoice {
    const NAME: &str = "invoice";
    type Message = Message;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) {
        match message {
            Message::Pay(payment) => self.payment = Some(cx.start_effect(payment)),
            Message::PayInASecond => cx.set_timer("pay", SECOND, Message::Pay(Payment::Accepted)),
            Message::Replace => {
                cx.cancel_effect(self.payment.expect("a payment has started"));
                cx.effect(Payment::Accepted);
            }
            Message::ReplaceInAMinute => cx.set_timer("replace", 60 * SECOND, Message::Replace),
            Message::Paid => self.times_paid += 1,
            Message::SendPaidTo(key) => cx.send::<Self>(key, Message::Paid),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Payment {
    Accepted,
    Declined,
    Unreachable,
}

impl Effect for Payment {
    const NAME: &str = "payment";
    type Actor = Invoice;
    type Output = ();

    fn into_message(self, result: Result<(), GaveUp>) -> Option<Message> {
        result.ok().map(|()| Message::Paid)
    }
}

async fn pay(payment: Payment, _: Attempt) -> Result<(), EffectError> {
    match payment {
        Payment::Accepted => Ok(()),
        Payment::Declined if !IS_ISSUER_DOWN.get() => {
            Err(Retry::never("the card is declined").into())
        }
        Payment::Declined | Payment::Unreachable => Err("the issuer is down".into()),
    }
}

const EFFECTS_MAX: u64 = 2;

/// A type may have ten times as many failed effects as active ones.
const FAILED_EFFECTS_MAX: u64 = 10 * EFFECTS_MAX;

async fn limited_group() -> MixedGroup {
    let mut group = MixedGroup::founded_by(V1).await;
    group.run_effects(|| Effects::new().on(pay));

    let mut limits = ActorLimits::default();
    limits.effects_max = EFFECTS_MAX;
    group.system().set_limits(limits).await.unwrap();
    group
}

/// Leaves each invoice with a failed effect, and with a timer that replaces the effect.
async fn decline_payments(group: &MixedGroup, invoices: u64) {
    for number in 0..invoices {
        let invoice = group.actor::<Invoice>(&number.to_string());
        invoice.request(Message::Pay(Payment::Declined)).await.unwrap();
        invoice.request(Message::ReplaceInAMinute).await.unwrap();
        sleep(SECOND).await;
    }
}

async fn assert_each_is_paid_once(group: &MixedGroup, invoices: u64) {
    for number in 0..invoices {
        assert_eq!(
            group.state::<Invoice>(&number.to_string()).await.times_paid,
            1,
            "invoice {number}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn failed_effects_can_be_replaced_at_their_limit() {
    let group = limited_group().await;
    decline_payments(&group, FAILED_EFFECTS_MAX).await;

    sleep(600 * SECOND).await;
    assert_each_is_paid_once(&group, FAILED_EFFECTS_MAX).await;
}

#[tokio::test(start_paused = true)]
async fn effects_can_be_replaced_after_a_retry_of_all_exceeds_the_limit() {
    let group = limited_group().await;
    let invoices = 3 * EFFECTS_MAX;
    decline_payments(&group, invoices).await;

    IS_ISSUER_DOWN.set(true);
    group.system().retry_effects(None).await.unwrap();

    sleep(600 * SECOND).await;
    assert_each_is_paid_once(&group, invoices).await;
}

#[tokio::test(start_paused = true)]
async fn deleting_an_actor_that_waits_for_effect_capacity_unblocks_its_key() {
    let group = limited_group().await;
    let busy = group.actor::<Invoice>("busy");
    for _ in 0..EFFECTS_MAX {
        busy.request(Message::Pay(Payment::Unreachable)).await.unwrap();
    }

    group.actor::<Invoice>("waiting").request(Message::PayInASecond).await.unwrap();
    sleep(3 * SECOND).await;

    assert_eq!(group.system().delete_actor(Invoice::NAME, "waiting").await, Ok(true));
    sleep(3 * SECOND).await;

    busy.request(Message::SendPaidTo("waiting".into())).await.unwrap();
    sleep(300 * SECOND).await;
    assert_eq!(group.state::<Invoice>("waiting").await.times_paid, 1);
}
