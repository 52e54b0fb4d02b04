//! The types of `earlier`, ported to methods or changed.
#![expect(deprecated, reason = "workflows with undo actions must keep working")]

use crate::{DAY, MINUTE};
use tokio::time::sleep;
use vsr_actor::actors::{prelude::*, workflows::*};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) cents: u64,
}

#[vsr_actor::actor(name = "account")]
impl Account {
    #[message(positional)]
    pub(crate) fn deposit(&mut self, cents: u64) -> Result<u64, String> {
        self.cents += cents;
        Ok(self.cents)
    }

    #[message]
    pub(crate) fn debit(&mut self, amount: u64) -> Result<u64, String> {
        assert_ne!(amount, 13, "a bug");
        self.cents = self.cents.checked_sub(amount).ok_or("not enough money")?;
        Ok(self.cents)
    }

    #[message(positional)]
    fn interest(&mut self, times: u64, per: u64) {
        self.cents += self.cents * times / per;
    }

    #[message(positional)]
    fn double(&mut self) {
        self.cents *= 2;
    }

    #[message(since = 1)]
    pub(crate) fn pull(&mut self, cx: &mut ActorContext<Self>, from: String, cents: u64) {
        cx.ask::<Self>(from, Debit { amount: cents }.into(), Pulled { cents }.into());
    }

    #[message(since = 1)]
    fn pulled(&mut self, cx: &mut ActorContext<Self>, cents: u64) {
        if let Some(Ok(Ok(_left))) = cx.reply_to::<Debit>() {
            self.cents += cents;
            cx.tell("pulls", Close { reason: cx.key().into() });
        }
    }

    #[message(since = 1)]
    pub(crate) fn pay_out(&self, cx: &mut ActorContext<Self>) {
        cx.start(cx.key(), Payout(self.cents));
    }

    #[query]
    pub(crate) fn covers(&self, cents: u64) -> bool {
        self.cents >= cents
    }

    #[index]
    pub(crate) fn by_balance(&self) -> [u64; 1] {
        [self.cents]
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Payout(pub(crate) u64);

#[vsr_actor::workflow(name = "payout", signal = bool, state = Option<String>)]
impl Payout {
    #[update]
    pub(crate) fn assign(reviewer: &mut Option<String>, name: String) -> Result<(), String> {
        reviewer.replace(name).map_or(Ok(()), Err)
    }

    #[query]
    pub(crate) fn amount(run: &Run<Self>) -> Option<u64> {
        run.input().map(|payout| payout.0)
    }

    #[index]
    pub(crate) fn by_reviewer(run: &Run<Self>) -> Option<String> {
        run.state().flatten()
    }

    pub(crate) async fn run(
        self,
        cx: WorkflowContext<Self>,
        bank: &'static str,
    ) -> Result<String, WorkflowError> {
        let Self(cents) = self;
        let debit = cx.invoke("ada", Debit { amount: cents });
        debit.undo(&cx, move |cx, _| cx.invoke("ada", Deposit { cents })).await??;
        cx.tell("payouts", Close { reason: String::new() }).await?;

        if cx.signal(DAY).await? != Some(true) {
            return Err("not approved".into());
        }
        cx.step_with("wire", cents, move |_, attempt| wire(bank, attempt)).await
    }
}

async fn wire(bank: &str, attempt: Attempt) -> Result<String, EffectError> {
    sleep(MINUTE / 20).await;
    Ok(format!("{bank} {}", attempt.key))
}

/// The ledger under another name, with its methods in another order.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Book {
    pub(crate) lines: Vec<String>,
}

#[vsr_actor::actor(name = "ledger")]
impl Book {
    #[message(since = 1)]
    pub(crate) fn count_in_words(&mut self) -> String {
        "none".into()
    }

    /// A mistake: an incompatible reply needs a new method.
    #[message]
    pub(crate) fn count(&mut self) -> Result<u64, String> {
        Ok(0)
    }

    #[message]
    pub(crate) fn close(&mut self, #[serde(default)] reason: String) {
        self.lines.push(format!("close {reason:?}"));
    }

    #[message]
    pub(crate) fn correct(
        &mut self,
        #[serde(rename = "amount")] cents: u64,
        #[serde(default)] fee: u64,
    ) -> u64 {
        self.write(format!("correct {cents} {fee}"))
    }

    #[message(name = "Post")]
    pub(crate) fn enter(&mut self, cents: u64) -> u64 {
        self.write(format!("enter {cents}"))
    }

    #[message]
    pub(crate) fn transfer(&mut self, _cents: u64, to: u64, from: u64) -> u64 {
        self.write(format!("transfer {from} {to}"))
    }

    fn write(&mut self, line: String) -> u64 {
        self.lines.push(line);
        0
    }
}
