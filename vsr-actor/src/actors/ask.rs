//! Requests between actors, and their answers. Both travel in the queue like any other message.

use super::{Encoded, Failure, value::append};
use serde::{Deserialize, Serialize};

/// No MessagePack value starts with this byte, so stored messages keep their meaning.
const MARK: u8 = 0xc1;

/// What a queued message carries in front of the application's value.
#[derive(Serialize, Deserialize)]
pub(super) enum Extra {
    /// The sender receives this message once the value has been handled.
    Ask(Encoded),
    Answer(Result<Encoded, Failure>),
    /// Like `Ask`, with another message if the handler has neither changed its actor nor emitted anything. Since format 6.
    AskIfChanged {
        changed: Encoded,
        unchanged: Encoded,
    },
}

impl Extra {
    /// Returns the message that carries the answer, if this is a question.
    pub(super) fn then(&self, has_changed: bool) -> Option<&Encoded> {
        match self {
            Self::Ask(then) => Some(then),
            Self::AskIfChanged { changed, unchanged } => Some(if has_changed { changed } else { unchanged }),
            Self::Answer(_) => None,
        }
    }

    pub(super) fn with(&self, message: &[u8]) -> Encoded {
        let mut bytes = vec![MARK];
        append(self, &mut bytes);
        bytes.extend_from_slice(message);
        Encoded(bytes.into())
    }

    /// Separates a stored message from what it carries.
    #[inline]
    pub(super) fn split(message: &[u8]) -> (Option<Self>, &[u8]) {
        let [MARK, rest @ ..] = message else { return (None, message) };
        match bincode::serde::decode_from_slice(rest, bincode::config::standard()) {
            Ok((extra, length)) => (Some(extra), &rest[length..]),
            Err(_) => (None, message),
        }
    }
}
