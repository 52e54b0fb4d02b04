//! An auction site on durable actors. Start with [`domain`], which has all the rules.

mod commands;
pub mod domain;
mod effects;
mod events;
mod mock;
pub mod web;

pub use commands::run;

/// The actor types of the site.
pub type Types = (domain::Auction, domain::Wallet);
