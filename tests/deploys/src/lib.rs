//! A bank whose handlers depend on the environment, so that one binary can play several releases.

use std::{
    collections::VecDeque,
    hash::{BuildHasher, RandomState},
    sync::LazyLock,
    time::Duration,
};
use vsr_actor::actors::prelude::*;

pub type Bank<const VERSION: u32> = Actors<(Account, Order), VERSION>;

/// The account that receives the fees.
pub const FEES: &str = "fees";

/// The file, in the working directory, to which each attempt at a payout appends a [`LedgerLine`].
pub const LEDGER: &str = "ledger";

/// An account keeps this many ids. That makes it a large actor, of which a call changes only a part.
const RECENT_IDS: usize = 40;

/// What a server does differently from the other releases of the bank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// The `VERSION` of the state machine, which is 0 or 1.
    pub version: u32,
    pub fee: i64,
    /// Publishes an event before the payout, which changes the key that the payout gets.
    pub publishes: bool,
    /// Panics at an [unlucky](Payment::is_unlucky) payment.
    pub panics: bool,
    /// Takes ids from the operating system, so that no two runs of a handler agree.
    pub random_ids: bool,
}

impl Release {
    /// The environment variable that holds the release as JSON.
    pub const VARIABLE: &str = "DEPLOYED_RELEASE";

    /// Returns the release of this process.
    pub fn current() -> Self {
        static CURRENT: LazyLock<Release> = LazyLock::new(|| {
            let json = std::env::var(Release::VARIABLE).expect("the test sets this variable");
            serde_json::from_str(&json).expect("the variable holds a release")
        });
        *CURRENT
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payment {
    /// Identifies the payment.
    pub order: String,
    pub from: String,
    pub to: String,
    pub cents: i64,
}

impl Payment {
    pub fn is_unlucky(&self) -> bool {
        self.cents == 13
    }
}

/// What one run of a handler has decided about a payment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub payment: Payment,
    pub id: String,
    pub fee: i64,
    /// The active version.
    pub version: u32,
}

/// One line of a client's output.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reply {
    Paid(Receipt),
    /// The handler panicked, so the payment must never be made.
    Refused(Payment),
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Account {
    /// Starts at zero, and may be overdrawn.
    pub cents: i64,
    /// The number of results that its payouts have delivered.
    pub payouts: u64,
    recent_ids: VecDeque<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Message {
    Pay(Payment),
    Credit(i64),
    ForwardFee(i64),
    PaidOut,
}

impl Actor for Account {
    const NAME: &str = "account";
    type Message = Message;
    type Reply = Option<Receipt>;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> Option<Receipt> {
        match message {
            Message::Pay(payment) => return Some(self.pay(cx, payment)),
            Message::Credit(cents) => self.cents += cents,
            Message::ForwardFee(cents) => cx.send::<Self>(FEES, Message::Credit(cents)),
            Message::PaidOut => self.payouts += 1,
        }
        None
    }
}

impl Account {
    fn pay(&mut self, cx: &mut ActorContext<Self>, payment: Payment) -> Receipt {
        let Release { fee, publishes, panics, random_ids, .. } = Release::current();
        self.cents -= payment.cents + fee;
        cx.send::<Self>(&payment.to, Message::Credit(payment.cents));
        assert!(!(panics && payment.is_unlucky()), "the bug that a later release fixes");
        cx.set_timer(&payment.order, Duration::from_millis(200), Message::ForwardFee(fee));

        let random = || if random_ids { RandomState::new().hash_one(()) } else { cx.random() };
        let id = format!("{:016x}{:016x}", random(), random());
        self.recent_ids.push_front(id.clone());
        self.recent_ids.truncate(RECENT_IDS);

        let receipt = Receipt { payment, id, fee, version: cx.version() };
        if publishes {
            cx.publish(self.cents);
        }
        cx.effect(Payout(receipt.clone()));
        cx.send::<Order>(&receipt.payment.order, receipt.clone());
        receipt
    }
}

impl Publish for Account {
    type Event = i64;
}

/// Has one receipt for each time that its payment was made.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Order {
    pub receipts: Vec<Receipt>,
}

impl Actor for Order {
    const NAME: &str = "order";
    type Message = Receipt;
    type Reply = ();

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, receipt: Receipt) {
        self.receipts.push(receipt);
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Payout(pub Receipt);

impl Effect for Payout {
    const NAME: &str = "payout";
    type Actor = Account;
    type Output = ();

    fn into_message(self, result: Result<(), GaveUp>) -> Option<Message> {
        result.ok().map(|()| Message::PaidOut)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub struct LedgerLine {
    /// The idempotency key of the payout.
    pub key: String,
    pub receipt: Receipt,
}
