//! Normal operation, from admitting a request to applying it.

pub(super) mod applied;
pub(super) mod commits;
pub(super) mod digests;
pub(super) mod execution;
pub(super) mod normal;
pub(super) mod older_binaries;
pub(super) mod pause;
pub(super) mod proposal;
pub(super) mod queue;
pub(super) mod requests;
