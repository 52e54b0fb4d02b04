//! The settings of a replica and of its clients.

use crate::util::{
    backoff::Backoff,
    clock::Clock,
    random::{entropy, mix},
};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use vsr_core::{ClusterId, GroupId, Limits, ReplicaId, ReplicatedLimits};

/// The settings of a replica and of the clients that are created from it.
///
/// Use the same settings on all replicas of a group, except for `seed`.
///
/// ```
/// use std::time::Duration;
/// use vsr_replica::{ClientConfig, Config, ConfigError, Mailboxes};
///
/// let mut config = Config::default();
/// config.heartbeat_interval = Duration::from_millis(20);
/// config.heartbeat_timeout = Duration::from_millis(100);
/// config.validate().expect("the timeout is more than twice the interval");
///
/// let client: &mut ClientConfig = &mut config.client;
/// client.deadline = Duration::from_secs(60);
/// let mailboxes: &mut Mailboxes = &mut config.mailboxes;
/// mailboxes.calls = 0;
/// assert_eq!(config.validate(), Err(ConfigError::Zero { name: "mailboxes.calls" }));
/// ```
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Config {
    /// The id of the cluster that the group belongs to.
    pub cluster: ClusterId,
    /// The id of the group that the replica belongs to.
    pub group: GroupId,
    /// How often the primary sends heartbeats, and how often unanswered messages are retransmitted. Default:
    /// 100 ms.
    #[serde(with = "humantime_serde")]
    pub heartbeat_interval: Duration,
    /// How long a backup replica waits for a message from the primary before it votes for a view change.
    /// Default: 500 ms.
    #[serde(with = "humantime_serde")]
    pub heartbeat_timeout: Duration,
    /// The longest heartbeat interval of an idle group, or `None` to keep `heartbeat_interval` at all times.
    ///
    /// The primary of an idle group doubles its interval step by step up to this value, and the backup
    /// replicas extend their timeout by the same factor. Any work restores the normal interval. While the
    /// group is idle, detecting a failed primary takes up to `heartbeat_timeout` times the ratio of the two
    /// intervals, which is rounded up to a power of two.
    ///
    /// The value may be at most 1024 times `heartbeat_interval`. Default: `None`, which a
    /// [`Node`](crate::Node) replaces with 5 s.
    #[serde(with = "humantime_serde")]
    pub idle_heartbeat_interval: Option<Duration>,
    /// The [`Limits`] of this replica, which may differ between replicas. Only `operation_bytes_max` should
    /// be the same everywhere: a primary with a smaller value rejects large operations that a backup replica
    /// forwards to it.
    pub limits: Limits,
    /// The [`ReplicatedLimits`] of a new group, which must be the same on all replicas. A group keeps the
    /// limits that it was formed with, even if the configuration changes later.
    pub replicated: ReplicatedLimits,
    /// Whether to prevent the group from activating a newer [version](crate::StateMachine::VERSION) of its
    /// state machine automatically. It is enough to set this on one replica. To activate a version then, pass
    /// [`Change::version`](crate::Change::version) to [`Handle::change`](crate::Handle::change). Default:
    /// `false`.
    pub hold_version: bool,
    /// Whether this replica, as the primary, fires no timers and delivers no queued messages of
    /// actors. Calls are still handled. It lets a group run although many of them end the
    /// process. In a group of format 1, calls still deliver queued messages. Default: `false`.
    pub hold_deliveries: bool,
    /// How long the handler of an actor may run before its message fails. All other messages
    /// wait meanwhile. It also limits a query, `upgrade`, `Index::keys` and one poll of a workflow. Default: 5 s.
    #[serde(with = "humantime_serde")]
    pub handler_timeout: Duration,
    /// The memory budget of actors on disk, in bytes. The caches, the latest changes, the log, the sessions' replies
    /// and the archive's tail follow it, and the replica needs up to three times as much. Pending messages and
    /// effects have limits of their own. Default: 512 MiB.
    pub actor_memory_bytes: u64,
    /// The free space of the data directory's volume, in bytes, that a majority needs for actors to take new work.
    /// With `None`, it grows with their files from 256 MiB to 1.5 GiB, and is at most half of the volume. Default: `None`.
    pub disk_reserve_bytes: Option<u64>,
    /// The seed for timer jitter, or `None` for a random seed at each start. A fixed seed makes the timers
    /// reproducible. Identities and nonces are never derived from it, because a replica that repeated them
    /// would be mistaken for its previous incarnation. Default: `None`.
    pub seed: Option<u64>,
    /// The capacities of the replica's queues, as [`Mailboxes`].
    pub mailboxes: Mailboxes,
    /// The timeout for [`VsrServer::init`](crate::VsrServer::init). Default: 10 s.
    #[serde(with = "humantime_serde")]
    pub init_timeout: Duration,
    /// The timeout for stopping spawned work and running
    /// [`VsrServer::terminate`](crate::VsrServer::terminate), taken together. Default: 5 s.
    #[serde(with = "humantime_serde")]
    pub terminate_timeout: Duration,
    /// The duration above which a callback is reported as slow. The replica sends no heartbeats while a
    /// callback runs. Default: 50 ms.
    #[serde(with = "humantime_serde")]
    pub slow_callback: Duration,
    /// The deadline and retry settings of clients, as a [`ClientConfig`].
    pub client: ClientConfig,
}

