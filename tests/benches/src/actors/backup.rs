//! The process of a backup, which can run the state machine of any benchmark.

use super::{
    accounts::{Plain, WithTotals},
    bank::Bank,
    carts::Carts,
    disk::Orders,
    documents::Documents,
    effects::Shops,
    indexes::Tickets,
    migration::Wallets,
    replicas::answer,
    transactions::Books,
    workflows::Chains,
};
use vsr_benches::deployment::{self, Fallible, serve_backup};

#[derive(Debug, clap::Args)]
pub(crate) struct Backup {
    /// The name of the state machine.
    #[arg(value_parser = [Plain::NAME, Bank::NAME, Books::NAME, Carts::NAME, Documents::NAME, Shops::NAME, Orders::NAME, Chains::NAME, Tickets::NAME, Wallets::<0>::NAME, Wallets::<1>::NAME])]
    machine: String,
    #[command(flatten)]
    replica: deployment::Backup,
}

/// Runs a backup for [`Replicas`](super::replicas::Replicas).
pub(crate) fn backup(options: &Backup) -> Fallible<()> {
    match options.machine.as_str() {
        Plain::NAME => serve_backup(&options.replica, answer::<Plain>),
        Documents::NAME => serve_backup(&options.replica, answer::<Documents>),
        Books::NAME => serve_backup(&options.replica, answer::<Books>),
        Carts::NAME => serve_backup(&options.replica, answer::<Carts>),
        Orders::NAME => serve_backup(&options.replica, answer::<Orders>),
        Chains::NAME => serve_backup(&options.replica, answer::<Chains>),
        Tickets::NAME => serve_backup(&options.replica, answer::<Tickets>),
        Wallets::<0>::NAME => serve_backup(&options.replica, answer::<Wallets<0>>),
        Wallets::<1>::NAME => serve_backup(&options.replica, answer::<Wallets<1>>),
        Shops::NAME => serve_backup(&options.replica, answer::<Shops>),
        _ => serve_backup(&options.replica, answer::<Bank>),
    }
}
