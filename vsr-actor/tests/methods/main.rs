//! Actors and workflows that the attributes write, in virtual time.
//!
//! Each `Actors<..>` compiles a whole replica, so all tests share the two that are listed here.

mod bank;
mod calls;
mod earlier;
mod released_0_1_6;
mod stored;
mod supervised;
mod syntax;
mod test_kits;
mod transactions;

use std::time::Duration;
use transactions::{hangs::Worker, wallet::Wallet};
use vsr_actor::actors::{prelude::*, workflows::Run};

const DAY: Duration = Duration::from_secs(86_400);
const MINUTE: Duration = Duration::from_secs(60);

type Earlier = Actors<(earlier::Account, earlier::Ledger, Run<earlier::Payout>)>;
type Bank = Actors<
    (bank::Account, bank::Book, Run<bank::Payout>, Wallet, Worker, released_0_1_6::Types),
    1,
>;
