//! One replica as a tokio task. `builder` starts it, and its owner holds a `handle`. `joining` runs until the
//! replica knows its group. Then `task` steps the protocol with the inputs from `inbox`, `effects` carries
//! out the results, and `requests` answers clients.

pub(crate) mod background;
pub(crate) mod backup;
pub(crate) mod builder;
pub(crate) mod control;
pub(crate) mod dump;
mod effects;
mod executing;
pub(crate) mod force_new_group;
mod freezing;
pub(crate) mod handle;
pub(crate) mod inbox;
pub(crate) mod joining;
mod limits;
pub(crate) mod members;
mod outbox;
mod pending_requests;
mod reads;
pub(crate) mod replay;
mod reply_digest;
mod requests;
mod shutdown;
mod snapshots;
pub(crate) mod state_machine;
pub(crate) mod state_reader;
pub(crate) mod status;
pub(crate) mod task;
pub(crate) mod types;
pub(crate) mod user_code;
mod wake_flag;
mod writes;
