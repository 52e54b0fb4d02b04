//! The settings of a client port.

use crate::remote::frames::TIMEOUT;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The limits of a [`ClientPort`](crate::ClientPort).
///
/// The port stops reading from a client while 4 MiB of replies wait for it. So only the replies to requests
/// that are already in flight can reach `reply_bytes_max`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct PortConfig {
    /// The most clients that may be connected at once. Default: 1024.
    pub connections_max: usize,
    /// The most bytes of replies that may wait for one client, before it is disconnected. Default: 64 MiB.
    pub reply_bytes_max: usize,
    /// How long a handshake may take, and how long a client may send or read nothing. Clients send a
    /// keep-alive each second, so values below 2 s count as 2 s. Default: 5 s.
    #[serde(with = "humantime_serde")]
    pub timeout: Duration,
}

impl Default for PortConfig {
    fn default() -> Self {
        Self { connections_max: 1024, reply_bytes_max: 64 << 20, timeout: TIMEOUT }
    }
}
