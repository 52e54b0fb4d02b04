//! A bank with one group for each set of tenants. `docs/scaling.md` explains the design.
//!
//! Read [`account`], [`transfer`], [`debit`] and [`credit`] first, which have all the rules about money.

pub mod account;
pub mod credit;
pub mod debit;
mod followed;
pub mod groups;
pub mod reconcile;
mod recorded;
pub mod refusal;
mod router;
mod settings;
pub mod table;
mod table_file;
pub mod transfer;
pub mod values;

use account::{Account, Balance, Deposit, Open, Pay, Tenant};
use credit::Credit;
use debit::Outgoing;
use refusal::Refusal;
use settings::Settings;
use transfer::Transfer;
use vsr_server::{Program, prelude::*};

/// The actor types of each group.
pub type Types = (Tenant, Account, Outgoing, Credit, Run<Transfer>);

pub type Bank = Actors<Types>;

/// Returns the program, whose command `serve` runs a replica, and whose command `route` runs the router.
pub fn server() -> Server<Bank> {
    let effects =
        |_program: &Program, settings: Settings| Ok(Bank::workflows(settings.followed_groups()?));

    Server::with_effects_from("tenants", effects)
        .about("A bank with one group for each set of tenants")
        .version(env!("CARGO_PKG_VERSION"))
        .gateway(gateway())
        .command("route", router::command)
        .command("reconcile", reconcile::command)
}

/// `Admit`, `Debit`, `Take` and `Apply` are not listed, so no caller can claim a tenant or make half of a transfer.
fn gateway() -> Gateway {
    Gateway::new("tenants")
        .strict()
        .try_invoke::<Open>()
        .try_invoke::<Deposit>() // it creates money, so grant it to no tenant
        .try_invoke::<Pay>()
        .query::<Account, Balance>()
        .workflow::<Transfer>()
        .workflow_reason::<Transfer, Refusal>()
        .without("transfer/signal")
        .without("transfer/cancel")
}
