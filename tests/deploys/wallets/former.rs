//! The server of the wallets before they had transactions. Only `.ci/former` builds it, with the library of 0.1.5 or later.
//!
//! The variable `WALLETS_VERSION` selects its version, so that today's server is a deploy with or without a new one.

#[path = "actors/stored.rs"]
mod stored;

use std::{env, process::ExitCode, time::Duration};
use stored::{CENTS_MAX, Notice, Refused, Voucher, Wallet};
use vsr_server::prelude::*;

#[actor(name = "wallet")]
impl Wallet {
    #[message]
    fn deposit(&mut self, cents: u64) -> Result<u64, Refused> {
        if self.cents + cents > CENTS_MAX {
            return Err(Refused::Full);
        }

        self.cents += cents;
        Ok(self.cents)
    }

    #[message]
    fn deposit_by_timer(&mut self, cx: &mut ActorContext<Self>, cents: u64) {
        cx.set_timer("deposit", Duration::ZERO, Deposit { cents }.into());
    }

    #[message]
    fn notified(&mut self) {
        self.notices += 1;
    }

    #[index]
    fn by_balance(&self) -> Option<u64> {
        Some(self.cents)
    }
}

fn serve<const VERSION: u32>() -> ExitCode {
    let effects = Effects::new().on(|_: Notice, _| async { Ok(()) });
    Server::<Actors<(Wallet, Voucher), VERSION>>::with_actors("deploy-wallets", effects).run()
}

fn main() -> ExitCode {
    match env::var("WALLETS_VERSION").as_deref() {
        Ok("0") => serve::<0>(),
        Ok("1") => serve::<1>(),
        other => panic!("WALLETS_VERSION must be 0 or 1, but is {other:?}"),
    }
}
