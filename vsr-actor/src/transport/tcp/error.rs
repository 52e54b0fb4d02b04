//! The reasons why a connection fails.

use super::{AddressError, FrameError, HandshakeError};
use std::{net::SocketAddr, time::Duration};

/// Why there is no connection to a peer, or why the last one ended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectionError {
    /// The address book had no address.
    #[error(transparent)]
    Address(#[from] AddressError),
    /// The TCP connection could not be established.
    #[error("cannot connect to {address}: {reason}")]
    Dial {
        /// The address, the last one if there are several.
        address: SocketAddr,
        /// What the system says, or that it took too long.
        reason: String,
    },
    /// The TCP connection was established, but the handshake failed.
    #[error("{address} was reached, in vain: {error}")]
    Handshake {
        /// The address.
        address: SocketAddr,
        /// Why.
        error: HandshakeError,
    },
    /// What came cannot be read.
    #[error("the connection was closed here: {0}")]
    Frame(FrameError),
    /// The other side closed the connection.
    #[error("the other side closed the connection")]
    Closed,
    /// The system says that the connection is broken.
    #[error("the connection broke: {reason}")]
    Broken {
        /// What it says.
        reason: String,
    },
    /// Certificates were renewed: who was trusted with the former ones is asked again.
    #[error("the certificates were renewed, and another connection proves what is so now")]
    Renewed,
    /// The other side took nothing of what was written.
    #[error("the other side took nothing for {0:?}")]
    NotTaking(Duration),
    /// Nothing came, not even an empty frame.
    #[error("nothing came for {0:?}")]
    Silent(Duration),
    /// The peer connected anew.
    #[error("the peer connected anew")]
    Replaced,
    /// Where messages are delivered to panicked.
    #[error("what messages are delivered to panicked: {reason}")]
    DeliveryPanicked {
        /// What it said.
        reason: String,
    },
    /// This side was shut down.
    #[error("shut down here")]
    ShutDown,
}

impl From<FrameError> for ConnectionError {
    fn from(error: FrameError) -> Self {
        Self::Frame(error)
    }
}
