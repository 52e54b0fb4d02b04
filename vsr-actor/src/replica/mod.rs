//! One replica as a tokio task. `builder` starts it, and its owner holds a `handle`. `joining` runs until the
//! replica knows its group. Then `task` steps the protocol with the inputs from `inbox`, `effects` carries
//! out the results, and `requests` answers clients. The task does not name the state machine's type, so it is
//! compiled once: `machine` and `outbox` hide that type.

pub(crate) mod background;
pub(crate) mod backup;
pub(crate) mod builder;
mod checkpoints;
mod companion;
pub(crate) mod control;
mod crash_reports;
pub(crate) mod dump;
mod effects;
mod executing;
mod founding;
mod freezing;
pub(crate) mod handle;
pub(crate) mod inbox;
pub(crate) mod joining;
mod limits;
mod loan;
pub(crate) mod local_client;
mod machine;
pub(crate) mod members;
mod outbox;
pub(crate) mod own_session;
mod pending_requests;
mod reads;
pub(crate) mod replay;
mod requests;
mod shutdown;
mod snapshots;
pub(crate) mod status;
mod survey;
pub(crate) mod task;
pub(crate) mod types;
pub(crate) mod user_code;
mod wake_flag;
mod writes;
