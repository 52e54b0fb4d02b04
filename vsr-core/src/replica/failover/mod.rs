//! Detects failures, and changes the primary.

pub(super) mod declining;
pub(super) mod failure_timer;
pub(super) mod hand_over;
pub(super) mod heartbeats;
pub(super) mod idle_heartbeats;
pub(super) mod links;
pub(super) mod peers;
pub(super) mod timers;
pub(super) mod view_change;
