//! The configuration of a replica, including all its limits.

use crate::{
    flow::SEGMENT_BYTES,
    id::{ClusterId, GroupId, ReplicaId},
    membership_extras::Extras,
};
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The configuration of one replica. Apart from `replica`, `joins` and the seeds, it is normally the same on
/// all replicas of a group.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The cluster the group belongs to.
    pub cluster: ClusterId,
    /// The group this replica belongs to.
    pub group: GroupId,
    /// The id of this replica.
    pub replica: ReplicaId,
    /// The initial members, in the same order on all replicas. The primary of view v is member v mod N.
    pub members: Vec<ReplicaId>,
    /// Makes this replica join an existing group instead of founding one. It contacts the replicas in
    /// `members`, and waits until a membership change adds it.
    pub joins: bool,
    /// The highest version of the state machine that this binary supports. It must also support all earlier
    /// versions (rule R14).
    pub version: u32,
    /// Prevents the group from activating a later version automatically. Activation then requires an explicit
    /// [change](crate::Change::version).
    pub holds_version: bool,
    /// Whether the host can [execute requests](crate::Replica::take_work) before they are logged, and apply
    /// their results. A new group then [logs results](crate::Membership::logs_results), and an existing one
    /// does from its next version on (rule L4). Default: `false`.
    pub can_log_results: bool,
    /// How many leading bytes of each reply count towards the digest (rule P14), for replies that start with
    /// a hash of their content. By default all bytes count.
    pub digested_reply_bytes: usize,
    /// How often the primary sends heartbeats, and how often unanswered messages are resent.
    pub heartbeat_interval: Duration,
    /// How long a backup waits for its primary before it votes to leave the view.
    pub heartbeat_timeout: Duration,
    /// The longest heartbeat interval of an idle group. Backups extend their timeout to match, until there is
    /// work again. With `None`, an idle group keeps the normal interval.
    pub idle_heartbeat_interval: Option<Duration>,
    /// Makes backups ping each other, so that [`Replica::fault_tolerance`](crate::Replica::fault_tolerance)
    /// knows their links. The pings also compare the clocks, so that one wrong clock cannot move replicated time.
    /// Default: `false`.
    pub probes_links: bool,
    /// Limits that only affect this replica.
    pub limits: Limits,
    /// For `vsr-actor`: the memory of the log, from which the bounds of `replica/memory.rs` follow.
    #[doc(hidden)]
    pub log_memory_bytes: Option<u64>,
    /// For `vsr-actor`: the memory of all sessions' replies. The replicas' snapshots may differ with it.
    #[doc(hidden)]
    pub reply_memory_bytes: Option<u64>,
    /// Limits that affect the replicated state (rule P10). They must be equal on all replicas of a new group.
    /// An existing group keeps the values that it was formed with.
    pub replicated: ReplicatedLimits,
    /// The random seed for timer jitter, which should differ between replicas. It also serves as
    /// `identity_seed` if that is `None`.
    pub seed: u64,
    /// The random seed for the incarnation, the boot id and nonces. It must differ at every start, or the
    /// replica can mistake old messages for answers to new requests. If it is `None`, this requirement
    /// applies to `seed` instead.
    pub identity_seed: Option<u64>,
    /// The protocol rules that are switched off, for tests.
    #[cfg(feature = "inject")]
    pub mutations: crate::mutation::Mutations,
    /// Scales all sizes of flow control, so that a test can fill a window with small operations. With 0, the
    /// replica behaves like a release without flow control.
    #[cfg(feature = "inject")]
    pub segment_bytes: u64,
}

impl Config {
    /// Creates a default configuration for `replica` in a group of `members`.
    #[must_use]
    pub fn new(replica: ReplicaId, members: Vec<ReplicaId>) -> Self {
        Self {
            cluster: ClusterId(0),
            group: GroupId(0),
            replica,
            members,

            joins: false,
            version: 0,
            holds_version: false,
            can_log_results: false,
            digested_reply_bytes: usize::MAX,

            heartbeat_interval: Duration::from_millis(100),
            heartbeat_timeout: Duration::from_millis(500),
            idle_heartbeat_interval: None,
            probes_links: false,

            limits: Limits::default(),
            log_memory_bytes: None,
            reply_memory_bytes: None,
            replicated: ReplicatedLimits::default(),

            seed: 0,
            identity_seed: None,
            #[cfg(feature = "inject")]
            mutations: crate::mutation::Mutations::default(),
            #[cfg(feature = "inject")]
            segment_bytes: SEGMENT_BYTES,
        }
    }