/// The capacities of a replica's queues, in messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Mailboxes {
    /// The capacity for commands from the replica's handles, such as a shutdown. Senders wait while the queue
    /// is full. Default: 64.
    pub control: usize,
    /// The capacity for messages from other replicas. Messages that do not fit are dropped, and the protocol
    /// recovers from the loss. Default: 1024.
    pub peers: usize,
    /// The capacity for clients with requests to send, each of which takes one slot. Clients wait while the
    /// queue is full. Default: 4096.
    pub clients: usize,
    /// The capacity for reads. Clients wait while the queue is full. Default: 4096.
    pub reads: usize,
    /// The capacity for the calls, casts and infos of a [`VsrServer`](crate::VsrServer). Senders wait while
    /// the queue is full. Default: 1024.
    pub calls: usize,
}

/// The default deadline and the retry settings of a [`Client`](crate::Client).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ClientConfig {
    /// How long a request, read or call may take before it returns an error. Default: 10 s.
    #[serde(with = "humantime_serde")]
    pub deadline: Duration,
    /// How long a client waits for a reply before it first resends its unanswered requests. The delay doubles
    /// with each retry. A remote client resends this early only what a replica has refused. Default: 100 ms.
    #[serde(with = "humantime_serde")]
    pub retry_min: Duration,
    /// The longest delay between two retries. A remote client tries another replica after twice this time
    /// without progress. Default: 1 s.
    #[serde(with = "humantime_serde")]
    pub retry_max: Duration,
    /// Seeds the jitter of the delays.
    #[serde(skip)]
    pub(crate) seed: Option<u64>,
    #[serde(skip)]
    pub(crate) is_remote: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            cluster: ClusterId(0),
            group: GroupId(0),
            heartbeat_interval: Duration::from_millis(100),
            heartbeat_timeout: Duration::from_millis(500),
            idle_heartbeat_interval: None,
            limits: Limits::default(),
            replicated: ReplicatedLimits::default(),
            hold_version: false,
            hold_deliveries: false,
            handler_timeout: Duration::from_secs(5),
            actor_memory_bytes: 512 << 20,
            disk_reserve_bytes: None,
            seed: None,
            mailboxes: Mailboxes::default(),
            init_timeout: Duration::from_secs(10),
            terminate_timeout: Duration::from_secs(5),
            slow_callback: Duration::from_millis(50),
            client: ClientConfig::default(),
        }
    }
}

impl Default for Mailboxes {
    fn default() -> Self {
        Self { control: 64, peers: 1024, clients: 4096, reads: 4096, calls: 1024 }
    }
}

impl Default for ClientConfig {
    fn default() -> Self {
        Self {
            deadline: Duration::from_secs(10),
            retry_min: Duration::from_millis(100),
            retry_max: Duration::from_secs(1),
            seed: None,
            is_remote: false,
        }
    }
}

impl ClientConfig {
    pub(crate) fn backoff(&self) -> Backoff {
        Backoff::new(self.retry_min, self.retry_max, self.seed.unwrap_or_else(entropy))
    }

