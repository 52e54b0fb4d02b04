//! The configuration of the TCP transport.

use crate::Config;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use vsr_core::{ClusterId, GroupId, Limits, ReplicaId};

/// A connection times out when nothing was received for this many keep-alive intervals.
pub(super) const SILENT_INTERVALS: u32 = 3;

/// The configuration of a [`Tcp`](crate::Tcp): its identity, its peers, and its limits and timeouts.
///
/// ```
/// use std::time::Duration;
/// use vsr_replica::{Config, ReplicaId, TcpConfig};
///
/// let ids = [0, 1, 2].map(ReplicaId);
/// let mut tcp = TcpConfig::new(ids[0], ids);
/// tcp.dial_timeout = Duration::from_secs(1);
/// tcp.validate().expect("nothing is zero, and the queue holds the largest frame");
///
/// // With the cluster, group, limits and seed of a replica's configuration:
/// let same = TcpConfig::of(&Config::default(), ids[0], ids);
/// // For the connections of a `Node`, which hosts many groups:
/// let many = TcpConfig::new(ids[0], ids).many_groups();
/// assert!(same.group.is_some() && many.group.is_none());
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TcpConfig {
    /// The id of this replica or node.
    pub id: ReplicaId,
    /// The peers that are known at startup. The list may include this replica. Later members are added when
    /// the membership changes.
    pub members: Vec<ReplicaId>,
    /// The cluster id, which every peer must share. Default: 0, as in [`Config`].
    pub cluster: ClusterId,
    /// The group id, which every peer must share, or `None` for a node that hosts many groups. With `None`,
    /// the [`Node`](crate::Node) routes each message to its group. Default: 0, as in [`Config`].
    pub group: Option<GroupId>,
    /// The maximum size of an encoded message, in bytes. A larger message is neither sent nor accepted.
    /// Default: that of [`Limits`].
    pub frame_bytes_max: usize,
    /// The maximum number of messages queued for one peer. When the queue is full, the oldest are dropped.
    /// Default: 4096.
    pub queue_messages_max: usize,
    /// The maximum estimated size of the messages queued for one peer, in bytes. Default: twice
    /// `frame_bytes_max`.
    pub queue_bytes_max: usize,
    /// The timeout for looking up a peer's address, and again for connecting to it. Default: 3 s.
    #[serde(with = "humantime_serde")]
    pub dial_timeout: Duration,
    /// The timeout for the handshake of a connection. Default: 3 s.
    #[serde(with = "humantime_serde")]
    pub handshake_timeout: Duration,
    /// How long a write may make no progress before the connection is closed. Default: 10 s.
    #[serde(with = "humantime_serde")]
    pub write_timeout: Duration,
    /// The idle time after which a connection sends a keep-alive frame. A connection that receives nothing
    /// for three times as long is closed. Default: 5 s.
    #[serde(with = "humantime_serde")]
    pub keep_alive: Duration,
    /// The delay after the first failed attempt to connect. It doubles with each further failure, and random
    /// jitter shortens it by up to a quarter. Default: 50 ms.
    #[serde(with = "humantime_serde")]
    pub retry_min: Duration,
    /// The maximum delay between attempts to connect, and the delay after a refused handshake. Default: 5 s.
    #[serde(with = "humantime_serde")]
    pub retry_max: Duration,
    /// The maximum number of incoming connections that are still in the handshake. When another one arrives,
    /// the oldest is closed. Default: 64.
    pub strangers_max: usize,
    /// The maximum number of connected replicas that are not known to be members. These are replicas that ask
    /// to join, and members that were added while this replica was down. With 0, a replica that missed a
    /// membership change refuses the new members until it learns of them from an old one. Default: 16.
    pub newcomers_max: usize,
    /// How long a shutdown waits for queued messages to be written. See
    /// [`Tcp::shutdown`](crate::Tcp::shutdown). Default: 1 s.
    #[serde(with = "humantime_serde")]
    pub flush_timeout: Duration,
    /// The seed for the jitter between attempts to connect. Default: `None`, which uses a new random seed at
    /// each start.
    pub seed: Option<u64>,
    /// The shared secret or certificates that authenticate peers and encrypt their traffic. Default: `None`,
    /// which does neither.
    ///
    /// Requires the feature `tls`.
    #[cfg(feature = "tls")]
    #[serde(skip)]
    pub security: Option<crate::PeerSecurity>,
    /// How often the certificate files are checked for changes. Default: 10 s.
    ///
    /// Requires the feature `tls`.
    #[cfg(feature = "tls")]
    #[serde(with = "humantime_serde", default = "renewal_interval")]
    pub renewal_interval: Duration,
}

#[cfg(feature = "tls")]
fn renewal_interval() -> Duration {
    Duration::from_secs(10)
}

impl TcpConfig {
    /// Creates the default configuration for the replica `id` with these members.
    #[must_use]
    pub fn new(id: ReplicaId, members: impl IntoIterator<Item = ReplicaId>) -> Self {
        Self::of(&Config::default(), id, members)
    }