    /// Checks that the configuration is valid.
    ///
    /// # Errors
    /// Returns the first violated constraint, with the offending values.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let members = self.members.len();
        if members == 0 || members > 63 {
            return Err(ConfigError::MemberCount { members });
        }
        for (index, member) in self.members.iter().enumerate() {
            if self.members[..index].contains(member) {
                return Err(ConfigError::MemberTwice { member: *member });
            }
        }

        if !self.members.contains(&self.replica) && !self.joins {
            return Err(ConfigError::NotAMember { replica: self.replica });
        }

        if self.heartbeat_interval.is_zero()
            || self.heartbeat_timeout < self.heartbeat_interval.saturating_mul(2)
            || self.heartbeat_timeout > HEARTBEAT_TIMEOUT_MAX
        {
            return Err(ConfigError::Timers {
                heartbeat_interval: self.heartbeat_interval,
                heartbeat_timeout: self.heartbeat_timeout,
            });
        }

        let longest = self.heartbeat_interval.saturating_mul(1 << PACE_MAX);
        if let Some(idle) = self.idle_heartbeat_interval
            && !(self.heartbeat_interval..=longest).contains(&idle)
        {
            return Err(ConfigError::IdleTimer {
                idle_heartbeat_interval: idle,
                heartbeat_interval: self.heartbeat_interval,
            });
        }

        self.limits.validate()?;
        self.replicated.validate()
    }

    pub(crate) fn segment_bytes(&self) -> u64 {
        #[cfg(feature = "inject")]
        let usual = self.segment_bytes;
        #[cfg(not(feature = "inject"))]
        let usual = SEGMENT_BYTES;

        usual.min(self.limits.segment_bytes_max() as u64)
    }

    /// Returns how many times the heartbeat interval may double in an idle group.
    pub(crate) fn pace_max(&self) -> u8 {
        let idle = self.idle_heartbeat_interval.unwrap_or(self.heartbeat_interval);
        (0..PACE_MAX).find(|pace| self.heartbeat_interval * (1 << pace) >= idle).unwrap_or(PACE_MAX)
    }

    /// Returns the heartbeat interval after `pace` doublings.
    pub(crate) fn interval_at(&self, pace: u8) -> Duration {
        let idle = self.idle_heartbeat_interval.unwrap_or(self.heartbeat_interval);
        (self.heartbeat_interval * (1 << pace)).min(idle)
    }
}

