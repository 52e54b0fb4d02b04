//! Records the message of a saga's call or the input of its child, and recognises it after its type has changed.

use crate::actors::{
    handler::repeats::have_same_fields,
    model::{Encoded, actor::Compare},
    workflow_data::journal::Details,
};

/// Returns the hash of a recorded input as today's type reads it.
pub(in crate::actors::workflows) type Rehash = fn(&Encoded) -> Option<u64>;

/// The functions that need the type of a message.
#[derive(Clone, Copy)]
pub(in crate::actors::workflows) struct MessageType {
    pub(in crate::actors::workflows) rehash: Rehash,
    pub(in crate::actors::workflows) compare: Compare,
}

#[derive(Clone)]
pub(in crate::actors::workflows) struct SagaMessage {
    pub(in crate::actors::workflows) value: Encoded,
    pub(in crate::actors::workflows) of_type: MessageType,
    /// Whether the journal keeps the value. Otherwise it keeps a fingerprint, as for an idempotency key.
    pub(in crate::actors::workflows) is_kept: bool,
}

impl SagaMessage {
    pub(super) fn record_in(&self, details: &mut Details) {
        if self.is_kept {
            details.input = Some(self.value.clone());
        } else if let Ok((fingerprint, _)) = (self.of_type.compare)(&self.value, None) {
            details.hash = Some(fingerprint);
        }
    }

    /// Whether a difference is one of values. A fingerprint also differs if a field was only removed or renamed.
    pub(super) fn is_comparable(&self, recorded: &Details) -> bool {
        let own = (self.of_type.compare)(&self.value, None).ok();
        recorded.input.is_some()
            || own
                .zip(recorded.hash)
                .is_some_and(|((own, _), recorded)| have_same_fields(own, recorded))
    }

    pub(super) fn matches(&self, recorded: &Details) -> bool {
        let MessageType { rehash, compare } = self.of_type;
        match (&recorded.input, recorded.hash) {
            (Some(input), _) => *input == self.value || rehash(input) == rehash(&self.value),
            (None, Some(hash)) => {
                // Release 0.1.5 has recorded a plain hash for a call.
                matches!(compare(&self.value, Some(hash)), Ok((_, true)))
                    || rehash(&self.value) == Some(hash)
            }
            // That release has recorded nothing for a child.
            (None, None) => true,
        }
    }
}
