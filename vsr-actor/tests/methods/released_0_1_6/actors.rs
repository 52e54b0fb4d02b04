//! The code that has written the fixture. Its stored names and the operations of its saga must not change.

use super::provider::post;
use crate::{DAY, MINUTE};
use std::{cell::Cell, time::Duration};
use vsr_actor::actors::{
    prelude::*,
    workflows::saga::{Aborted, Saga, Step, invoke, step},
};

/// A purse refuses a credit that would take it above this balance.
pub(super) const CENTS_MAX: u64 = 10_000;

/// What each purchase costs.
pub(super) const PRICE: u64 = 100;

/// What the shop pays the carrier for each parcel.
pub(super) const POSTAGE: u64 = 7;

/// A payment with this memo exceeds [`HANDLER_TIMEOUT`].
pub(super) const HANG: &str = "hang";
pub(super) const HANDLER_TIMEOUT: Duration = Duration::from_millis(200);

thread_local! {
    /// Stands for a deploy that raises the price. In virtual time, sagas run on the test's thread.
    pub(super) static SURCHARGE: Cell<u64> = const { Cell::new(0) };
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Purse {
    pub(super) cents: u64,
    /// The sum of the wires that the provider has confirmed.
    pub(super) wired: u64,
}

#[vsr_actor::actor(name = "purse")]
impl Purse {
    #[transaction]
    pub(super) fn credit(&mut self, cents: u64) -> Result<u64, String> {
        self.cents += cents;
        if self.cents > CENTS_MAX { Err("full".into()) } else { Ok(self.cents) }
    }

    #[transaction]
    pub(super) fn pay(
        &mut self,
        tx: &mut Transaction<Self>,
        to: String,
        cents: u64,
        memo: String,
    ) -> Result<u64, String> {
        if memo == HANG {
            std::thread::sleep(2 * HANDLER_TIMEOUT);
        }

        self.debit(cents)?;
        tx.invoke(to, Credit { cents })?;
        Ok(self.cents)
    }

    #[transaction]
    pub(super) fn withdraw(
        &mut self,
        tx: &mut Transaction<Self>,
        cents: u64,
    ) -> Result<u64, String> {
        tx.effect(Wire { cents });
        self.debit(cents)
    }

    /// Spends `cents` in each of four ways, and starts a purchase. It refuses only after all of that.
    #[transaction]
    pub(super) fn spend(
        &mut self,
        tx: &mut Transaction<Self>,
        name: String,
        cents: u64,
    ) -> Result<u64, String> {
        tx.invoke("by-call", Credit { cents })?;
        tx.tell("by-message", Receive { cents });
        tx.set_timer(&name, MINUTE, payment("by-timer", cents).into());
        tx.effect(Wire { cents });
        #[expect(deprecated, reason = "release 0.1.6 has this call")]
        tx.start(name, Purchase::default());

        // The timer debits its own share.
        self.debit(3 * cents)
    }

    #[message]
    fn receive(&mut self, cents: u64) {
        self.cents += cents;
    }

    #[message(since = 1)]
    fn confirm(&mut self, cents: u64) {
        self.wired += cents;
    }

    fn debit(&mut self, cents: u64) -> Result<u64, String> {
        self.cents = self.cents.checked_sub(cents).ok_or("not enough money")?;
        Ok(self.cents)
    }
}

pub(super) fn payment(to: &str, cents: u64) -> Pay {
    Pay { to: to.into(), cents, memo: String::new() }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Wire {
    cents: u64,
}

impl Effect for Wire {
    const NAME: &str = "wire";
    type Actor = Purse;
    type Output = ();

    fn into_message(self, result: Result<(), GaveUp>) -> Option<PurseMessage> {
        result.ok().map(|()| Confirm { cents: self.cents }.into())
    }
}

pub(super) async fn wire(wire: Wire, attempt: Attempt) -> Result<(), EffectError> {
    post("wire", wire.cents, attempt).await
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Purchase {
    pub(super) memo: String,
}

#[vsr_actor::saga(name = "purchase", signal = bool)]
impl Purchase {
    async fn run(self, mut cx: Saga<Self>) -> Result<u64, Aborted> {
        let cents = PRICE + SURCHARGE.get();
        let debit = invoke("ada", Pay { memo: self.memo, ..payment("shop", cents) });
        cx.undoable(debit, move |_| invoke("shop", payment("ada", cents))).await?;

        let insurance = request("insure");
        cx.undoable(insurance, |()| request("cancel")).await?;

        if cx.signal(DAY).await? != Some(true) {
            return cx.abort("not approved");
        }

        cx.irreversible(request("ship")).await?;
        cx.irreversible(invoke("shop", payment("carrier", POSTAGE))).await?;
        Ok(cents)
    }
}

fn request(name: &'static str) -> Step<()> {
    step(name, PRICE, move |cents, attempt| post(name, cents, attempt))
}
