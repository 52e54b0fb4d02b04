use crate::{
    account::{Debit, Deposit, Refused},
    wire::{Wire, wire},
};
use std::time::Duration;
use vsr_server::prelude::*;

pub const DAY: Duration = Duration::from_secs(24 * 3600);

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Payout {
    pub account: String,
    pub payee: String,
    pub cents: u64,
}

#[saga(name = "payout", signal = bool)] // the signal is the reviewer's verdict
impl Payout {
    const IGNORES_UNREAD_SIGNALS: bool = true; // a late verdict needs no operator

    pub async fn run(self, mut cx: Saga<Self>) -> Result<String, Aborted> {
        let Self { account, payee, cents } = self;
        let debit = invoke(&account, Debit { cents });
        let refund = move |fee| invoke(account, Deposit { cents: cents + fee });
        let taken = cx.undoable(debit, |taken| refund(taken.fee)).await?;

        if taken.needs_approval && cx.signal(3 * DAY).await? != Some(true) {
            return cx.abort(Refused::NotApproved);
        }
        cx.irreversible(step("wire", Wire { payee, cents }, wire)).await
    }
}