    /// Like [`new`](Self::new), but takes the cluster, the group, `frame_bytes_max` and the seed from a
    /// replica's configuration.
    #[must_use]
    pub fn of(
        config: &Config,
        id: ReplicaId,
        members: impl IntoIterator<Item = ReplicaId>,
    ) -> Self {
        let Limits { frame_bytes_max, .. } = config.limits;
        Self {
            id,
            members: members.into_iter().collect(),
            cluster: config.cluster,
            group: Some(config.group),
            frame_bytes_max,
            queue_messages_max: 4096,
            queue_bytes_max: frame_bytes_max.saturating_mul(2),
            dial_timeout: Duration::from_secs(3),
            handshake_timeout: Duration::from_secs(3),
            write_timeout: Duration::from_secs(10),
            keep_alive: Duration::from_secs(5),
            retry_min: Duration::from_millis(50),
            retry_max: Duration::from_secs(5),
            strangers_max: 64,
            newcomers_max: 16,
            flush_timeout: Duration::from_secs(1),
            seed: config.seed,
            #[cfg(feature = "tls")]
            security: None,
            #[cfg(feature = "tls")]
            renewal_interval: renewal_interval(),
        }
    }

    /// Configures the transport for a [`Node`](crate::Node), whose groups share the connections.
    #[must_use]
    pub fn many_groups(self) -> Self {
        Self { group: None, ..self }
    }

    /// Checks that the configuration is valid.
    ///
    /// # Errors
    /// Returns the first invalid setting.
    pub fn validate(&self) -> Result<(), TcpConfigError> {
        let times = [
            ("dial_timeout", self.dial_timeout),
            ("handshake_timeout", self.handshake_timeout),
            ("write_timeout", self.write_timeout),
            ("keep_alive", self.keep_alive),
            ("retry_min", self.retry_min),
        ];
        #[cfg(feature = "tls")]
        let times = [&times[..], &[("renewal_interval", self.renewal_interval)]].concat();
        let zero = times.into_iter().find(|(_, time)| time.is_zero()).map(|(name, _)| name);
        let counts = [
            ("frame_bytes_max", self.frame_bytes_max),
            ("queue_messages_max", self.queue_messages_max),
            ("strangers_max", self.strangers_max),
        ];
        let zero = zero.or(counts.into_iter().find(|(_, count)| *count == 0).map(|(name, _)| name));
        if let Some(name) = zero {
            return Err(TcpConfigError::Zero { name });
        }
        if self.frame_bytes_max > super::frame::LENGTH_MAX {
            return Err(TcpConfigError::Frame { frame_bytes_max: self.frame_bytes_max });
        }
        if self.queue_bytes_max < self.frame_bytes_max {
            let Self { queue_bytes_max, frame_bytes_max, .. } = *self;
            return Err(TcpConfigError::Queue { queue_bytes_max, frame_bytes_max });
        }
        if self.retry_max < self.retry_min {
            let Self { retry_min, retry_max, .. } = *self;
            return Err(TcpConfigError::Retries { retry_min, retry_max });
        }
        Ok(())
    }
}

/// The reason why a [`TcpConfig`] is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TcpConfigError {
    /// A setting that must be positive is zero.
    #[error("{name} must be positive")]
    Zero {
        /// The name of the setting.
        name: &'static str,
    },
    /// `frame_bytes_max` does not fit in the 32-bit length of a frame.
    #[error(
        "frame_bytes_max is {frame_bytes_max}, but must be at most {} to fit in 32 bits",
        super::frame::LENGTH_MAX
    )]
    Frame {
        /// The configured value.
        frame_bytes_max: usize,
    },
    /// The largest message would never fit into the queue.
    #[error(
        "queue_bytes_max must be at least frame_bytes_max; they are {queue_bytes_max} and {frame_bytes_max}"
    )]
    Queue {
        /// The configured size of the queue.
        queue_bytes_max: usize,
        /// The configured maximum size of a message.
        frame_bytes_max: usize,
    },
    /// `retry_min` is greater than `retry_max`.
    #[error("retry_min must be at most retry_max; they are {retry_min:?} and {retry_max:?}")]
    Retries {
        /// The configured first delay.
        retry_min: Duration,
        /// The configured maximum delay.
        retry_max: Duration,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_a_broken_rule_is_named() {
        let valid = TcpConfig::new(ReplicaId(0), [ReplicaId(0), ReplicaId(1)]);
        assert_eq!(valid.validate(), Ok(()));
        let told = |config: TcpConfig| config.validate().expect_err("it breaks a rule").to_string();
        assert!(
            told(TcpConfig { keep_alive: Duration::ZERO, ..valid.clone() }).contains("keep_alive")
        );
        assert!(told(TcpConfig { strangers_max: 0, ..valid.clone() }).contains("strangers_max"));
        let frame = told(TcpConfig { frame_bytes_max: usize::MAX, ..valid.clone() });
        assert!(
            frame.contains("frame_bytes_max") && frame.contains(&usize::MAX.to_string()),
            "{frame}"
        );
        let queue = told(TcpConfig { queue_bytes_max: 7, ..valid.clone() });
        assert!(queue.contains("queue_bytes_max") && queue.contains("are 7 and"), "{queue}");
        let retries = told(TcpConfig { retry_max: Duration::from_millis(1), ..valid });
        assert!(retries.contains("50ms and 1ms"), "{retries}");
    }
}
