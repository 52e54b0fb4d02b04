//! Small tools that several other modules use.

pub(crate) mod background_drop;
pub(crate) mod backoff;
pub(crate) mod bugs;
pub(crate) mod changes;
pub(crate) mod clock;
pub(crate) mod handshakes;
pub(crate) mod ordered_watch;
pub(crate) mod panics;
pub(crate) mod random;
pub(crate) mod tasks;
pub(crate) mod timers;
pub(crate) mod watch_cell;
