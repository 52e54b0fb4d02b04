//! Brings a replica up to date that lags, or whose log was lost or rolled back, or whose state is damaged.

pub(super) mod catch_up;
pub(super) mod log_loss;
pub(super) mod log_send;
pub(super) mod lost_state;
pub(super) mod recovery;
pub(super) mod rollback;
pub(super) mod snapshot_receive;
pub(super) mod snapshot_send;
pub(super) mod state_transfer;
pub(super) mod transfer;
