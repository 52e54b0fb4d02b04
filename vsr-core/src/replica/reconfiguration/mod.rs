//! Changes the members, and the active version of the state machine.

pub(super) mod change_guards;
pub(super) mod changes;
pub(super) mod epochs;
pub(super) mod membership_gossip;
pub(super) mod versions;
