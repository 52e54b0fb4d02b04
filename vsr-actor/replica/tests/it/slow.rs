//! The slow tests of the replica: remote clients, many serde types, and slow links.

mod codec;
#[path = "../common/mod.rs"]
#[allow(dead_code, reason = "`main.rs` uses the rest")]
mod common;
mod remote;

mod replica {
    mod slow_links;
    mod slow_replicas;
}
