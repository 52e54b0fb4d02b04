//! Wallets with transactions. Each refuses as late as it can, so that there is something to roll back.

pub(crate) mod stored;

use std::time::Duration;
use stored::{CENTS_MAX, Issue, Notice, Redeem, Refused, Voucher, Wallet};
use vsr_server::prelude::*;

pub(crate) type Wallets = Actors<(Wallet, Voucher), 1>;

#[actor(name = "wallet")]
impl Wallet {
    /// The former server has this method as a `#[message]`.
    #[transaction]
    pub(crate) fn deposit(&mut self, cents: u64) -> Result<u64, Refused> {
        self.cents += cents;
        if self.cents > CENTS_MAX { Err(Refused::Full) } else { Ok(self.cents) }
    }

    #[message]
    pub(crate) fn deposit_by_timer(&mut self, cx: &mut ActorContext<Self>, cents: u64) {
        cx.set_timer("deposit", Duration::ZERO, Deposit { cents }.into());
    }

    #[transaction(since = 1)]
    pub(crate) fn pay(
        &mut self,
        tx: &mut Transaction<Self>,
        to: String,
        cents: u64,
    ) -> Result<u64, Refused> {
        self.debit(cents)?;
        tx.invoke(&to, Deposit { cents })?;
        Ok(self.cents)
    }

    #[transaction(since = 1)]
    pub(crate) fn buy_voucher(
        &mut self,
        tx: &mut Transaction<Self>,
        code: String,
        cents: u64,
    ) -> Result<(), Refused> {
        tx.invoke(&code, Issue { cents });
        tx.effect(Notice);
        self.debit(cents)
    }

    /// Deletes an actor between the effects of two others, because all replicas must give those the same ids.
    #[transaction(since = 1)]
    pub(crate) fn give_voucher(
        &mut self,
        tx: &mut Transaction<Self>,
        code: String,
        to: String,
    ) -> Result<u64, Refused> {
        tx.effect(Notice);
        let cents = tx.invoke(&code, Redeem);
        tx.invoke(&to, Notify);
        tx.invoke(&to, Deposit { cents })
    }

    #[message(since = 1)]
    fn notify(&mut self, cx: &mut ActorContext<Self>) {
        cx.effect(Notice);
    }

    #[message]
    fn notified(&mut self) {
        self.notices += 1;
    }

    #[index]
    pub(crate) fn by_balance(&self) -> Option<u64> {
        Some(self.cents)
    }

    fn debit(&mut self, cents: u64) -> Result<(), Refused> {
        self.cents = self.cents.checked_sub(cents).ok_or(Refused::NoMoney)?;
        Ok(())
    }
}
