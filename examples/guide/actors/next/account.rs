//! The account of chapters 3 to 5.
use std::time::Duration;
use vsr_actor::actors::prelude::*;

pub type Bank = Actors<Account, 1>;

#[derive(Default, Serialize, Deserialize)]
pub struct Account {
    pub cents: u64,
    pub paid_in: u64,
    pub paid_out: u64,
    #[serde(default)]
    pub is_frozen: bool,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Message {
    Deposit(u64),
    Pay { to: String, cents: u64 },
    PayLater { name: String, after: Duration, to: String, cents: u64 },
    Withdraw { iban: String, cents: u64 },
    Freeze,
    // Callers do not send these two.
    Credit(u64),
    Refund(u64),
}

impl Actor for Account {
    const NAME: &str = "account";
    type Message = Message;
    type Reply = Result<u64, String>;

    fn introduced_in(message: &Message) -> u32 {
        if *message == Message::Freeze { 1 } else { 0 }
    }

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> Self::Reply {
        match message {
            Message::Deposit(cents) => {
                self.cents += cents;
                self.paid_in += cents;
            }
            Message::Pay { to, cents } => {
                self.debit(cents)?;
                cx.send::<Account>(to, Message::Credit(cents));
            }
            Message::PayLater { name, after, to, cents } => {
                cx.set_timer(name, after, Message::Pay { to, cents });
            }
            Message::Withdraw { iban, cents } => {
                self.debit(cents)?;
                self.paid_out += cents;
                cx.effect(Payout { iban, cents });
            }
            Message::Freeze => self.is_frozen = true,
            Message::Credit(cents) => self.cents += cents,
            Message::Refund(cents) => {
                self.cents += cents;
                self.paid_out -= cents;
            }
        }
        cx.publish(Balance(self.cents));
        Ok(self.cents)
    }
}

impl Account {
    fn debit(&mut self, cents: u64) -> Result<(), String> {
        if self.is_frozen {
            return Err("the account is frozen".into());
        }
        self.cents = self.cents.checked_sub(cents).ok_or("not enough money")?;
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

    fn into_message(self, result: Result<bool, GaveUp>) -> Option<Message> {
        (result == Ok(false)).then_some(Message::Refund(self.cents))
    }
}

#[derive(Serialize, Deserialize)]
pub struct Balance(pub u64);

impl Publish for Account {
    type Event = Balance;
}
