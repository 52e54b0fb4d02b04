//! Integration tests of the replica through its public API. Most run on tokio's paused clock; those with
//! sockets or threads use real time. `slow.rs` has the rest.

mod callbacks;
mod client;
#[path = "../common/mod.rs"]
#[allow(dead_code, reason = "`slow.rs` uses the rest")]
mod common;
mod hosting;
mod replica;
mod state_machine;
mod storage;
mod transport;
