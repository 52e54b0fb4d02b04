//! The actor of the examples in this documentation.

use super::prelude::*;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Account {
    pub cents: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Message {
    Deposit(u64),
    Remind,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Changed {
    pub cents: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Mail {
    pub to: String,
}

impl Actor for Account {
    const NAME: &str = "account";
    type Message = Message;
    type Reply = u64;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> u64 {
        match message {
            Message::Deposit(cents) => self.cents += cents,
            Message::Remind => cx.effect(Mail { to: cx.key().into() }),
        }
        cx.publish(Changed { cents: self.cents });
        self.cents
    }
}

impl Publish for Account {
    type Event = Changed;
}

impl Effect for Mail {
    const NAME: &str = "mail";
    type Actor = Account;
    type Output = ();
}