    /// Returns how long a remote client waits for a replica that neither answers nor moves bytes.
    pub(crate) fn patience(&self) -> Option<Duration> {
        self.is_remote.then(|| self.retry_max.saturating_mul(2))
    }
}

impl Config {
    /// Returns a new clock that suits this configuration.
    pub(crate) fn clock(&self) -> Clock {
        Clock::new().suited_to(self.replicated.lease_ms > 0)
    }

    /// Checks that the configuration is valid, without starting a replica.
    ///
    /// # Errors
    /// Returns the first invalid setting, with its name and value.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let queues = [
            ("mailboxes.control", self.mailboxes.control),
            ("mailboxes.peers", self.mailboxes.peers),
            ("mailboxes.clients", self.mailboxes.clients),
            ("mailboxes.reads", self.mailboxes.reads),
            ("mailboxes.calls", self.mailboxes.calls),
        ];
        if let Some((name, _)) = queues.into_iter().find(|(_, capacity)| *capacity == 0) {
            return Err(ConfigError::Zero { name });
        }
        if let Some((name, value)) =
            queues.into_iter().find(|(_, capacity)| *capacity > MAILBOX_MAX)
        {
            return Err(ConfigError::TooLarge { name, value, max: MAILBOX_MAX });
        }
        if self.actor_memory_bytes == 0 {
            return Err(ConfigError::Zero { name: "actor_memory_bytes" });
        }
        let ClientConfig { deadline, retry_min, retry_max, .. } = self.client;
        let times = [
            ("client.deadline", deadline),
            ("handler_timeout", self.handler_timeout),
            ("init_timeout", self.init_timeout),
            ("terminate_timeout", self.terminate_timeout),
        ];
        if let Some((name, _)) = times.into_iter().find(|(_, time)| time.is_zero()) {
            return Err(ConfigError::Zero { name });
        }
        if retry_min.is_zero() || retry_max < retry_min {
            return Err(ConfigError::Retries { retry_min, retry_max });
        }
        let lease = Duration::from_millis(self.replicated.lease_ms.into());
        let longest = self.heartbeat_timeout.saturating_sub(self.heartbeat_interval);
        if lease > longest {
            return Err(ConfigError::Lease { lease, longest });
        }
        let only = ReplicaId(0);
        Ok(self.core(only, vec![only], 0).validate()?)
    }

    /// Adopts the largest message of a transport, and lets the other limits follow.
    pub(crate) fn fit_to(&mut self, frame_bytes_max: Option<usize>, has_actors: bool) {
        let limits = &mut self.limits;
        let operation_bytes_max = limits.operation_bytes_max;
        limits.frame_bytes_max = limits.frame_bytes_max.min(frame_bytes_max.unwrap_or(usize::MAX));
        limits.follow_frames();

        // Actors have limits of their own, within which the library relies on committing the results of effects and steps.
        if has_actors {
            limits.operation_bytes_max = operation_bytes_max;
        }
    }

    /// Sets `idle_heartbeat_interval` if it is unset, clamped to its valid range.
    pub(crate) fn quiet_by_default(&mut self, interval: Duration) {
        const FACTOR_MAX: u32 = 1024;
        let (usual, most) =
            (self.heartbeat_interval, self.heartbeat_interval.saturating_mul(FACTOR_MAX));
        self.idle_heartbeat_interval.get_or_insert(interval.clamp(usual, most));
    }

    /// Returns the configuration for the protocol core.
    pub(crate) fn core(
        &self,
        replica: ReplicaId,
        members: Vec<ReplicaId>,
        seed: u64,
    ) -> vsr_core::Config {
        let mut core = vsr_core::Config::new(replica, members);
        core.cluster = self.cluster;
        core.group = self.group;
        core.heartbeat_interval = self.heartbeat_interval;
        core.heartbeat_timeout = self.heartbeat_timeout;
        core.idle_heartbeat_interval = self.idle_heartbeat_interval;
        core.limits = self.limits.clone();
        core.replicated = self.replicated;
        core.holds_version = self.hold_version;
        core.probes_links = true;
        core.seed = seed;
        core.identity_seed = Some(entropy());
        core
    }

    /// Returns the seed for one start of one replica. It is random unless `seed` is set.
    pub(crate) fn seed_of(&self, replica: ReplicaId, start: u64) -> u64 {
        let base = self.seed.unwrap_or_else(entropy);
        mix(mix(base ^ u64::from(replica.0)) ^ start)
    }
}

