//! The world outside of the workflows: a bank that honours idempotency keys, and a ledger that is an actor.

use crate::{
    clock::Clock,
    program::{Payment, Style},
    wishes::Wishes,
};
use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::time::Instant;
use vsr_actor::actors::{Retry, prelude::*, workflows::FailureReason};

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Booking {
    Charge(usize),
    Refund(usize),
    Shipment,
    Tip,
}

/// Begins the text of each `Refusal`.
pub(crate) const REFUSAL: &str = "typed refusal";

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Refusal {
    SoldOut,
    Declined(usize),
}

impl fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{REFUSAL}: {self:?}")
    }
}

impl FailureReason for Refusal {
    const REASON: &str = "refusal";
}

#[derive(Default)]
pub(crate) struct Books {
    /// The first request with each idempotency key: its order, its booking and its time.
    pub(crate) requests: BTreeMap<String, (String, Booking, Instant)>,
    /// The states that each order has sent, in all attempts.
    pub(crate) copies: BTreeMap<String, Vec<Wishes>>,
    /// While it is set, refunds and mails fail permanently.
    pub(crate) is_closed: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Bank {
    books: Arc<Mutex<Books>>,
    pub(crate) clock: Clock,
}

impl Bank {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { books: Arc::default(), clock }
    }

    pub(crate) fn books(&self) -> MutexGuard<'_, Books> {
        self.books.lock().unwrap()
    }

    /// Returns whether the key is new.
    pub(crate) fn post(&self, booking: Booking, attempt: Attempt) -> bool {
        let order = attempt.actor.key().split('/').next().unwrap();
        let requests = &mut self.books().requests;
        let is_new = !requests.contains_key(&attempt.key);
        requests.entry(attempt.key).or_insert((order.into(), booking, Instant::now()));
        is_new
    }

    pub(crate) async fn charge(
        self,
        payment: Payment,
        style: Style,
        attempt: Attempt,
    ) -> Result<String, EffectError> {
        if payment.is_declined {
            return Err(match style {
                Style::Plain => Retry::never("declined").into(),
                Style::Steered | Style::Entangled => {
                    Retry::reject(Refusal::Declined(payment.item)).into()
                }
            });
        }
        let is_new = self.post(Booking::Charge(payment.item), attempt);
        self.clock.sleep(Duration::from_secs(payment.seconds)).await;
        if is_new && payment.loses_first_answer {
            Err("no answer".into())
        } else {
            Ok("x".repeat(payment.receipt_bytes))
        }
    }

    pub(crate) async fn refund(self, item: usize, attempt: Attempt) -> Result<(), EffectError> {
        self.check_open()?;
        self.post(Booking::Refund(item), attempt);
        self.clock.sleep(Duration::from_millis(500)).await;
        self.check_open()
    }

    pub(crate) async fn file(self, wishes: Wishes, attempt: Attempt) -> Result<(), EffectError> {
        self.books().copies.entry(attempt.actor.key().into()).or_default().push(wishes);
        self.clock.sleep(Duration::from_secs(1)).await;
        Ok(())
    }

    pub(crate) fn check_open(&self) -> Result<(), EffectError> {
        if self.books().is_closed { Err(Retry::never("closed").into()) } else { Ok(()) }
    }
}

/// The bookings of one order. It has no idempotency keys, so it shows every repeated message.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Ledger {
    pub(crate) bookings: Vec<Booking>,
    is_frozen: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Instruction {
    Debit(Payment),
    Credit(usize),
    Tip,
    /// Refuses credits, or accepts them again.
    Freeze(bool),
}

impl Actor for Ledger {
    const NAME: &str = "ledger";
    type Message = Instruction;
    type Reply = Result<String, String>;

    fn handle_commit(
        &mut self,
        _: &mut ActorContext<Self>,
        instruction: Instruction,
    ) -> Self::Reply {
        match instruction {
            Instruction::Debit(payment) if payment.is_declined => return Err("declined".into()),
            Instruction::Debit(payment) => {
                self.bookings.push(Booking::Charge(payment.item));
                return Ok("x".repeat(payment.receipt_bytes));
            }
            Instruction::Credit(_) if self.is_frozen => return Err("frozen".into()),
            Instruction::Credit(item) => self.bookings.push(Booking::Refund(item)),
            Instruction::Tip => self.bookings.push(Booking::Tip),
            Instruction::Freeze(is_frozen) => self.is_frozen = is_frozen,
        }
        Ok(String::new())
    }
}
