//! The stored types of workflows, and the code that only reads them.
//!
//! They lie below `wire`, so that a replica can answer for a workflow's status, and the engine can see what a workflow
//! waits for. The code that runs workflows is in `workflows`.

pub(super) mod control;
pub(super) mod declarations;
mod encoding;
pub(super) mod error;
pub(super) mod format;
pub(super) mod inbox;
pub(super) mod journal;
pub(super) mod kept;
pub(super) mod kept_end;
pub(super) mod listing;
pub(super) mod lost_run;
pub(super) mod maintenance;
pub(super) mod outline;
pub(super) mod question;
pub(super) mod reading;
pub(super) mod reason;
mod recorded;
pub(super) mod standing;
pub(super) mod state_change;
pub(super) mod status;
pub(super) mod stored;
pub(super) mod terms;
pub(super) mod timeline;
pub(super) mod timeline_entry;
pub(super) mod trail;
mod waits;
