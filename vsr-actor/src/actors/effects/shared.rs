//! What the jobs of one runner share.

use super::clock::ReplicatedClock;
use crate::{
    actors::{client::connection::GroupClient, handler::types::Find, workflows::Replays},
    observe::AttemptCounters,
};
use std::sync::{Arc, atomic::AtomicBool};

/// What the jobs of one runner share.
pub(in crate::actors) struct Shared {
    pub(in crate::actors) connection: Arc<dyn GroupClient>,
    pub(in crate::actors) replays: Replays,
    pub(in crate::actors) clock: ReplicatedClock,
    pub(in crate::actors) are_turns_held: AtomicBool,
    pub(super) counters: AttemptCounters,
    pub(super) find: Find,
}
