//! What the jobs of one runner share.

use super::clock::ReplicatedClock;
use crate::{
    actors::{client::connection::GroupClient, handler::types::Find, workflows::Replays},
    telemetry::AttemptCounters,
};
use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64},
};
use vsr_replica::internal::Tail;

/// What the jobs of one runner share.
pub(in crate::actors) struct Shared {
    pub(in crate::actors) connection: Arc<dyn GroupClient>,
    pub(in crate::actors) replays: Replays,
    pub(in crate::actors) clock: ReplicatedClock,
    pub(in crate::actors) are_turns_held: AtomicBool,
    /// Whether the group's format has sagas.
    pub(in crate::actors) has_sagas: AtomicBool,
    /// The number of the first operation after the last restore or force, or 0.
    pub(in crate::actors) restored_op: AtomicU64,
    /// `None` unless effects wait for an archive.
    pub(super) archive: Option<Arc<Tail>>,
    pub(super) counters: AttemptCounters,
    pub(super) find: Find,
}
