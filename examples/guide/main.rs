mod account;
mod payout;
mod provider;
#[cfg(test)]
mod tests;
mod transfer;
mod wire;

use account::{Account, Balance, Deposit, Open, Pay, Refused};
use payout::Payout;
use provider::{Provider, Remit};
use transfer::{Plan, Transfer, send_mail};
use vsr_server::prelude::*;

type Bank = Actors<(Account, Provider, Transfer, Run<Payout>)>;

fn main() -> std::process::ExitCode {
    let gateway = Gateway::new("bank")
        .strict()
        .invoke::<Open>()
        .try_invoke::<Deposit>()
        .try_invoke::<Pay>()
        .query::<Account, Balance>()
        .try_invoke::<Remit>()
        .invoke::<Plan>()
        .workflow::<Payout>()
        .workflow_reason::<Payout, Refused>();
    let effects = Bank::workflows(()).on(send_mail);

    Server::<Bank>::with_actors("bank", effects).gateway(gateway).run()
}
