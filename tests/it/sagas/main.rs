//! Sagas on the real engine. These are single cases, and `slow.rs` generates programs and faults.

#[allow(dead_code, reason = "`slow.rs` uses the rest")]
mod archived;
mod attribute;
mod bank;
mod children;
mod costs;
mod deploys;
#[allow(dead_code, reason = "`slow.rs` uses the rest")]
mod group;
mod mistakes;
mod payouts;
mod plain;
mod planted;
mod questions;
mod released;
mod restores;
mod rewinds;
mod rules;
mod stored;
mod test_kit;
mod timeline;
