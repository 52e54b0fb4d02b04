//! A numbered stream of data to one peer, which leaves only against receipts (rules W1 to W4).
//!
//! The sender cuts each message into *segments*, so that heartbeats can pass between them. Each segment
//! carries a *mark*, and a mark can also travel alone. The peer answers marks with a *receipt*, which
//! lists the segments that have arrived. A segment that left before the mark and is not listed counts
//! as lost. Nothing else is ever sent twice, and a transport that reorders messages only causes copies.
//!
//! This module knows nothing of views or logs. `replica/flow` decides what to send.

pub(crate) mod frame;
pub(crate) mod receiver;
pub(crate) mod sender;
pub(crate) mod window;

#[cfg(test)]
mod tests;

/// The size of the smallest full segment, from which the sizes of windows follow.
pub(crate) const SEGMENT_BYTES: u64 = 32 << 10;

/// The most segments that the receiver has not used up. Both ends keep them in memory.
const OPEN_SEGMENTS_MAX: u64 = 1024;
