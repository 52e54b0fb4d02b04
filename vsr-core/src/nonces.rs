//! What the nonce of a `GetState` or a `NewState` means.
//!
//! Programs match on all variants of [`Body`](crate::Body), and earlier releases must be able to decode every
//! message. So later messages travel as one of these two, with a reserved nonce.

use crate::{id::Nonce, message::NewState};

/// The lowest nonce of a transfer.
pub(crate) const TRANSFER_MIN: Nonce = Nonce(3);

// The nonces of a `GetState`.
const REMINDER: Nonce = Nonce(0);
const VERSION_QUESTION: Nonce = Nonce(1);
const VERSION_ANSWER: Nonce = Nonce(2);
const FETCHING: Nonce = Nonce(u64::MAX - 2);
const WANTS_TO_LEAD: Nonce = Nonce(u64::MAX - 1);
const WRITING: Nonce = Nonce(u64::MAX);

// The nonces of a `NewState`.
const CRASH_REPORT: Nonce = Nonce(0);
const FRAME: Nonce = Nonce(1);
const UNASKED: Nonce = Nonce(2);

/// Both messages have it, because a host that does not know the request answers it with the same nonce.
const DESCRIPTION: Nonce = Nonce(u64::MAX - 3);

/// What a `GetState` is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GetStateKind {
    /// A request for entries or a snapshot, with the nonce of its transfer.
    Transfer(Nonce),
    /// The primary reminds a replica of what it has acknowledged: see `replica/repair/rollback.rs`.
    Reminder,
    /// A report of the sender's version and links: see `replica/reconfiguration/changes.rs`.
    Version(VersionMessage),
    /// The sender is writing the log of this view and cannot acknowledge yet (rule C17). It needs no answer,
    /// though older releases send one.
    Writing,
    /// The sender is fetching the log of this view from another replica. Otherwise like [`Self::Writing`].
    Fetching,
    /// The sender asks the primary to hand over to it (rule R12). Older releases answer as to a state request.
    WantsToLead,
    /// The sender's host asks for a description of the types: see `replica/description.rs`.
    Description,
}

/// Both messages carry the sender's version, and only a question gets a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VersionMessage {
    Question,
    Answer,
}

impl GetStateKind {
    #[inline]
    pub(crate) const fn of(nonce: Nonce) -> Self {
        match nonce {
            REMINDER => Self::Reminder,
            VERSION_QUESTION => Self::Version(VersionMessage::Question),
            VERSION_ANSWER => Self::Version(VersionMessage::Answer),
            DESCRIPTION => Self::Description,
            FETCHING => Self::Fetching,
            WANTS_TO_LEAD => Self::WantsToLead,
            WRITING => Self::Writing,
            _ => Self::Transfer(nonce),
        }
    }

    #[inline]
    pub(crate) const fn nonce(self) -> Nonce {
        match self {
            Self::Reminder => REMINDER,
            Self::Version(VersionMessage::Question) => VERSION_QUESTION,
            Self::Version(VersionMessage::Answer) => VERSION_ANSWER,
            Self::Description => DESCRIPTION,
            Self::Fetching => FETCHING,
            Self::WantsToLead => WANTS_TO_LEAD,
            Self::Writing => WRITING,
            Self::Transfer(nonce) => nonce,
        }
    }
}

/// What a `NewState` is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NewStateKind {
    /// The answer to a request, with the nonce of that request.
    Answer(Nonce),
    /// A host's report of crashes, or of a shortage of disk space.
    CrashReport,
    /// A frame of flow control: see `flow/frame.rs`.
    Frame,
    /// Entries that a primary sends in place of `Prepare` messages.
    Unasked,
    /// The answer to [`GetStateKind::Description`].
    Description,
}

impl NewStateKind {
    #[inline]
    pub(crate) const fn of(nonce: Nonce) -> Self {
        match nonce {
            CRASH_REPORT => Self::CrashReport,
            FRAME => Self::Frame,
            UNASKED => Self::Unasked,
            DESCRIPTION => Self::Description,
            _ => Self::Answer(nonce),
        }
    }

    #[inline]
    pub(crate) const fn nonce(self) -> Nonce {
        match self {
            Self::CrashReport => CRASH_REPORT,
            Self::Frame => FRAME,
            Self::Unasked => UNASKED,
            Self::Description => DESCRIPTION,
            Self::Answer(nonce) => nonce,
        }
    }
}

impl NewState {
    #[inline]
    pub(crate) fn kind(&self) -> NewStateKind {
        NewStateKind::of(self.nonce)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_get_state_has_the_nonces_of_the_releases() {
        let released = [
            (0, GetStateKind::Reminder),
            (1, GetStateKind::Version(VersionMessage::Question)),
            (2, GetStateKind::Version(VersionMessage::Answer)),
            (3, GetStateKind::Transfer(TRANSFER_MIN)),
            (u64::MAX - 4, GetStateKind::Transfer(Nonce(u64::MAX - 4))),
            (u64::MAX - 3, GetStateKind::Description),
            (u64::MAX - 2, GetStateKind::Fetching),
            (u64::MAX - 1, GetStateKind::WantsToLead),
            (u64::MAX, GetStateKind::Writing),
        ];

        for (number, kind) in released {
            assert_eq!(GetStateKind::of(Nonce(number)), kind);
            assert_eq!(kind.nonce(), Nonce(number));
        }
    }

    #[test]
    fn a_new_state_has_the_nonces_of_the_releases() {
        let released = [
            (0, NewStateKind::CrashReport),
            (1, NewStateKind::Frame),
            (2, NewStateKind::Unasked),
            (3, NewStateKind::Answer(TRANSFER_MIN)),
            (u64::MAX - 3, NewStateKind::Description),
            (u64::MAX, NewStateKind::Answer(Nonce(u64::MAX))),
        ];

        for (number, kind) in released {
            assert_eq!(NewStateKind::of(Nonce(number)), kind);
            assert_eq!(kind.nonce(), Nonce(number));
        }
    }
}
