//! Why a remote client could not connect.

use crate::ConfigError;
use std::time::Duration;

/// The reason why a [`RemoteClient`](crate::RemoteClient) could not connect to any replica.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The list of addresses or ids is empty.
    #[error("there is no replica to connect to: give the address of at least one client port")]
    NoAddress,
    /// An address does not have the form `host:port`.
    #[error("{address:?} is not an address: write it as host:port")]
    Address {
        /// The address as it was given.
        address: String,
    },
    /// The configuration is invalid.
    #[error("the configuration is not valid: {0}")]
    Config(ConfigError),
    /// No address worked, and at most of them one side refused the other. Retrying will not help until a
    /// setting or a program changes.
    #[error("cannot connect to {address}: {reason}")]
    Refused {
        /// The address, or the id of the replica.
        address: String,
        /// The cause, such as another secret or other types.
        reason: String,
    },
    /// No replica accepted the client before the deadline.
    #[error("cannot connect to any replica within {waited:?}: {attempts}")]
    Unreachable {
        /// The client's deadline.
        waited: Duration,
        /// The last error for each address.
        attempts: String,
    },
}
