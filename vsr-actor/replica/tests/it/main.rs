//! Integration tests of the replica through its public API. Most run on tokio's paused clock; those with
//! sockets or threads use real time.

mod callbacks;
mod client;
mod codec;
#[path = "../common/mod.rs"]
mod common;
mod hosting;
mod remote;
mod replica;
mod state_machine;
mod storage;
mod transport;
