//! The actors and the workflow that the replicas host.
#![expect(deprecated, reason = "workflows with undo actions must keep working")]

use super::bank::{Bank, Booking, Kind};
use crate::chaos::{
    Broken,
    table::{Table, Value, Write},
};
use serde::{Deserialize, Serialize};
use std::{sync::Arc, time::Duration};
use vsr_actor::actors::{
    Actor, ActorContext, Actors,
    workflows::{Pending, Run, Workflow, WorkflowContext, WorkflowError},
};

pub(super) type Application = Actors<(Row, Wallet, Run<Payment>)>;

/// The number of wallets, which form a ring.
pub(super) const WALLETS: usize = 32;
/// The only reason for which a payment may fail.
pub(super) const NOT_APPROVED: &str = "not approved";
const APPROVAL_TIMEOUT: Duration = Duration::from_secs(2);
const FORWARD_MILLIS_MAX: u64 = 1000;

/// One key of the workload, or both halves of a pair.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Row {
    pub(super) table: Table,
}

impl Actor for Row {
    const NAME: &str = "row";
    type Message = Vec<Write>;
    type Reply = Vec<Value>;

    fn handle_commit(&mut self, _: &mut ActorContext<Self>, writes: Vec<Write>) -> Vec<Value> {
        writes.into_iter().map(|write| self.table.write(write)).collect()
    }
}

/// Forwards a share of each deposit to the next wallet, so a lost or doubled timer or message changes a balance.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Wallet {
    pub(super) cents: i64,
    pub(super) deposits: u64,
    pub(super) shares_sent: u64,
    pub(super) shares_received: u64,
}

#[derive(Serialize, Deserialize)]
pub(super) enum WalletMessage {
    /// A negative amount undoes a deposit, including its share.
    Deposit(i64),
    Forward(i64),
    Receive {
        sequence: u64,
        cents: i64,
    },
}

pub(super) fn next_wallet(wallet: usize) -> usize {
    (wallet + 1) % WALLETS
}

/// Returns the part of a deposit that goes to the next wallet.
pub(super) fn share(cents: i64) -> i64 {
    cents / 2
}

impl Actor for Wallet {
    const NAME: &str = "wallet";
    type Message = WalletMessage;
    type Reply = ();

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: WalletMessage) {
        match message {
            WalletMessage::Deposit(cents) => {
                let delay = Duration::from_millis(cx.random() % FORWARD_MILLIS_MAX);
                cx.set_timer(
                    self.deposits.to_string(),
                    delay,
                    WalletMessage::Forward(share(cents)),
                );
                self.deposits += 1;
                self.cents += cents;
            }
            WalletMessage::Forward(cents) => {
                let next = next_wallet(cx.key().parse().expect("wallets are numbered"));
                cx.send::<Self>(
                    next.to_string(),
                    WalletMessage::Receive { sequence: self.shares_sent, cents },
                );
                self.shares_sent += 1;
                self.cents -= cents;
            }
            WalletMessage::Receive { sequence, cents } => {
                // The panic leaves a dead letter, which fails the run.
                assert_eq!(sequence, self.shares_received, "a message is out of order");
                self.shares_received += 1;
                self.cents += cents;
            }
        }
    }
}

/// Moves money from the bank into a wallet. The id is the workflow's key.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Payment {
    pub(super) id: u64,
    pub(super) wallet: usize,
    pub(super) cents: i64,
}

impl Workflow for Payment {
    const NAME: &str = "payment";
    /// Whether the payment is approved.
    type Signal = bool;
    type Output = ();
}

impl Payment {
    pub(super) async fn run(
        self,
        cx: WorkflowContext<Self>,
        bank: Arc<Bank>,
        broken: Option<Broken>,
    ) -> Result<(), WorkflowError> {
        let refunding = bank.clone();
        let charge = self.book(&cx, bank.clone(), Kind::Charge);
        charge.undo(&cx, move |cx, _| self.book(&cx, refunding, Kind::Refund)).await?;

        let mut deposit = self.deposit(&cx, self.cents);
        if broken != Some(Broken::MissingUndo) {
            deposit = deposit.undo(&cx, move |cx, _| self.deposit(&cx, -self.cents));
        }
        deposit.await?;

        if cx.signal(APPROVAL_TIMEOUT).await? != Some(true) {
            return Err(NOT_APPROVED.into());
        }

        self.book(&cx, bank, Kind::Settle).await?;
        cx.commit();
        Ok(())
    }

    fn book(self, cx: &WorkflowContext<Self>, bank: Arc<Bank>, kind: Kind) -> Pending<()> {
        let booking = Booking { kind, payment: self };
        cx.step_with(kind.name(), booking, move |booking, attempt| bank.book(booking, attempt.key))
    }

    fn deposit(self, cx: &WorkflowContext<Self>, cents: i64) -> Pending<()> {
        cx.call::<Wallet>(self.wallet.to_string(), WalletMessage::Deposit(cents))
    }
}
