//! The tests of the bank. They judge it by the balances in all its groups.

mod archive;
mod link;
mod processes;
mod programs;
#[cfg(unix)]
mod reloads;
mod restores;
mod saga;
mod table;
mod transfers;
mod world;
