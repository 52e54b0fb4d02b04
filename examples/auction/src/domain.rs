//! The actors of the site. Money moves between wallets and auctions in messages, which arrive exactly once.

use std::time::{Duration, SystemTime};
use vsr_actor::actors::prelude::*;

/// One item for sale. It holds the money of the best bid until that bid is beaten or the seller is paid.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Auction {
    pub title: String,
    pub seller: String,
    pub closes_at: Option<SystemTime>,
    pub is_open: bool,
    pub best: Option<Bid>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Bid {
    pub bidder: String,
    pub cents: u32,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum AuctionMessage {
    Open { title: String, seller: String, duration: Duration },
    Bid(Bid),
    Close,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Change {
    Opened,
    Accepted(Bid),
    Refunded(Bid),
    Closed,
}

impl Actor for Auction {
    const NAME: &str = "auction";
    type Message = AuctionMessage;
    type Reply = Result<(), String>;

    fn handle_commit(
        &mut self,
        cx: &mut ActorContext<Self>,
        message: AuctionMessage,
    ) -> Self::Reply {
        let change = match message {
            AuctionMessage::Open { .. } if self.closes_at.is_some() => {
                return Err("the id is taken".into());
            }
            AuctionMessage::Open { title, seller, duration } => {
                self.open(cx, title, seller, duration)
            }
            AuctionMessage::Bid(bid) => self.bid(cx, bid),
            AuctionMessage::Close => self.close(cx),
        };

        cx.publish((change, self.clone()));
        Ok(())
    }
}

impl Auction {
    fn open(
        &mut self,
        cx: &mut ActorContext<Self>,
        title: String,
        seller: String,
        duration: Duration,
    ) -> Change {
        let closes_at = cx.now() + duration;
        *self = Self { title, seller, closes_at: Some(closes_at), is_open: true, best: None };

        cx.set_timer_at("close", closes_at, AuctionMessage::Close);
        Change::Opened
    }

    /// The money has already left the bidder's wallet, so each bid is either held or refunded.
    fn bid(&mut self, cx: &mut ActorContext<Self>, bid: Bid) -> Change {
        if !self.accepts(&bid, cx.now()) {
            cx.send::<Wallet>(&bid.bidder, WalletMessage::Credit(bid.cents));
            return Change::Refunded(bid);
        }

        if let Some(outbid) = self.best.replace(bid.clone()) {
            cx.send::<Wallet>(outbid.bidder, WalletMessage::Credit(outbid.cents));
        }
        Change::Accepted(bid)
    }

    fn close(&mut self, cx: &mut ActorContext<Self>) -> Change {
        self.is_open = false;
        if let Some(best) = &self.best {
            cx.send::<Wallet>(&self.seller, WalletMessage::Credit(best.cents));
        }

        cx.effect(Webhook(self.clone()));
        Change::Closed
    }

    /// After an outage, a late bid can arrive before the overdue timer fires, so the time is checked too.
    fn accepts(&self, bid: &Bid, now: SystemTime) -> bool {
        let is_highest = bid.cents > self.best.as_ref().map_or(0, |best| best.cents);
        is_highest && self.is_open && self.closes_at.is_some_and(|end| now < end)
    }
}

impl Publish for Auction {
    type Event = (Change, Auction);
}

/// Reports a closed auction to the outside world.
#[derive(Debug, Serialize, Deserialize)]
pub struct Webhook(pub Auction);

impl Effect for Webhook {
    const NAME: &str = "webhook";
    type Actor = Auction;
    type Output = ();
}

/// The money that one user can spend. The key is the user's name.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Wallet {
    pub cents: u64,
    pub declined_top_ups: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum WalletMessage {
    TopUp(u32),
    Declined,
    Credit(u32),
    Bid { auction: String, cents: u32 },
}

impl Actor for Wallet {
    const NAME: &str = "wallet";
    type Message = WalletMessage;
    type Reply = Result<(), String>;

    fn handle_commit(
        &mut self,
        cx: &mut ActorContext<Self>,
        message: WalletMessage,
    ) -> Self::Reply {
        match message {
            WalletMessage::TopUp(cents) if cx.version() < SAGAS_SINCE => cx.effect(Charge(cents)),
            WalletMessage::TopUp(cents) => {
                // A restore would take a counter back, and give a new top-up the key of a lost one.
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

                // The message is committed together with the debit, so the money cannot get lost.
                let bid = Bid { bidder: cx.key().into(), cents };
                cx.send::<Auction>(auction, AuctionMessage::Bid(bid));
            }
        }

        cx.publish(self.clone());
        Ok(())
    }
}

impl Publish for Wallet {
    type Event = Wallet;
}

/// The version from which a top-up is a saga.
pub const SAGAS_SINCE: u32 = 1;

/// The input of the saga in `top_up.rs`.
#[derive(Debug, Serialize, Deserialize)]
pub struct TopUp {
    pub wallet: String,
    pub cents: u32,
}

/// A top-up from before [`SAGAS_SINCE`], which an upgraded group must still finish. A new application needs none.
#[derive(Debug, Serialize, Deserialize)]
pub struct Charge(pub u32);

impl Effect for Charge {
    const NAME: &str = "charge";
    type Actor = Wallet;
    type Output = bool;

    fn into_message(self, result: Result<bool, GaveUp>) -> Option<WalletMessage> {
        // Without an answer, the charge may or may not have happened, so the wallet stays as it is.
        let is_paid = result.ok()?;
        Some(if is_paid { WalletMessage::Credit(self.0) } else { WalletMessage::Declined })
    }
}
