//! The settings of a replica, from flags, the environment and a TOML file, in this order of precedence.

mod archive;
mod beside;
mod client_port;
mod durability;
mod error;
mod flags;
mod gateway;
pub(crate) mod host_name;
mod layer;
mod loading;
mod options;
pub(crate) mod paths;
mod peers;
mod read_token;
mod redact;
mod secret_file;
pub(crate) mod secrets;
mod service_links;
mod upgrades;

pub use archive::ArchiveSettings;
pub(crate) use beside::Beside;
pub use client_port::ClientPortSettings;
pub use durability::{DurabilityError, StoredWhen};
pub use error::OptionsError;
pub use flags::Settings;
pub(crate) use gateway::GatewaySettings;
pub use layer::Layer;
pub(crate) use loading::load_alone;
pub use loading::refuse_empty_variable;
pub use options::Options;
pub use peers::{Peer, PeerError};
pub(crate) use peers::{cluster_of, is_cluster_for, random_cluster_for};
pub use read_token::ReadTokenSettings;
pub(crate) use secret_file::{AdminTokens, SecretFile};
pub use secrets::{parse_password, read_password};
pub(crate) use upgrades::{
    ActorSettings, NoSettings, Overrides, VersionSettings, WithOwn, restore_memory_budget,
};

#[cfg(test)]
mod tests;
