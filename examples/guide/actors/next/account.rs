//! The account of chapters 3 to 5.
use std::time::Duration;
use vsr_server::prelude::*;

pub type Bank = Actors<Account, 1>;

#[derive(Default, Serialize, Deserialize)]
pub struct Account {
    pub cents: u64,
    pub paid_in: u64,
    pub paid_out: u64,
    #[serde(default)]
    pub is_frozen: bool,
}

#[actor(name = "account", event = Balance, derive(Debug, PartialEq))]
impl Account {
    #[message]
    pub fn deposit(&mut self, cx: &mut ActorContext<Self>, cents: u64) {
        self.paid_in += cents;
        self.credit(cx, cents);
    }

    #[message]
    pub fn pay(
        &mut self,
        cx: &mut ActorContext<Self>,
        to: String,
        cents: u64,
    ) -> Result<(), String> {
        self.debit(cx, cents)?;
        cx.tell(to, Credit { cents });
        Ok(())
    }

    #[message]
    pub fn pay_later(
        &mut self,
        cx: &mut ActorContext<Self>,
        name: String,
        after: Duration,
        payment: Pay,
    ) {
        cx.set_timer(name, after, payment.into());
    }

    #[message]
    pub fn withdraw(
        &mut self,
        cx: &mut ActorContext<Self>,
        iban: String,
        cents: u64,
    ) -> Result<(), String> {
        self.debit(cx, cents)?;
        self.paid_out += cents;
        cx.effect(Payout { iban, cents });
        Ok(())
    }

    #[message(since = 1)]
    pub fn freeze(&mut self) {
        self.is_frozen = true;
    }

    // Callers do not send these two, so they are not `pub`.
    #[message]
    fn credit(&mut self, cx: &mut ActorContext<Self>, cents: u64) {
        self.cents += cents;
        cx.publish(Balance(self.cents));
    }

    #[message]
    fn refund(&mut self, cx: &mut ActorContext<Self>, cents: u64) {
        self.paid_out -= cents;
        self.credit(cx, cents);
    }

    // Without a mark, this is an ordinary method.
    fn debit(&mut self, cx: &mut ActorContext<Self>, cents: u64) -> Result<(), String> {
        if self.is_frozen {
            return Err("the account is frozen".into());
        }
        self.cents = self.cents.checked_sub(cents).ok_or("not enough money")?;
        cx.publish(Balance(self.cents));
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
pub struct Payout {
    pub iban: String,
    pub cents: u64,
}

impl Effect for Payout {
    const NAME: &str = "payout";
    type Actor = Account;
    /// Whether the other bank has accepted the money.
    type Output = bool;

    fn into_message(self, result: Result<bool, GaveUp>) -> Option<AccountMessage> {
        (result == Ok(false)).then_some(Refund { cents: self.cents }.into())
    }
}

#[derive(Serialize, Deserialize)]
pub struct Balance(pub u64);