/// Limits on the memory and work of one replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Limits {
    /// The maximum number of uncommitted operations in the log (the pipeline).
    pub pipeline_ops_max: u64,
    /// The maximum size of the uncommitted operations, in bytes. A view change sends them together (rule P3), so
    /// more than 32 MiB needs a higher `frame_bytes_max`.
    pub pipeline_bytes_max: usize,
    /// The maximum number of operations in one log entry.
    pub entry_ops_max: usize,
    /// The maximum size of one log entry, in bytes. A larger operation gets an entry to itself.
    pub entry_bytes_max: usize,
    /// The maximum size of one operation, in bytes.
    pub operation_bytes_max: usize,
    /// The maximum size of one encoded message, in bytes.
    ///
    /// You may lower it to 1200 for a transport with small messages. The defaults of `entry_bytes_max` and
    /// `entry_ops_max` then follow, and so does that of `operation_bytes_max`, unless the replica runs actors.
    pub frame_bytes_max: usize,
    /// The maximum number of requests from the primary's local clients that wait for space in the pipeline.
    pub queue_ops_max: usize,
    /// The maximum size of the requests counted by `queue_ops_max`, in bytes.
    pub queue_bytes_max: usize,
    /// The maximum number of uncommitted requests that a backup may have forwarded to the primary.
    pub forward_ops_max: usize,
    /// The maximum size of the requests counted by `forward_ops_max`, in bytes.
    pub forward_bytes_max: usize,
    /// The maximum number of pending reads, including the read index requests of backups.
    pub reads_max: usize,
    /// The maximum number of operations to apply in one turn, before the host can process its next inputs.
    pub turn_ops_max: u64,
    /// The number of committed operations between two snapshots.
    ///
    /// If this and `snapshot_interval_bytes` have their default values, a large state is written less often.
    /// The replica then waits until the operations since the last snapshot reach a quarter of its size, or
    /// until the log is almost half full.
    pub snapshot_interval_ops: u64,
    /// The size of the committed operations between two snapshots, in bytes. A snapshot is due when either
    /// this or `snapshot_interval_ops` is reached.
    pub snapshot_interval_bytes: u64,
    /// The number of operations below a snapshot that stay in the log, so that a slightly lagging replica can
    /// catch up without a snapshot.
    pub log_keep_ops: u64,
    /// The maximum size of the operations counted by `log_keep_ops`, in bytes.
    pub log_keep_bytes: u64,
    /// The most memory for trimmed entries that an unreachable member has missed, so that it needs no snapshot
    /// after a restart. The default applies only while `log_keep_ops` and `log_keep_bytes` have theirs.
    pub absent_keep_bytes: u64,
    /// The maximum number of operations in the log.
    ///
    /// A slow snapshot keeps the log from being trimmed. At this limit, requests wait for the snapshot. The
    /// log of a new view may be up to twice as large. Beyond that, the replica waits for a snapshot, local or
    /// fetched, before it joins the view.
    pub log_ops_max: u64,
    /// The maximum size of the operations in the log, in bytes. It is enforced like `log_ops_max`.
    ///
    /// Trimmed entries stay in memory while another replica is catching up and needs them. They may use this
    /// many bytes, or as many as the snapshot has if that is more.
    pub log_bytes_max: u64,
    /// The maximum size of the entries or the snapshot chunk in one state transfer message, in bytes.
    pub transfer_bytes_max: usize,
    /// The maximum size of a snapshot that this replica accepts from another, in bytes.
    pub snapshot_bytes_max: u64,
    /// The maximum size of the entries resent per heartbeat to a backup of release 0.1.4 or earlier, in bytes.
    pub retransmit_bytes_max: usize,
    /// How many operations may be committed before the primary notifies the backups immediately, instead of
    /// with its next proposal or heartbeat (rule B16).
    pub untold_ops_max: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            pipeline_ops_max: 16_384,
            pipeline_bytes_max: 16 << 20,
            entry_ops_max: 1024,
            entry_bytes_max: 256 << 10,
            operation_bytes_max: 4 << 20,
            frame_bytes_max: USUAL_FRAME_BYTES,

            queue_ops_max: 16_384,
            queue_bytes_max: 16 << 20,
            forward_ops_max: 4096,
            forward_bytes_max: 8 << 20,

            reads_max: 16_384,
            turn_ops_max: 4096,

            snapshot_interval_ops: 131_072,
            snapshot_interval_bytes: 64 << 20,
            log_keep_ops: 16_384,
            log_keep_bytes: 32 << 20,
            absent_keep_bytes: 256 << 20,
            log_ops_max: 4 << 20,
            log_bytes_max: 512 << 20,

            transfer_bytes_max: 1 << 20,
            snapshot_bytes_max: 16 << 30,
            retransmit_bytes_max: 1 << 20,
            untold_ops_max: 256,
        }
    }
}

impl Limits {
    /// Returns the `absent_keep_bytes` that applies. If `log_keep_ops` or `log_keep_bytes` is
    /// configured, nothing more is kept unless this limit is configured too.
    pub(crate) fn absent_bytes(&self) -> u64 {
        let usual = Self::default();
        let has_own_tail =
            (self.log_keep_ops, self.log_keep_bytes) != (usual.log_keep_ops, usual.log_keep_bytes);
        if has_own_tail && self.absent_keep_bytes == usual.absent_keep_bytes {
            0
        } else {
            self.absent_keep_bytes
        }
    }

