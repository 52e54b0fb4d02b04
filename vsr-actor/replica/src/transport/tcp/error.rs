//! The reasons why a connection fails.

use super::{AddressError, FrameError, HandshakeError};
use std::{net::SocketAddr, time::Duration};

/// Why there is no connection to a peer, or why the last one ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectionError {
    /// The peer's address could not be looked up.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// The TCP connection could not be established.
    #[error("cannot connect to {address}: {reason}")]
    Dial {
        /// The address, the last one if there are several.
        address: SocketAddr,
        /// The operating system's error, or the timeout.
        reason: String,
    },
    /// The TCP connection was established, but the handshake failed.
    #[error("the handshake with {address} failed: {error}")]
    Handshake {
        /// The address.
        address: SocketAddr,
        /// The cause.
        error: HandshakeError,
    },
    /// The peer sent an invalid frame.
    #[error("closed the connection after an invalid frame: {0}")]
    Frame(FrameError),
    /// The other side closed the connection.
    #[error("the other side closed the connection")]
    Closed,
    /// Reading from or writing to the connection failed.
    #[error("the connection broke: {reason}")]
    Broken {
        /// The operating system's error.
        reason: String,
    },
    /// The certificates were renewed, so the connection was closed to verify the peer again.
    #[error("closed the connection to verify the peer against the renewed certificates")]
    Renewed,
    /// A write made no progress for this long.
    #[error("write timed out: the peer accepted no data for {0:?}")]
    NotTaking(Duration),
    /// Nothing was received for this long, not even a keep-alive frame.
    #[error("read timed out: the peer sent no data for {0:?}")]
    Silent(Duration),
    /// The peer opened a new connection, which replaced this one.
    #[error("the peer opened a new connection")]
    Replaced,
    /// The receiver of incoming messages panicked.
    #[error("the receiver of incoming messages panicked: {reason}")]
    DeliveryPanicked {
        /// The panic message.
        reason: String,
    },
    /// This side was shut down.
    #[error("the transport was shut down")]
    ShutDown,
}

impl From<FrameError> for ConnectionError {
    fn from(error: FrameError) -> Self {
        Self::Frame(error)
    }
}
