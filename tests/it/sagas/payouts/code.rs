//! The application. Its stored names and the operations of `Payout` must not change, because fixtures have them.

use crate::bank::{Declined, HOUR, MINUTE, SECOND, post};
use std::{cell::Cell, time::Duration};
use vsr_actor::actors::{
    prelude::*,
    workflows::{Run, WorkflowContext, WorkflowError, saga::*},
};

pub(super) type Types =
    (Wallet, Run<Payout>, Run<Wire>, Run<Batch>, Run<TopUp>, Run<Ticket>, Run<Errand>, Run<Rent>);
pub(super) type App = Actors<Types, 1>;

/// Amounts for which a payout does something special.
pub(super) const DECLINED: u64 = 13;
pub(super) const WITH_LONG_RECEIPT: u64 = 14;
pub(super) const WITH_LONG_ERROR: u64 = 15;
pub(super) const ABOVE_DAILY_LIMIT: u64 = 16;
pub(super) const NEEDS_APPROVAL: u64 = 1000;

thread_local! {
    /// These stand for deploys.
    pub(super) static DEPOSIT_PANICS: Cell<bool> = const { Cell::new(false) };
    pub(super) static WIRE_FEE: Cell<u64> = const { Cell::new(0) };
    pub(super) static RENT_FEE: Cell<u64> = const { Cell::new(0) };
    pub(super) static SEAT_IS_TEXT: Cell<bool> = const { Cell::new(false) };
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Wallet {
    pub(super) cents: u64,
}

#[vsr_actor::actor(name = "wallet")]
impl Wallet {
    #[transaction]
    pub(super) fn deposit(&mut self, cents: u64) -> Result<(), String> {
        assert!(!DEPOSIT_PANICS.get(), "a bug");
        self.cents = self.cents.checked_add(cents).ok_or("too much money")?;
        Ok(())
    }

    /// Makes the mistake of checking a limit after its change.
    #[message]
    pub(super) fn debit(&mut self, cents: u64) -> Result<(), String> {
        self.cents = self.cents.checked_sub(cents).ok_or("not enough money")?;
        if cents == ABOVE_DAILY_LIMIT { Err("above the limit".into()) } else { Ok(()) }
    }

    #[transaction]
    pub(super) fn pay(
        &mut self,
        tx: &mut Transaction<Self>,
        to: String,
        cents: u64,
    ) -> Result<(), String> {
        if !tx.exists::<Self>(&to) {
            return Err("no such wallet".into());
        }

        self.debit(cents)?;
        tx.invoke(to, Deposit { cents })
    }

    /// Starts the wire before the debit, so that a refusal must take the start back.
    #[transaction]
    pub(super) fn cash_out(
        &mut self,
        tx: &mut Transaction<Self>,
        id: String,
        cents: u64,
    ) -> Result<(), String> {
        tx.try_start(id, Wire { cents })?;
        self.debit(cents)
    }

    #[message]
    pub(super) fn queue_wire(&mut self, cx: &mut ActorContext<Self>, id: String, cents: u64) {
        cx.start(id, Wire { cents });
    }

    #[message]
    pub(super) fn queue_errand(&mut self, cx: &mut ActorContext<Self>) {
        cx.start("17", Errand::Wire);
    }
}

fn wire(cents: u64) -> Step<Result<i64, Declined>> {
    step("wire", cents, async |cents, attempt| match cents {
        DECLINED => Ok(Err(Declined)),
        _ => post("wire", cents as i64, attempt).await,
    })
}

#[derive(Serialize, Deserialize)]
pub(super) struct Payout {
    pub(super) account: String,
    pub(super) cents: u64,
}

pub(super) fn of_ada(cents: u64) -> Payout {
    Payout { account: "ada".into(), cents }
}

#[vsr_actor::saga(name = "payout", signal = bool)]
impl Payout {
    // Short, so that the clock of a fixture is not ahead of its reader's.
    const RETENTION: Duration = MINUTE;

    pub(super) async fn run(self, mut cx: Saga<Self>) -> Result<String, Aborted> {
        let Self { account, cents } = self;
        let refund = invoke(&account, Deposit { cents });
        cx.undoable(invoke(&account, Debit { cents }), |()| refund).await?;

        if cents == WITH_LONG_ERROR {
            return cx.abort("é".repeat(1000));
        }
        if cents >= NEEDS_APPROVAL && cx.signal(Duration::MAX).await? != Some(true) {
            return cx.abort("not approved");
        }

        let wired = cx.irreversible(wire(cents - WIRE_FEE.get())).await?;
        Ok(if cents == WITH_LONG_RECEIPT { "long ".repeat(60) } else { format!("wired {wired}") })
    }
}

/// Declares no signal.
#[derive(Serialize, Deserialize)]
pub(super) struct Wire {
    pub(super) cents: u64,
}

#[vsr_actor::saga(name = "wire")]
impl Wire {
    async fn run(self, mut cx: Saga<Self>) -> Result<i64, Aborted> {
        cx.irreversible(wire(self.cents)).await
    }
}

/// Pays each amount under its own key, and returns the keys that are still owed.
#[derive(Serialize, Deserialize)]
pub(super) struct Batch(Vec<(String, u64)>);

pub(super) fn batch(payouts: &[(&str, u64)]) -> Batch {
    Batch(payouts.iter().map(|&(key, cents)| (key.into(), cents)).collect())
}

#[vsr_actor::saga(name = "batch")]
impl Batch {
    async fn run(self, cx: Saga<Self>) -> Result<Vec<String>, Aborted> {
        let mut owed = Vec::new();
        for (key, cents) in self.0 {
            if cx.independent(child(&key, of_ada(cents))).catch().await?.is_err() {
                owed.push(key);
            }
        }
        Ok(owed)
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Rent;

#[vsr_actor::saga(name = "rent")]
impl Rent {
    async fn run(self, mut cx: Saga<Self>) -> Result<i64, Aborted> {
        cx.irreversible(child("rent", Wire { cents: 500 + RENT_FEE.get() })).await
    }
}

/// Credits the amount that a webhook reports.
#[derive(Serialize, Deserialize)]
pub(super) struct TopUp;

#[vsr_actor::saga(name = "top-up", signal = u64)]
impl TopUp {
    async fn run(self, mut cx: Saga<Self>) -> Result<(), Aborted> {
        let arrived = cx.signal(HOUR).await?;
        let cents = cx.require(arrived, "not paid")?;
        cx.irreversible(invoke("ada", Deposit { cents })).await
    }
}

/// Keeps its key only for a while.
#[derive(Serialize, Deserialize)]
pub(super) struct Ticket;

#[vsr_actor::saga(name = "ticket")]
impl Ticket {
    const RETENTION: Duration = MINUTE;
    const KEY_RETENTION: Duration = HOUR;

    async fn run(self, _cx: Saga<Self>) -> Result<Seat, Aborted> {
        Ok(Seat(7))
    }
}

/// An output whose type a deploy changes.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Seat(pub(super) u64);

impl<'de> Deserialize<'de> for Seat {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if SEAT_IS_TEXT.get() {
            return String::deserialize(deserializer).map(|text| Self(text.len() as u64));
        }
        u64::deserialize(deserializer).map(Self)
    }
}

/// A plain workflow, whose key is free after a day.
#[derive(Serialize, Deserialize)]
pub(super) enum Errand {
    Payout(String, u64),
    Ticket,
    /// Looks for a signal, and drops the future that has received it.
    Glance,
    Wire,
}

#[vsr_actor::workflow(name = "errand", signal = bool)]
impl Errand {
    async fn run(self, cx: WorkflowContext<Self>) -> Result<(), WorkflowError> {
        match self {
            Self::Payout(key, cents) => cx.child(key, of_ada(cents)).await.map(drop),
            Self::Ticket => cx.child(cx.key(), Ticket).await.map(drop),
            Self::Glance => {
                let signal = cx.signal(HOUR);
                cx.sleep(SECOND).await?;
                drop(signal);
                cx.sleep(SECOND).await
            }
            Self::Wire => {
                let wire = async |cents, attempt| post("wire", cents, attempt).await;
                cx.step_with("wire", 50, wire).await.map(drop)
            }
        }
    }
}