    fn validate(&self) -> Result<(), ConfigError> {
        let positive = [
            ("pipeline_ops_max", self.pipeline_ops_max),
            ("pipeline_bytes_max", self.pipeline_bytes_max as u64),
            ("entry_ops_max", self.entry_ops_max as u64),
            ("entry_bytes_max", self.entry_bytes_max as u64),
            ("operation_bytes_max", self.operation_bytes_max as u64),
            ("queue_ops_max", self.queue_ops_max as u64),
            ("queue_bytes_max", self.queue_bytes_max as u64),
            ("forward_ops_max", self.forward_ops_max as u64),
            ("forward_bytes_max", self.forward_bytes_max as u64),
            ("reads_max", self.reads_max as u64),
            ("turn_ops_max", self.turn_ops_max),
            ("snapshot_interval_ops", self.snapshot_interval_ops),
            ("snapshot_interval_bytes", self.snapshot_interval_bytes),
            ("transfer_bytes_max", self.transfer_bytes_max as u64),
            ("snapshot_bytes_max", self.snapshot_bytes_max),
            ("retransmit_bytes_max", self.retransmit_bytes_max as u64),
        ];
        if let Some((limit, _)) = positive.into_iter().find(|(_, value)| *value == 0) {
            return Err(ConfigError::Zero { limit });
        }

        at_most(
            "entry_ops_max",
            self.entry_ops_max as u64,
            "pipeline_ops_max",
            self.pipeline_ops_max,
        )?;
        at_most(
            "operation_bytes_max",
            self.operation_bytes_max as u64,
            "pipeline_bytes_max",
            self.pipeline_bytes_max as u64,
        )?;
        at_most(
            "entry_bytes_max",
            self.entry_bytes_max as u64,
            "pipeline_bytes_max",
            self.pipeline_bytes_max as u64,
        )?;

        let log_ops = self.log_keep_ops.saturating_add(self.snapshot_interval_ops);
        at_most(
            "log_keep_ops and snapshot_interval_ops",
            log_ops,
            "log_ops_max",
            self.log_ops_max,
        )?;
        let log_bytes = self.log_keep_bytes.saturating_add(self.snapshot_interval_bytes);
        at_most(
            "log_keep_bytes and snapshot_interval_bytes",
            log_bytes,
            "log_bytes_max",
            self.log_bytes_max,
        )?;

        self.validate_frames()
    }

    fn validate_frames(&self) -> Result<(), ConfigError> {
        let frame = self.frame_bytes_max as u64;
        if self.has_small_frames() {
            at_most("the smallest frame", FRAME_BYTES_MIN as u64, "frame_bytes_max", frame)?;
        }

        let whole = self.whole_bytes_max() as u64;
        at_most(
            "pipeline_bytes_max with the heads of pipeline_ops_max",
            self.pipeline_message_bytes(),
            "frame_bytes_max",
            whole,
        )?;
        at_most(
            "transfer_bytes_max",
            self.transfer_bytes_max as u64,
            "half of frame_bytes_max",
            whole / 2,
        )?;
        at_most(
            "retransmit_bytes_max",
            self.retransmit_bytes_max as u64,
            "half of frame_bytes_max",
            whole / 2,
        )?;
        at_most("frame_bytes_max", frame, "the largest 32-bit number", u32::MAX.into())
    }
}

/// The most doublings of the heartbeat interval that a backup accepts, so that a primary cannot disable
/// failure detection.
pub(crate) const PACE_MAX: u8 = 10;

const HEARTBEAT_TIMEOUT_MAX: Duration = Duration::from_secs(86_400);

/// The default of `frame_bytes_max`. A message of this size can always be sent, if need be in segments.
pub(crate) const USUAL_FRAME_BYTES: usize = 32 << 20;

/// The smallest frame. It is the payload of a datagram that no IPv6 route has to split.
const FRAME_BYTES_MIN: usize = 1200;

/// An upper bound on the size of an encoded head, including its share of the entry's fields.
pub(crate) const HEAD_BYTES: u64 = 160;

fn at_most(
    small: &'static str,
    value: u64,
    large: &'static str,
    bound: u64,
) -> Result<(), ConfigError> {
    if value <= bound { Ok(()) } else { Err(ConfigError::Order { small, value, large, bound }) }
}

/// Limits that affect the replicated state, and are therefore equal on all replicas (rule P10).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ReplicatedLimits {
    /// The maximum number of open sessions. Opening another one evicts the least recently used.
    pub sessions_max: u32,
    /// The maximum number of unanswered requests in one session.
    pub window: u32,
    /// The maximum size of the replies kept for one session, in bytes. The oldest are dropped first. The
    /// total for all sessions may not exceed 256 MiB, because a snapshot stores them as one value.
    pub session_reply_bytes_max: u32,
    /// The number of operations between two comparisons of the replicas' digests (rule P14).
    pub digest_interval_ops: u32,
    /// The length of a read lease, in milliseconds (rule G3). The default is 0, which disables leases.
    ///
    /// After a quorum has confirmed the primary, no other view can start for this long, even across restarts.
    /// A lease of at most `heartbeat_timeout` minus `heartbeat_interval` does not delay the replacement of a
    /// dead primary. `vsr-actor` rejects a longer one.
    pub lease_ms: u32,
    /// Not limits, and ignored by comparisons. They belong to the [`Membership`](crate::Membership), which
    /// encodes them, but that struct is exhaustive and cannot gain a field.
    #[serde(skip)]
    pub(crate) extras: Extras,
}

