//! The account of chapters 3 to 5.
use std::time::Duration;
use vsr_server::prelude::*;

pub type Bank = Actors<(Account, Transfer), 1>;

#[derive(Default, Serialize, Deserialize)]
pub struct Account {
    pub cents: u64,
    pub paid_in: u64,
    pub paid_out: u64,
    pub bad_email: Option<String>,
    #[serde(default)]
    pub is_frozen: bool,
}

#[actor(name = "account", event = Balance, derive(Debug))]
impl Account {
    #[transaction]
    pub fn deposit(&mut self, tx: &mut Transaction<Self>, cents: u64) -> Result<(), String> {
        self.paid_in = self.paid_in.checked_add(cents).ok_or("too much money")?;
        self.credit(tx, cents)
    }

    #[transaction]
    pub fn pay(
        &mut self,
        tx: &mut Transaction<Self>,
        to: String,
        cents: u64,
    ) -> Result<(), String> {
        if to == tx.key() {
            return Err("an account cannot pay itself".into());
        }

        self.debit(tx, cents)?;
        tx.invoke(to, Credit { cents })
    }

    #[transaction]
    pub fn withdraw(
        &mut self,
        tx: &mut Transaction<Self>,
        email: String,
        cents: u64,
    ) -> Result<(), String> {
        self.debit(tx, cents)?;
        self.paid_out = self.paid_out.checked_add(cents).ok_or("too much money")?;
        tx.effect(Receipt { email, cents });
        Ok(())
    }

    #[message(since = 1)]
    pub fn freeze(&mut self) {
        self.is_frozen = true;
    }

    // Callers do not send these two, so they are not `pub`.
    #[transaction]
    fn credit(&mut self, tx: &mut Transaction<Self>, cents: u64) -> Result<(), String> {
        self.cents = self.cents.checked_add(cents).ok_or("too much money")?;
        tx.publish(Balance(self.cents));
        Ok(())
    }

    #[message]
    fn bounced(&mut self, email: String) {
        self.bad_email = Some(email);
    }

    // Without a mark, this is an ordinary method.
    fn debit(&mut self, tx: &mut Transaction<Self>, cents: u64) -> Result<(), String> {
        if self.is_frozen {
            return Err("the account is frozen".into());
        }
        self.cents = self.cents.checked_sub(cents).ok_or("not enough money")?;
        tx.publish(Balance(self.cents));
        Ok(())
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Transfer {
    pub outcome: Option<Result<(), String>>,
}

#[actor(name = "transfer", derive(Debug))]
impl Transfer {
    #[message]
    pub fn plan(&mut self, cx: &mut ActorContext<Self>, after: Duration, from: String, pay: Pay) {
        self.outcome = None;
        cx.set_timer("due", after, Settle { from, pay }.into());
    }

    #[transaction]
    fn settle(&mut self, tx: &mut Transaction<Self>, from: String, pay: Pay) -> Result<(), String> {
        self.outcome = Some(tx.invoke(from, pay));
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
pub struct Receipt {
    pub email: String,
    pub cents: u64,
}

impl Effect for Receipt {
    const NAME: &str = "receipt";
    type Actor = Account;
    /// Whether the mail service has accepted the address.
    type Output = bool;

    fn into_message(self, result: Result<bool, GaveUp>) -> Option<AccountMessage> {
        (result == Ok(false)).then_some(Bounced { email: self.email }.into())
    }
}

#[derive(Serialize, Deserialize)]
pub struct Balance(pub u64);
