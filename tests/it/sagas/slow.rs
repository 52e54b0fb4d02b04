//! Generated sagas with generated faults, on the real engine.

#[allow(dead_code, reason = "`main.rs` uses the rest")]
mod archived;
#[allow(dead_code, unused_imports, reason = "`main.rs` uses the rest")]
mod bank;
#[allow(dead_code, reason = "`main.rs` uses the rest")]
mod group;
mod judge;
