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
}

impl Extra {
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
