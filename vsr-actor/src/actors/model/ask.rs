//! Requests between actors, and their answers. Both travel in the queue like any other message.

use super::{
    ActorFormat,
    error::Failure,
    value::{Encoded, append, decode},
};
use crate::PayloadError;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// No MessagePack value starts with this byte, so stored messages keep their meaning.
const MARK: u8 = 0xc1;

/// What a queued message carries in front of the application's value.
#[derive(Serialize, Deserialize)]
pub(in crate::actors) enum AskHeader {
    /// The sender receives this message once the value has been handled.
    Ask(Encoded),
    Answer(Result<Encoded, Failure>),
    /// Like `Ask`, with another message if the handler has neither changed its actor nor emitted anything. Since format 6.
    AskIfChanged {
        changed: Encoded,
        unchanged: Encoded,
    },
    /// Like `Answer`, if another version has written the value than the reply. Since format 6.
    LateAnswer {
        outcome: Result<Encoded, Failure>,
        asked_by: u32,
    },
    /// The dead letter of a repeating timer also stands for this many earlier rounds. Since format 7.
    MissedRounds(u64),
}

impl AskHeader {
    /// Returns the message that carries the answer, if this is a question.
    pub(in crate::actors) fn then(&self, has_changed: bool) -> Option<&Encoded> {
        match self {
            Self::Ask(then) => Some(then),
            Self::AskIfChanged { changed, unchanged } => {
                Some(if has_changed { changed } else { unchanged })
            }
            Self::Answer(_) | Self::LateAnswer { .. } | Self::MissedRounds(_) => None,
        }
    }

    /// Returns what this `binary` answers to a question that the version `asked_by` has stored.
    pub(in crate::actors) fn answer(
        outcome: Result<Encoded, Failure>,
        asked_by: u32,
        binary: u32,
        format: ActorFormat,
    ) -> Self {
        if asked_by != binary && format.names_asking_version() {
            Self::LateAnswer { outcome, asked_by }
        } else {
            Self::Answer(outcome)
        }
    }

    pub(in crate::actors) fn outcome(&self) -> Option<&Result<Encoded, Failure>> {
        match self {
            Self::Answer(outcome) | Self::LateAnswer { outcome, .. } => Some(outcome),
            Self::Ask(_) | Self::AskIfChanged { .. } | Self::MissedRounds(_) => None,
        }
    }

    /// Returns the version that wrote the value behind `header`, in a message that `writer` has queued.
    pub(in crate::actors) fn writer_behind(header: Option<&Self>, writer: u32) -> u32 {
        if let Some(Self::LateAnswer { asked_by, .. }) = header { *asked_by } else { writer }
    }

    pub(in crate::actors) fn with(&self, message: &[u8]) -> Encoded {
        let mut bytes = vec![MARK];
        append(self, &mut bytes);
        bytes.extend_from_slice(message);
        Encoded(bytes.into())
    }

    /// Separates a stored message from what it carries.
    #[inline]
    pub(in crate::actors) fn split(message: &[u8]) -> (Option<Self>, &[u8]) {
        let [MARK, rest @ ..] = message else { return (None, message) };
        match bincode::serde::decode_from_slice(rest, bincode::config::standard()) {
            Ok((header, length)) => (Some(header), &rest[length..]),
            Err(_) => (None, message),
        }
    }
}

impl Encoded {
    /// Decodes the value.
    ///
    /// # Errors
    /// If it is not a `T`.
    pub fn decode<T: DeserializeOwned>(&self) -> Result<T, PayloadError> {
        decode(AskHeader::split(&self.0).1)
    }
}
