//! Typed numbers: the protocol's counters, identifiers and clock readings.

use core::fmt;
use serde::{Deserialize, Serialize};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty), $prefix:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    };
}

number!(
    /// The position of an operation in the log. The first operation is 1, and 0 means none.
    OpNumber(u64),
    "op"
);
number!(
    /// The position of a request in its session. The first request is 1.
    RequestNumber(u64),
    "#"
);
number!(
    /// The number of a membership. A group starts in epoch 0, and each reconfiguration begins a new epoch.
    EpochNumber(u64),
    "e"
);
number!(
    /// The id of a replica, independent of its address. Another machine may take over the id, but its storage
    /// then has a new [`Incarnation`] (rule R11).
    ReplicaId(u32),
    "R"
);
number!(
    /// The id of a cluster. Groups in one cluster may share a transport. Replicas drop messages from other
    /// clusters.
    ClusterId(u64),
    "cluster-"
);
number!(
    /// The id of a group, that is, of one replicated state machine in a cluster.
    GroupId(u64),
    "group-"
);
number!(
    /// The random id of a replica's storage, drawn when the storage is first used. It distinguishes a wiped
    /// replica from the original.
    Incarnation(u64),
    "i"
);
number!(
    /// A random id that a client draws for each new session.
    ClientId(u128),
    "c"
);
number!(
    /// A random number that matches responses to their request.
    Nonce(u64),
    "n"
);
number!(
    /// The id of a read at one replica. The host assigns it, and must not reuse it.
    ReadId(u64),
    "read-"
);
number!(
    /// The hash of an entry. It includes the parent's hash, so it covers the whole log up to that entry.
    Hash(u128),
    "h"
);

/// The number of a view, the period during which one replica is primary.
///
/// The upper 32 bits are the epoch, so every view of a later epoch is a later view. The lower 32 bits count
/// the views within the epoch (rule R3).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct ViewNumber(pub u64);

/// Formats as `v3` in epoch 0, and as `e1v3` in epoch 1.
impl fmt::Display for ViewNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.epoch() {
            EpochNumber(0) => write!(f, "v{}", self.0),
            epoch => write!(f, "{epoch}v{}", self.in_epoch()),
        }
    }
}

impl ViewNumber {
    /// The exclusive upper bound of view numbers. Messages with this view or a higher one are dropped (rule
    /// A5).
    pub const MAX: Self = Self(1 << 62);

    /// The maximum number of views in one epoch.
    const IN_EPOCH_MAX: u32 = 1 << 31;

    /// Returns the first view of `epoch`.
    #[must_use]
    pub fn first_of(epoch: EpochNumber) -> Self {
        Self(epoch.0 << 32)
    }

    /// Returns the epoch of this view.
    #[must_use]
    pub fn epoch(self) -> EpochNumber {
        EpochNumber(self.0 >> 32)
    }

    /// Returns the number of this view within its epoch, starting at 0.
    #[must_use]
    pub fn in_epoch(self) -> u32 {
        self.0 as u32
    }

    /// Returns whether a message may carry this view (rule A5).
    pub(crate) fn is_within_bounds(self) -> bool {
        self < Self::MAX && self.in_epoch() < Self::IN_EPOCH_MAX
    }

    /// Returns the next view in the same epoch.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl OpNumber {
    /// Returns the next op-number.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// The id of an open session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SessionId {
    /// The index in the session table. Slots are reused after an eviction.
    pub slot: u32,
    /// The op-number of the registration, which is never reused (rule H7).
    pub number: OpNumber,
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s{}/{}", self.slot, self.number.0)
    }
}

/// The id of a write. Writes complete in order, so reporting one also reports all earlier writes of the same
/// boot (rule P11).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct WriteId {
    /// A random id of this start of the replica. Completions from an earlier start are ignored.
    pub boot: u64,
    /// The number of the write within the boot, starting at 1.
    pub sequence: u64,
}

/// The id of a snapshot chunk that the host is staging. It counts up from each start of the replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StageId(pub u64);

/// Monotonic nanoseconds since an instant of the host's choice.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Time(pub u64);

impl Time {
    /// Returns this instant plus `duration`, saturating on overflow.
    #[must_use]
    pub fn after(self, duration: core::time::Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// A reading of the host's clocks (rule P16). The host must take it after receiving the inputs of the step,
/// because leases rely on that order (rule G3).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The monotonic time, which drives timers.
    pub monotonic: Time,
    /// The wall-clock time in nanoseconds since 1970, which may jump. Replicated time follows the primary's
    /// wall clock (rule B8).
    pub unix: u64,
}
