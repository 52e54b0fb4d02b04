//! One replica as a tokio task: `joining` until it knows its group, then `task`, which steps the protocol with what is in its `inbox`,
//! carries the effects out, and answers the requests that are `pending_requests`.

pub(crate) mod background;
mod changes;
mod due_replies;
pub(crate) mod dump;
mod effects;
mod freeze;
pub(crate) mod inbox;
pub(crate) mod inline;
pub(crate) mod joining;
mod pending_requests;
pub(crate) mod remains;
mod reply_digest;
mod requests;
mod restore;
mod shutdown;
pub(crate) mod state_machine;
pub(crate) mod state_reader;
mod stopwatch;
pub(crate) mod task;
pub(crate) mod types;
mod wake_flag;
mod writes;
