//! The workload, and the plain state machine that the actors are compared with.

use crate::group::said;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use vsr_actor::{Client, Commit, StateMachine};
use vsr_benches::callers::Caller;

/// The state of one key, in the plain state machine and as an actor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Account {
    pub(super) cents: i64,
    /// The number of deposits and debits. It shows lost or doubled messages even if their sums cancel out.
    pub(super) changes: u64,
    /// The number of timers that have fired.
    pub(super) reminders: u64,
}

impl Account {
    /// Adds to the balance. Overdrafts are allowed, so that every call does the same work.
    pub(super) fn add(&mut self, cents: i64) {
        self.cents += cents;
        self.changes += 1;
    }
}

pub(super) fn key(number: u64) -> String {
    format!("account-{number}")
}

/// Selects two different keys. There must be at least two accounts.
pub(super) fn two_keys(random: u64, accounts: u64) -> (String, String) {
    let from = random % accounts;
    let distance = 1 + (random >> 32) % (accounts - 1);
    (key(from), key((from + distance) % accounts))
}

/// The sums over all accounts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Totals {
    pub(super) accounts: u64,
    pub(super) cents: i64,
    pub(super) changes: u64,
    pub(super) reminders: u64,
}

impl Totals {
    /// Returns the totals after a number of deposits of one cent.
    pub(super) fn after_deposits(accounts: u64, deposits: u64) -> Self {
        Self { accounts, cents: deposits as i64, changes: deposits, reminders: 0 }
    }

    pub(super) fn with(self, account: &Account) -> Self {
        Self {
            accounts: self.accounts + 1,
            cents: self.cents + account.cents,
            changes: self.changes + account.changes,
            reminders: self.reminders + account.reminders,
        }
    }
}

/// A state machine that holds accounts.
pub(super) trait WithTotals: StateMachine + Default {
    /// Tells a backup's process which state machine to run.
    const NAME: &str;

    fn totals(&self) -> Totals;

    /// Returns the last erasure that this replica has finished.
    fn erased_through(&self) -> Option<u64> {
        None
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Plain(HashMap<String, Account>);

#[derive(Serialize, Deserialize)]
pub(super) struct Deposit {
    pub(super) key: String,
    pub(super) cents: i64,
}

impl StateMachine for Plain {
    type Operation = Deposit;
    type Reply = i64;

    fn handle_commit(&mut self, _: &Commit, deposit: Deposit) -> i64 {
        let account = self.0.entry(deposit.key).or_default();
        account.add(deposit.cents);
        account.cents
    }
}

impl WithTotals for Plain {
    const NAME: &str = "plain";

    fn totals(&self) -> Totals {
        self.0.values().fold(Totals::default(), Totals::with)
    }
}

/// Deposits one cent into an account of the plain state machine.
#[derive(Clone)]
pub(super) struct PlainCustomer {
    pub(super) client: Client<Plain>,
    pub(super) accounts: u64,
}

impl Caller for PlainCustomer {
    async fn call(&mut self, random: u64) -> Result<(), String> {
        let deposit = Deposit { key: key(random % self.accounts), cents: 1 };
        self.client.request(deposit).await.map(drop).map_err(said)
    }
}
