//! The id that a client gives to each of its requests.

use std::fmt;

/// Identifies a request of a [`Client`](crate::Client) and its clones, for
/// [`Client::resolve`](crate::Client::resolve).
///
/// The id is not valid for any other client, or after the process exits. The default value identifies no
/// request, and is meant for tests that construct errors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct RequestId {
    /// A random number that identifies the client.
    client: u64,
    /// Counts the client's requests from 1. It is independent of their request numbers, which belong to a
    /// session.
    serial: u64,
}

impl RequestId {
    pub(crate) fn new(client: u64, serial: u64) -> Self {
        Self { client, serial }
    }

    /// Returns the serial number if the request belongs to `client`.
    pub(crate) fn serial_at(self, client: u64) -> Option<u64> {
        (self.client == client).then_some(self.serial)
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "request {} of client {:016x}", self.serial, self.client)
    }
}
