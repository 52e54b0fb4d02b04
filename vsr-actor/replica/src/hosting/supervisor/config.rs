//! When a supervisor restarts a child, how soon, and when it stops doing so.

use crate::{
    ConfigError,
    util::{backoff::Backoff, random::entropy},
};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use vsr_core::checksum;

/// When a supervisor restarts a child. A replica that its group has removed is never restarted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restart {
    /// The child is restarted whenever it stops.
    #[default]
    Permanent,
    /// The child is restarted only after a failure, not after [`Handle::shutdown`](crate::Handle::shutdown)
    /// or a normal stop.
    Transient,
    /// The child is never restarted.
    Temporary,
}

impl Restart {
    /// Returns whether a child that has stopped is restarted.
    pub(super) fn follows(self, failed: bool) -> bool {
        match self {
            Self::Permanent => true,
            Self::Transient => failed,
            Self::Temporary => false,
        }
    }
}

/// The restart delays and limits of a [`Supervisor`](crate::Supervisor). They apply to each child separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct SupervisorConfig {
    /// The delay before the first restart of a child. It doubles with each further restart, and is reset
    /// after a `period` without restarts. Jitter shortens each delay by up to a quarter. Default: 100 ms.
    #[serde(with = "humantime_serde")]
    pub backoff_min: Duration,
    /// The longest delay before a restart. Default: 10 s.
    #[serde(with = "humantime_serde")]
    pub backoff_max: Duration,
    /// The maximum number of restarts of one child within `period`. If the child needs another one, the
    /// supervisor stops with an error. Zero allows no restarts. Default: 5.
    pub restarts_max: u32,
    /// The sliding window in which restarts count towards `restarts_max`. It should be longer than the sum of
    /// the delays of those restarts, or the limit is never reached. Default: 60 s.
    #[serde(with = "humantime_serde")]
    pub period: Duration,
    /// How long a child may take to shut down before it is aborted. That includes its
    /// effects, its requests in flight, the handover,
    /// and [`terminate`](crate::Config::terminate_timeout). Default: 30 s.
    #[serde(with = "humantime_serde")]
    pub shutdown_timeout: Duration,
    /// The seed for the jitter of restart delays, or `None` for a random seed. Default: `None`.
    pub seed: Option<u64>,
}

impl Default for SupervisorConfig {
    fn default() -> Self {
        Self {
            backoff_min: Duration::from_millis(100),
            backoff_max: Duration::from_secs(10),
            restarts_max: 5,
            period: Duration::from_secs(60),
            shutdown_timeout: Duration::from_secs(30),
            seed: None,
        }
    }
}

impl SupervisorConfig {
    /// Checks that the configuration is valid.
    ///
    /// # Errors
    /// Returns the first invalid setting, with its name and value.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let Self { backoff_min, backoff_max, period, shutdown_timeout, .. } = *self;
        if backoff_min.is_zero() || backoff_max < backoff_min {
            return Err(ConfigError::Backoff { backoff_min, backoff_max });
        }
        let times = [("period", period), ("shutdown_timeout", shutdown_timeout)];
        match times.into_iter().find(|(_, time)| time.is_zero()) {
            Some((name, _)) => Err(ConfigError::Zero { name }),
            None => Ok(()),
        }
    }

    /// Mixes the child's name into the seed, so that children with the same seed do not restart together.
    pub(super) fn backoff(&self, child: &str) -> Backoff {
        let seed = self.seed.unwrap_or_else(entropy) ^ checksum(child.as_bytes());
        Backoff::new(self.backoff_min, self.backoff_max, seed)
    }
}
