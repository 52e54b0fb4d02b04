//! Effects whose receiver answers at once, alone and beside one that is down.

use super::accounts::{Totals, WithTotals, key};
use crate::group::said;
use serde::{Deserialize, Serialize};
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
};
use tokio::sync::oneshot;
use vsr_actor::actors::{Actor, ActorContext, ActorSystem, Actors, Effect, Effects, GaveUp};
use vsr_benches::callers::Caller;

pub(super) type Shops = Actors<Shop>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Shop {
    paid: u64,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Message {
    Pay(u64),
    Paid,
    Mail,
}

impl Actor for Shop {
    const NAME: &str = "shop";
    type Message = Message;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) {
        match message {
            Message::Pay(number) => cx.effect(Payout(number)),
            Message::Paid => self.paid += 1,
            Message::Mail => cx.effect(Mail),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct Payout(u64);

impl Effect for Payout {
    const NAME: &str = "payout";
    type Actor = Shop;
    type Output = ();

    fn into_message(self, _: Result<(), GaveUp>) -> Option<Message> {
        Some(Message::Paid)
    }
}

#[derive(Serialize, Deserialize)]
struct Mail;

impl Effect for Mail {
    const NAME: &str = "mail";
    type Actor = Shop;
    type Output = ();
}

impl WithTotals for Shops {
    const NAME: &str = "shops";

    /// Counts each result as a deposit.
    fn totals(&self) -> Totals {
        Totals::after_deposits(0, self.iter::<Shop>().map(|(_, shop)| shop.paid).sum())
    }
}

/// Requests a payout from a random shop, and waits until its attempt has started.
#[derive(Clone)]
pub(super) struct Payer {
    system: ActorSystem,
    shops: u64,
    waiting: Arc<Mutex<HashMap<u64, oneshot::Sender<()>>>>,
}

impl Payer {
    /// Also returns the effects. Every mail fails at once.
    pub(super) fn new(system: ActorSystem, shops: u64) -> (Self, Effects) {
        let payer = Self { system, shops, waiting: Arc::default() };
        let waiting = payer.waiting.clone();
        let effects = Effects::new().on(async |_: Mail, _| Err("connection refused".into())).on(
            move |Payout(number), _| {
                let started =
                    waiting.lock().unwrap_or_else(PoisonError::into_inner).remove(&number);
                started.into_iter().for_each(|started| _ = started.send(()));
                async { Ok(()) }
            },
        );
        (payer, effects)
    }
}

impl Caller for Payer {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        let (started, has_started) = oneshot::channel();
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).insert(random, started);
        self.system
            .actor::<Shop>(key(random % self.shops))
            .request(Message::Pay(random))
            .await
            .map_err(said)?;
        has_started.await.map_err(said)
    }
}

/// Requests a mail from the shop with the given number.
#[derive(Clone)]
pub(super) struct Mailer(pub(super) ActorSystem);

impl Caller for Mailer {
    async fn call(&mut self, shop: u64) -> Result<(), String> {
        self.0.actor::<Shop>(key(shop)).request(Message::Mail).await.map_err(said)
    }
}
