//! An auction site on durable actors. Start with [`domain`], which has the auctions and the wallets.

mod commands;
pub mod domain;
mod effects;
mod events;
mod mock;
mod top_up;
pub mod web;

pub use commands::run;

use vsr_actor::actors::workflows::Run;

/// The actor types of the site.
pub type Types = (domain::Auction, domain::Wallet, Run<domain::TopUp>);
