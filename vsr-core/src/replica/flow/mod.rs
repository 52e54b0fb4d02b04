//! Flow control: data leaves only against receipts, and timers repeat only small messages (rules W1 to W8).
//!
//! Each peer has one *lane* with one window. A new entry or a forwarded request that fits the window
//! leaves as an ordinary message. All other data goes through the lane's [stream](crate::flow). To the
//! rest of the protocol a lane is only delay and loss, so no safety rule depends on it.

mod feeds;
mod forwarding;
pub(super) mod lane;
mod receipts;
mod receiving;
mod releases;
mod sending;
mod supply;
