//! A data directory and a backup that release 0.1.6 (`bce76742`) wrote, with transactions and `#[saga]` sagas in flight.
//!
//! The group was restored once, so its effects and sagas are held. `writer.rs` shows the state of each saga. The clock was
//! a century ahead, so no key expires while the files lie in the repository.
#![cfg_attr(
    not(all(feature = "disk", unix)),
    allow(dead_code, reason = "the files need the engine")
)]

mod actors;
#[cfg(all(feature = "disk", unix))]
mod finishing;
mod provider;
#[cfg(all(feature = "disk", unix))]
mod writer;

pub(crate) type Types = (actors::Purse, vsr_actor::actors::workflows::Run<actors::Purchase>);
