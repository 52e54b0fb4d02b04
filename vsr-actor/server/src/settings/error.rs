//! The reasons for refusing settings.

use crate::tls::TlsError;
use std::{io, path::PathBuf};
use vsr_actor::{ConfigError, SecurityError};

/// An error in the flags, the environment or the configuration file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OptionsError {
    /// The settings of the effects are missing or invalid.
    #[error("{reason}")]
    Effects {
        /// Which setting, and what to do.
        reason: String,
    },
    /// The settings of the HTTP gateway are invalid.
    #[error("{reason}")]
    Gateway {
        /// Which setting, and what to do.
        reason: String,
    },
    /// A flag of an embedded replica is unknown to this server, or has an invalid value.
    #[error("{reason}")]
    #[non_exhaustive]
    Flag {
        /// Which flag, and why.
        reason: String,
    },
    /// The configuration file cannot be read.
    #[error("cannot read the --config file {}: {error}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// The configuration file is not valid TOML, or has an unknown key or an invalid value.
    #[error("invalid --config file {}: {error}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The position and the cause.
        error: toml::de::Error,
    },
    /// An environment variable has an invalid value.
    #[error("invalid environment variable {name}: {reason}")]
    #[non_exhaustive]
    Variable {
        /// The name of the variable.
        name: String,
        /// What is wrong with its value.
        reason: String,
    },
    /// The path of a new data directory has text that only a shell removes or expands, such as quotes.
    #[error("the data directory {path:?} {reason}")]
    #[non_exhaustive]
    DataDirectory {
        /// The path as given.
        path: PathBuf,
        /// What is wrong with it, and the next step.
        reason: &'static str,
    },
    /// The host name does not end with an id.
    #[error(
        "--id-from-hostname needs a host name that ends with a hyphen and a number, such as db-2, but it is \
         {name:?}: rename the host, or give --id"
    )]
    #[non_exhaustive]
    HostName {
        /// The host name.
        name: String,
    },
    /// The id is both given and to be taken from the host name.
    #[error("--id and --id-from-hostname cannot be combined: give one of them")]
    TwoIds,
    /// `--auto-replace` was given to a replica that names no other.
    #[error(
        "--auto-replace needs other replicas in --peer or --join: a replica that lists only itself cannot \
         tell a lost disk from its first start. List all members, or start without the setting"
    )]
    NobodyToAsk,
    /// A required setting is missing.
    #[error("{name} is missing: give --{name}, or `{name} = …` in the --config file")]
    Missing {
        /// The name of the setting.
        name: &'static str,
    },
    /// Two peers have the same id.
    #[error("two peers have the id {id}: give each peer a unique id")]
    PeerTwice {
        /// The id.
        id: u32,
    },
    /// This replica is not among the peers.
    #[error(
        "the id is {id}, but the peers are {known}: add this replica's address with --peer {id}=HOST:PORT"
    )]
    NotAPeer {
        /// The id.
        id: u32,
        /// The peers.
        known: String,
    },
    /// An address of `--join` is malformed.
    #[error("--join {text}: {what}; expected an address such as `10.0.0.1:7400`")]
    Join {
        /// The address as given.
        text: String,
        /// What is wrong with it.
        what: &'static str,
    },
    /// The snapshot interval exceeds the capacity of the log.
    #[error(
        "--snapshot-interval is {value}, but must be at most {max}: the log cannot hold more operations"
    )]
    SnapshotInterval {
        /// The value as given.
        value: u64,
        /// The largest valid value.
        max: u64,
    },
    /// A setting is out of range, or conflicts with another.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A file with a secret cannot be used.
    #[error("{} cannot be used as a secret: {error}", path.display())]
    Secret {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// A password that is not in a file cannot be used.
    #[error("{name} cannot be used as the password: {reason}")]
    Password {
        /// The flag or the environment variable.
        name: &'static str,
        /// The cause, and the next step.
        reason: &'static str,
    },
    /// The peer secret or the peer certificates cannot be used.
    #[error(transparent)]
    Peers(#[from] SecurityError),
    /// The secret or the certificates of the client port cannot be used.
    #[error("the credentials of the client port cannot be used: {0}")]
    Clients(SecurityError),
    /// Both a secret and a certificate were given for the client port.
    #[error("--client-secret-file and --client-cert-file cannot be combined: give one of them")]
    TwoClientProofs,
    /// The clients were given the secret of the replicas.
    #[error(
        "--client-secret-file has the same secret as --peer-secret-file, so every client could act as a \
         replica: create another one with `openssl rand -hex 32`"
    )]
    SameSecret,
    /// The certificate of the admin port cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Both a peer secret and a peer certificate were given.
    #[error("--peer-secret-file and --peer-cert-file cannot be combined: give one of them")]
    TwoProofs,
    /// The application's own port has read-only users but no password, so any client would have full access.
    #[error("--reader needs a password for full access as well: give --requirepass-file")]
    ReadersOnly,
    /// The replica was previously started with a peer secret or certificate, and now has neither.
    #[error(
        "this replica was started with a secret or a certificate for its peers, and there is none now: give --peer-secret-file or \
         --peer-cert-file, or a --config file that sets one; to start without peer authentication, remove {}", path.display()
    )]
    Unsecured {
        /// The marker file that records this.
        path: PathBuf,
    },
    /// The settings of the archive are invalid.
    #[error("{reason}")]
    #[non_exhaustive]
    Archive {
        /// Which setting, and what to do.
        reason: String,
    },
}
