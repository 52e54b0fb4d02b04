//! The protocol's integration tests, in one binary.

mod capacity;
mod codec;
mod diagram;
mod errors;
mod exploration;
mod rules;
mod scenarios;
mod seeds;
mod shrink;
mod simulation;
mod storages;
mod timers;
mod transports;
