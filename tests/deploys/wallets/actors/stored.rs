//! What the wallets of today and of 0.1.5 share. It may use only the API of that release.

use super::{Notified, WalletMessage};
use std::time::Duration;
use vsr_server::prelude::*;

/// A wallet refuses a deposit that would take it above this balance.
pub(crate) const CENTS_MAX: u64 = 1000;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Wallet {
    pub(crate) cents: u64,
    /// The number of results that its effects have delivered.
    pub(crate) notices: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Refused {
    NoMoney,
    Full,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Notice;

impl Effect for Notice {
    const NAME: &str = "notice";
    type Actor = Wallet;
    type Output = ();

    fn into_message(self, result: Result<(), GaveUp>) -> Option<WalletMessage> {
        result.ok().map(|()| Notified.into())
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Voucher {
    cents: u64,
    pub(crate) reminders: u64,
}

#[actor(name = "voucher")]
impl Voucher {
    #[message]
    pub(crate) fn issue(&mut self, cx: &mut ActorContext<Self>, cents: u64) {
        self.cents = cents;
        cx.set_timer("reminder", Duration::ZERO, Remind.into());
    }

    #[message]
    fn remind(&mut self) {
        self.reminders += 1;
    }

    #[message]
    pub(crate) fn redeem(&mut self, cx: &mut ActorContext<Self>) -> u64 {
        cx.delete();
        self.cents
    }

    #[index]
    pub(crate) fn by_value(&self) -> Option<u64> {
        Some(self.cents)
    }
}
