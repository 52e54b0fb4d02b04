//! The release before `bank`, with a hand-written account and payout.
#![expect(deprecated, reason = "workflows with undo actions must keep working")]

use crate::{DAY, MINUTE};
use vsr_actor::actors::{prelude::*, workflows::*};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Account {
    cents: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Message {
    Deposit(u64),
    Debit { amount: u64 },
    Interest(u64, u64),
    Double,
    Schedule,
}

impl Actor for Account {
    const NAME: &str = "account";
    type Message = Message;
    type Reply = Result<u64, String>;

    fn handle_commit(&mut self, cx: &mut ActorContext<Self>, message: Message) -> Self::Reply {
        match message {
            Message::Deposit(cents) => self.cents += cents,
            Message::Debit { amount } => {
                self.cents = self.cents.checked_sub(amount).ok_or("not enough money")?;
            }
            Message::Interest(times, per) => self.cents += self.cents * times / per,
            Message::Double => self.cents *= 2,
            Message::Schedule => {
                cx.set_timer("deposit", MINUTE, Message::Deposit(60));
                cx.set_timer("debit", 2 * MINUTE, Message::Debit { amount: 10 });
                cx.set_timer("interest", 3 * MINUTE, Message::Interest(1, 10));
                cx.set_timer("double", 4 * MINUTE, Message::Double);
            }
        }
        Ok(self.cents)
    }
}

impl<R> WorkflowList<R> for Account {}

#[derive(Serialize, Deserialize)]
pub(crate) struct Payout(pub(crate) u64);

impl Workflow for Payout {
    const NAME: &str = "payout";
    type Signal = bool;
    type Output = String;
}

impl WorkflowCode<()> for Payout {
    async fn code(self, cx: WorkflowContext<Self>, (): ()) -> Result<String, WorkflowError> {
        let Self(cents) = self;
        let debit = cx.call::<Account>("ada", Message::Debit { amount: cents });
        debit.undo(&cx, move |cx, _| cx.call::<Account>("ada", Message::Deposit(cents))).await??;
        cx.send::<Ledger>("payouts", Close.into()).await?;

        if cx.signal(DAY).await? != Some(true) {
            return Err("not approved".into());
        }
        cx.step_with("wire", cents, async |_, attempt| Err(attempt.key.into())).await
    }
}

/// The later release shows how it has read each message.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Ledger {
    lines: Vec<String>,
}

#[vsr_actor::actor(name = "ledger")]
impl Ledger {
    #[message]
    pub(crate) fn transfer(&mut self, _from: u64, _to: u64, cents: u64) -> u64 {
        cents
    }

    #[message]
    pub(crate) fn post(&mut self, cents: u64) -> u64 {
        cents
    }

    #[message]
    pub(crate) fn correct(&mut self, amount: u64) -> u64 {
        amount
    }

    #[message]
    pub(crate) fn close(&mut self) {}

    #[message]
    pub(crate) fn count(&mut self) -> u64 {
        7
    }

    #[message]
    pub(crate) fn forgotten(&mut self) {}

    #[message]
    #[expect(clippy::boxed_local, reason = "the enum of messages contains this one")]
    pub(crate) fn later(&mut self, cx: &mut ActorContext<Self>, message: Box<LedgerMessage>) {
        self.lines.push("opened".into());
        cx.set_timer("later", MINUTE, *message);
    }
}
