//! The variant names of large enums, for use in metrics.

use crate::{
    answer::{Answer, Refusal},
    event::{Event, Ignored},
    stop::StopReason,
};

/// The match is exhaustive: a variant without a name does not compile.
macro_rules! named {
    ($type:ident: $($variant:ident)*) => {
        impl $type {
            /// The names of all variants.
            pub const NAMES: &'static [&'static str] = &[$(stringify!($variant)),*];

            /// Returns the index of this variant in [`NAMES`](Self::NAMES).
            #[must_use]
            pub const fn index(&self) -> usize {
                enum Index { $($variant),* }
                match self { $(Self::$variant { .. } => Index::$variant as usize),* }
            }

            /// Returns the name of this variant.
            #[must_use]
            pub const fn name(&self) -> &'static str {
                Self::NAMES[self.index()]
            }
        }
    };
}

named! {
    Event:
    Bound Formed EpochEntered EpochFormed Outside HandedOver StatusChanged ViewEntered ViewStarted LeadershipStarted LeadershipStopped PrimaryTimedOut
    VoteCast VoteCancelled VoteReceived Abdicated DoViewChangeSent LogWithheld DoViewChangeReceived LogChosen
    StartViewSent StartViewReceived Appended Truncated PrepareSent PrepareReceived Retransmitted
    PrepareOkSent PrepareOkReceived QuorumReached CommitSent CommitReceived CommitAdvanced GetStateSent
    GetStateReceived NewStateSent NewStateReceived PieceSent PieceReceived PiecesDiscarded StagingFailed ViewInstalled
    RolledBack RecoveryStarted RecoveryReceived RecoveryResponseReceived RecoveryTargetKnown Recovered MemoryLossProven
    SnapshotInstalled SnapshotTaken SnapshotFailed SnapshotSkipped Trimmed SessionRegistered SessionEvicted Duplicate Held
    Forwarded Refused ReadsAsked ReadsLeased ProbeOkReceived ReadIndexReceived ReadRefused Conflict DigestsDiffer
    ClockAhead ClockBehind TimeSkipped PeerUp PeerDown Ignored RivalHeard PredecessorHeard
    CatchUpAbandoned
}

named! {
    Ignored:
    OtherCluster OtherGroup OtherEpoch NotAMember NoVote OtherIncarnation ViewTooHigh Bootstrapping AlreadyFormed
    Recovering NotNormal NotFromPrimary NotPrimary OldView NewerView AlreadyStarted NotDurable Malformed
    ChainBroken UnknownOp StaleNonce NotServable NothingNew OtherSnapshot OtherMembership TooLarge Full
}

named! {
    Refusal:
    NoPrimary Overloaded TooLarge OutsideWindow Behind
}

named! {
    Answer:
    Registered Reply Refused ReplyGone Evicted Conflict
}

named! {
    StopReason:
    Divergence StrangeIncarnation Removed BootstrapConflict NotDeterministic MemoryLost LimitsDiffer OldBuild Forked
    CannotLogResults
}
