//! The settings of a replica, from flags, the environment and a TOML file, in this order of precedence.

mod durability;
mod error;
mod flags;
mod host_name;
mod layers;
mod options;
mod peers;
mod redact;
pub(crate) mod secrets;
mod upgrades;

pub use durability::{DurabilityError, StoredWhen};
pub use error::OptionsError;
pub use flags::Settings;
pub use layers::Layer;
pub use options::Options;
pub(crate) use peers::cluster_of;
pub use peers::{Peer, PeerError};
pub use secrets::{parse_password, read_password};
pub(crate) use upgrades::{ActorSettings, Overrides, VersionSettings};

#[cfg(test)]
mod tests;