impl ReplicatedLimits {
    /// Returns each limit with its name.
    pub(crate) fn named(&self) -> [(&'static str, u32); 5] {
        let Self {
            sessions_max,
            window,
            session_reply_bytes_max,
            digest_interval_ops,
            lease_ms,
            extras: _,
        } = *self;
        [
            ("sessions_max", sessions_max),
            ("window", window),
            ("session_reply_bytes_max", session_reply_bytes_max),
            ("digest_interval_ops", digest_interval_ops),
            ("lease_ms", lease_ms),
        ]
    }
}

impl PartialEq for ReplicatedLimits {
    fn eq(&self, other: &Self) -> bool {
        self.named() == other.named()
    }
}

impl Eq for ReplicatedLimits {}

impl core::hash::Hash for ReplicatedLimits {
    fn hash<H: core::hash::Hasher>(&self, hasher: &mut H) {
        self.named().map(|(_, value)| value).hash(hasher);
    }
}

impl Default for ReplicatedLimits {
    fn default() -> Self {
        Self {
            sessions_max: 1024,
            window: 1024,
            session_reply_bytes_max: 256 << 10,
            digest_interval_ops: 1024,
            extras: Extras::NONE,
            lease_ms: 0,
        }
    }
}

impl ReplicatedLimits {
    fn validate(&self) -> Result<(), ConfigError> {
        let positive = [
            ("sessions_max", self.sessions_max),
            ("window", self.window),
            ("session_reply_bytes_max", self.session_reply_bytes_max),
            ("digest_interval_ops", self.digest_interval_ops),
        ];
        match positive.into_iter().find(|(_, value)| *value == 0) {
            Some((limit, _)) => Err(ConfigError::Zero { limit }),
            None => {
                let kept = u64::from(self.sessions_max)
                    .saturating_mul(self.session_reply_bytes_max.into());
                at_most(
                    "sessions_max times session_reply_bytes_max",
                    kept,
                    "the reply capacity of a snapshot",
                    256 << 20,
                )
            }
        }
    }
}

/// Why a configuration is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// Too few or too many members.
    #[error("a group has 1 to 63 members, not {members}")]
    MemberCount {
        /// The configured number of members.
        members: usize,
    },
    /// One member is listed twice.
    #[error("{member} is listed twice among the members")]
    MemberTwice {
        /// The duplicate member.
        member: ReplicaId,
    },
    /// The replica is not among the members.
    #[error(
        "{replica} is not among the members: add it to the list, or start it with an id from the list"
    )]
    NotAMember {
        /// The configured id of this replica.
        replica: ReplicaId,
    },
    /// The heartbeat interval or timeout is out of range.
    #[error(
        "heartbeat_interval must be positive and at most half of heartbeat_timeout, which must be at most a day; they are {heartbeat_interval:?} and {heartbeat_timeout:?}"
    )]
    Timers {
        /// The configured interval.
        heartbeat_interval: Duration,
        /// The configured timeout.
        heartbeat_timeout: Duration,
    },
    /// The idle heartbeat interval is out of range.
    #[error(
        "idle_heartbeat_interval must be at least heartbeat_interval and at most 1024 times that; they are {idle_heartbeat_interval:?} and {heartbeat_interval:?}"
    )]
    IdleTimer {
        /// The configured idle interval.
        idle_heartbeat_interval: Duration,
        /// The configured normal interval.
        heartbeat_interval: Duration,
    },
    /// A limit is zero.
    #[error("{limit} must be positive")]
    Zero {
        /// The name of the limit.
        limit: &'static str,
    },
    /// Two limits contradict each other.
    #[error("{small} ({value}) must be at most {large} ({bound})")]
    Order {
        /// The limit that is too large.
        small: &'static str,
        /// Its value.
        value: u64,
        /// The limit that bounds it.
        large: &'static str,
        /// The value of the bounding limit.
        bound: u64,
    },
}
