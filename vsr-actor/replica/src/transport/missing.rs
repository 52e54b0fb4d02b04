//! The transport of a replica that was given none.

use crate::{RequestError, Transport};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};
use vsr_core::{Message, ReplicaId};

/// A group of one sends nothing, and a server may have its own `send_vsr`. So only a message shows that a transport is
/// missing.
pub(crate) struct NoTransport(pub(crate) Arc<Sends>);

/// What has become of a replica's messages. It lets the clients name the cause of their errors.
#[derive(Default)]
pub(crate) struct Sends {
    dropped: AtomicU64,
    /// The calls of a server's own `send_vsr`, which may pass some messages on to the missing transport.
    overridden: AtomicU64,
}

impl Sends {
    pub(crate) fn count_overridden(&self) {
        self.overridden.fetch_add(1, Relaxed);
    }

    /// Returns whether the replica has had messages, and has dropped all of them.
    pub(crate) fn are_all_dropped(&self) -> bool {
        self.dropped.load(Relaxed) >= self.overridden.load(Relaxed).max(1)
    }

    /// Returns whether the replica has had messages, and has no code that could ever send one.
    pub(crate) fn are_impossible(&self) -> bool {
        self.overridden.load(Relaxed) == 0 && self.are_all_dropped()
    }
}

impl Transport for NoTransport {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        if self.0.dropped.fetch_add(1, Relaxed) == 0 {
            let error = RequestError::NO_SEND_VSR;
            tracing::error!(target: "vsr::transport", from = %message.from, %to, %error, "a message is dropped");
        }
    }
}
