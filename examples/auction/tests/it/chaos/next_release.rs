//! A later release for the chaos test. Its wallet has a new field and a new message, for gifts.

use auction::{
    domain::{Auction, AuctionMessage, Bid, TopUp},
    web::{self, IdempotencyKey},
};
use axum::{Json, extract::State, routing::post};
use vsr_actor::actors::{prelude::*, workflows::Run};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Wallet {
    cents: u64,
    declined_top_ups: u64,
    #[serde(default)]
    given: u64,
}

/// The new variant comes first, so that an encoding by index would mix up all the others.
#[derive(Serialize, Deserialize)]
enum WalletMessage {
    Give { to: String, cents: u32 },
    TopUp(u32),
    Declined,
    Credit(u32),
    Bid { auction: String, cents: u32 },
}

impl Actor for Wallet {
    const NAME: &str = "wallet";
    type Message = WalletMessage;
    type Reply = Result<(), String>;

    fn introduced_in(message: &WalletMessage) -> u32 {
        if matches!(message, WalletMessage::Give { .. }) { 2 } else { 0 }
    }

    fn handle_commit(
        &mut self,
        cx: &mut ActorContext<Self>,
        message: WalletMessage,
    ) -> Self::Reply {
        match message {
            WalletMessage::Give { to, cents } => {
                self.cents =
                    self.cents.checked_sub(cents.into()).ok_or("not enough money: top up first")?;
                self.given = self.given.checked_add(cents.into()).expect("too much money");
                cx.send::<Wallet>(to, WalletMessage::Credit(cents));
            }
            WalletMessage::TopUp(cents) => {
                let key = format!("{}/{:016x}", cx.key(), cx.random());
                cx.start(key, TopUp { wallet: cx.key().into(), cents });
            }
            WalletMessage::Declined => self.declined_top_ups += 1,
            WalletMessage::Credit(cents) => {
                // No sender reads an `Err`. A panic keeps the money in a dead letter.
                self.cents = self.cents.checked_add(cents.into()).expect("too much money");
            }
            WalletMessage::Bid { auction, cents } => {
                self.cents =
                    self.cents.checked_sub(cents.into()).ok_or("not enough money: top up first")?;
                cx.send::<Auction>(
                    auction,
                    AuctionMessage::Bid(Bid { bidder: cx.key().into(), cents }),
                );
            }
        }
        cx.publish(self.clone());
        Ok(())
    }
}

impl Publish for Wallet {
    type Event = Wallet;
}

#[derive(Deserialize)]
struct Gift {
    wallet: String,
    to: String,
    cents: u32,
}

fn main() -> std::process::ExitCode {
    auction::run::<(Auction, Wallet, Run<TopUp>), 2>("next", || {
        let give = async |State(system), key: IdempotencyKey, Json(Gift { wallet, to, cents })| {
            web::request::<Wallet>(&system, &wallet, &key, WalletMessage::Give { to, cents }).await
        };
        web::routes().route("/api/gifts", post(give))
    })
}
