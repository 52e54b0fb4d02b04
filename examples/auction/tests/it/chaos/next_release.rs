//! A later release for the chaos test. Its wallet has a new field and a new message, for gifts.

use auction::{
    domain::{Auction, AuctionMessage, Bid},
    web::{self, IdempotencyKey},
};
use axum::{Json, extract::State, routing::post};
use vsr_actor::actors::prelude::*;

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
        matches!(message, WalletMessage::Give { .. }).into()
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
                self.given += u64::from(cents);
                cx.send::<Wallet>(to, WalletMessage::Credit(cents));
            }
            WalletMessage::TopUp(cents) => cx.effect(Charge(cents)),
            WalletMessage::Declined => self.declined_top_ups += 1,
            WalletMessage::Credit(cents) => self.cents += u64::from(cents),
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

/// Effects are found by name, so the first release's function runs this one and reports its result.
#[derive(Serialize, Deserialize)]
struct Charge(u32);

impl Effect for Charge {
    const NAME: &str = "charge";
    type Actor = Wallet;
    type Output = bool;
}

#[derive(Deserialize)]
struct Gift {
    wallet: String,
    to: String,
    cents: u32,
}

fn main() -> std::process::ExitCode {
    auction::run::<(Auction, Wallet), 1>("next", || {
        let give = async |State(system), key: IdempotencyKey, Json(Gift { wallet, to, cents })| {
            web::request::<Wallet>(&system, &wallet, &key, WalletMessage::Give { to, cents }).await
        };
        web::routes().route("/api/gifts", post(give))
    })
}
