//! What clients and replicas exchange: operations, reads, and the answers to both.

pub(super) mod operation;
pub(super) mod overview;
pub(super) mod range;
pub(super) mod read;
pub(super) mod read_result;
pub(super) mod search;
pub(super) mod stats;
