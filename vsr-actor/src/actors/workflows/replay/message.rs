//! Records the message of a saga's call or the input of its child, and recognises it after its type has changed.

use crate::actors::{
    model::{Encoded, actor::Compare},
    workflow_data::journal::Details,
};

pub(in crate::actors::workflows) type Rehash = fn(&Encoded) -> Reread;

/// A recorded input as today's type reads it.
pub(in crate::actors::workflows) struct Reread {
    pub(in crate::actors::workflows) hash: Option<u64>,
    /// The hash leaves such a field out, although it may have been a fee.
    pub(in crate::actors::workflows) has_lost_field: bool,
}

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

    fn equals(&self, input: &Encoded) -> bool {
        let MessageType { rehash, compare } = self.of_type;
        let Reread { hash, has_lost_field } = rehash(input);

        // Only a fingerprint recognises a set that serde has buffered, as inside a flattened enum.
        let has_same_fingerprint = || {
            let first = compare(input, None).ok().map(|(fingerprint, _)| fingerprint);
            matches!(compare(&self.value, first), Ok((_, true)))
        };
        !has_lost_field && (hash == rehash(&self.value).hash || has_same_fingerprint())
    }

    pub(super) fn matches(&self, recorded: &Details) -> bool {
        let MessageType { rehash, compare } = self.of_type;
        match (&recorded.input, recorded.hash) {
            (Some(input), _) => *input == self.value || self.equals(input),
            (None, Some(hash)) => {
                // Release 0.1.5 has recorded a plain hash for a call.
                matches!(compare(&self.value, Some(hash)), Ok((_, true)))
                    || rehash(&self.value).hash == Some(hash)
            }
            // That release has recorded nothing for a child.
            (None, None) => true,
        }
    }
}
