//! The protocol's integration tests. `slow.rs` has the rest.

mod capacity;
mod codec;
mod diagram;
mod errors;
mod exploration;
mod fresh_seeds;
mod rules;
mod scenarios;
mod seeds;
mod shrink;
mod simulation;
mod storages;
mod timers;
