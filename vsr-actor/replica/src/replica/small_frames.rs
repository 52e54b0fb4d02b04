//! Checks the messages that cannot be cut into segments: a membership, the description of the types, and a crash report.

use crate::{ConfigError, codec::Description};
use vsr_core::{Body, Limits, Message, Replica};

/// Exists only for a replica whose transport has small messages.
pub(crate) struct SmallFrames {
    bytes_max: usize,
    has_logged: bool,
}

impl SmallFrames {
    pub(super) fn of(limits: &Limits) -> Option<Self> {
        let small_frames = Self { bytes_max: limits.frame_bytes_max, has_logged: false };
        limits.has_small_frames().then_some(small_frames)
    }

    /// No replica accepts data from this one before it has received the description.
    pub(super) fn check_description(
        &self,
        description: &Description,
        core: &Replica,
    ) -> Result<(), ConfigError> {
        let bytes = core.description_message(description.encode().into()).encode().len();
        if bytes <= self.bytes_max {
            return Ok(());
        }

        Err(ConfigError::Protocol(vsr_core::ConfigError::Order {
            small: "the size of the message that describes the state machine's types",
            value: bytes as u64,
            large: "frame_bytes_max",
            bound: self.bytes_max as u64,
        }))
    }

    /// Logs the first message that is too large. All these kinds can grow while the replica runs.
    #[cold]
    pub(super) fn check(&mut self, message: &Message) {
        let is_unbounded = matches!(message.body, Body::Bootstrap(_))
            || message.as_description().is_some()
            || message.as_crash_report().is_some();
        if self.has_logged || !is_unbounded {
            return;
        }

        let bytes = message.encode().len();
        if bytes > self.bytes_max {
            self.has_logged = true;
            tracing::error!(
                target: "vsr::transport",
                replica = %message.from,
                bytes,
                frame_bytes_max = self.bytes_max,
                "the membership, the description of the types or a crash report does not fit into a message: use a transport with larger messages"
            );
        }
    }
}
