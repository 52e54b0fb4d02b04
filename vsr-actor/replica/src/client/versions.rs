//! Decides whether the group's active version allows an operation to be encoded.

use super::endpoints::{EndpointsView, version};
use crate::{RequestError, util::timers::Timers};
use tokio::time::Instant;

/// The versions that one operation needs.
#[derive(Clone, Copy)]
pub(super) struct Needs {
    pub(super) introduced_in: u32,
    pub(super) named_since: Option<u32>,
}

impl Needs {
    /// Returns the active version, if the operation can be encoded in it.
    #[inline]
    pub(super) fn check(self, known: Option<u32>) -> Result<u32, RequestError> {
        // The group may already use names and changed types, so nothing may be encoded without names
        // until its version is known.
        let needed = match known {
            Some(_) => self.introduced_in,
            None => self.introduced_in.max(self.named_since.unwrap_or(0)),
        };
        let in_force = known.unwrap_or(0);
        if needed > in_force {
            Err(RequestError::NotInForce { needed, in_force })
        } else {
            Ok(in_force)
        }
    }

    /// Waits until [`check`](Self::check) passes. Returns `None` at the deadline, and `false` if the group has stopped.
    pub(super) async fn wait(
        self,
        mut endpoints: EndpointsView,
        timers: &Timers,
        deadline: Instant,
    ) -> Option<bool> {
        let is_active = async {
            endpoints.wait_for(|endpoints| self.check(version(endpoints)).is_ok()).await.is_ok()
        };
        timers.timeout_at(deadline, is_active).await
    }
}