/// The largest capacity of a mailbox. A larger one would not bound memory in practice.
pub(crate) const MAILBOX_MAX: usize = 1 << 24;

/// The reason why a configuration is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// A setting that must be positive is zero.
    #[error("{name} must be positive")]
    Zero {
        /// The name of the setting.
        name: &'static str,
    },
    /// A setting exceeds its maximum.
    #[error("{name} is {value}, but must be at most {max}")]
    TooLarge {
        /// The name of the setting.
        name: &'static str,
        /// The configured value.
        value: usize,
        /// The largest allowed value.
        max: usize,
    },
    /// `client.retry_min` is zero or exceeds `client.retry_max`.
    #[error(
        "client.retry_min must be positive and at most client.retry_max; they are {retry_min:?} and {retry_max:?}"
    )]
    Retries {
        /// The configured `retry_min`.
        retry_min: Duration,
        /// The configured `retry_max`.
        retry_max: Duration,
    },
    /// The lease is too long: it would delay the failover after a primary fails.
    #[error(
        "replicated.lease_ms must be at most heartbeat_timeout minus heartbeat_interval, which is {longest:?}; it is {lease:?}"
    )]
    Lease {
        /// The configured lease.
        lease: Duration,
        /// The longest lease that the heartbeat settings allow.
        longest: Duration,
    },
    /// A supervisor's `backoff_min` is zero or exceeds its `backoff_max`.
    #[error(
        "backoff_min must be positive and at most backoff_max; they are {backoff_min:?} and {backoff_max:?}"
    )]
    Backoff {
        /// The configured `backoff_min`.
        backoff_min: Duration,
        /// The configured `backoff_max`.
        backoff_max: Duration,
    },
    /// The protocol core rejected a setting.
    #[error(transparent)]
    Protocol(#[from] vsr_core::ConfigError),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid() {
        assert_eq!(Config::default().validate(), Ok(()));
    }

    #[test]
    fn a_broken_rule_is_named() {
        let mut config =
            Config { heartbeat_timeout: Duration::from_millis(150), ..Config::default() };
        let told = config.validate().expect_err("less than two intervals").to_string();
        assert!(told.contains("heartbeat_interval") && told.contains("150ms"), "{told}");
        config = Config {
            idle_heartbeat_interval: Some(Duration::from_millis(50)),
            ..Config::default()
        };
        let told = config.validate().expect_err("less than the usual interval").to_string();
        assert!(told.contains("idle_heartbeat_interval") && told.contains("50ms"), "{told}");
        config = Config::default();
        config.mailboxes.peers = 0;
        assert_eq!(config.validate(), Err(ConfigError::Zero { name: "mailboxes.peers" }));
        config.mailboxes.peers = usize::MAX;
        let told = config.validate().expect_err("no channel is that long").to_string();
        assert!(told.contains("mailboxes.peers"), "{told}");
        config = Config::default();
        config.replicated.lease_ms = 401;
        let told =
            config.validate().expect_err("a dead primary is missed after 400 ms").to_string();
        assert!(told.contains("lease_ms") && told.contains("400ms"), "{told}");
        config = Config::default();
        config.client.retry_max = Duration::from_millis(1);
        assert!(matches!(config.validate(), Err(ConfigError::Retries { .. })));
    }

    #[test]
    fn seeds_differ_by_replica_and_start_and_repeat() {
        let mut config = Config::default();
        assert_ne!(config.seed_of(ReplicaId(0), 0), config.seed_of(ReplicaId(0), 0));
        config.seed = Some(7);
        assert_eq!(config.seed_of(ReplicaId(0), 0), config.seed_of(ReplicaId(0), 0));
        assert_ne!(config.seed_of(ReplicaId(0), 0), config.seed_of(ReplicaId(1), 0));
        assert_ne!(config.seed_of(ReplicaId(0), 0), config.seed_of(ReplicaId(0), 1));
    }
}
