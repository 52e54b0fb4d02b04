//! Keeps a session and its driver task alive while a client or a ticket needs them.

use super::session::Session;
use crate::util::timers::Timers;
use std::sync::Arc;
use tokio::task::AbortHandle;

pub(super) struct SessionOwner<R> {
    pub(super) session: Arc<Session<R>>,
    pub(super) driver: AbortHandle,
    /// The timers of the driver's runtime.
    pub(super) timers: Timers,
}

impl<R> Drop for SessionOwner<R> {
    fn drop(&mut self) {
        self.driver.abort();
        drop(self.session.close());
    }
}
