//! Limits of a port in addition to [`Settings`](super::Settings), which is exhaustive and cannot gain fields.

use crate::store::Meter;
use std::time::Duration;

#[derive(Clone, Debug)]
pub(crate) struct Bounds {
    /// How long a connection may stay open without authenticating.
    pub(crate) auth_timeout: Option<Duration>,
    /// Bytes of requests, transactions and replies that all connections may hold together.
    pub(crate) client_bytes_max: usize,
    /// The size of the store above which writes are refused, and the meter of the local replica's store.
    pub(crate) maxmemory: Option<(u64, Meter)>,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            auth_timeout: Some(Duration::from_secs(30)),
            client_bytes_max: 768 << 20,
            maxmemory: None,
        }
    }
}
