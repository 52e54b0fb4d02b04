//! [`Flags`], for programs that start a replica of `vsr-kv` themselves.

use super::{Options, OptionsError, Peer, RedisSettings, StoredWhen};
use crate::server;
use serde::Deserialize;
use std::{num::NonZeroUsize, path::PathBuf, time::Duration};
use vsr_server::Settings;

/// The most common flags of `vsr-kv serve`, which `vsr-kv serve --help` describes. Give the others in the
/// configuration file or the environment.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, clap::Args)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Flags {
    /// As `--config` of `vsr-kv serve`.
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub config: Option<PathBuf>,
    /// As `--id` of `vsr-kv serve`.
    #[arg(long)]
    pub id: Option<u32>,
    /// As `--peer` of `vsr-kv serve`.
    #[arg(long, value_name = "ID=HOST:PORT")]
    pub peer: Vec<Peer>,
    /// As `--join` of `vsr-kv serve`.
    #[arg(long, value_name = "HOST:PORT")]
    pub join: Vec<String>,
    /// As `--listen` of `vsr-kv serve`.
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// As `--redis` of `vsr-kv serve`.
    #[arg(long, value_name = "HOST:PORT")]
    pub redis: Option<String>,
    /// As `--admin` of `vsr-kv serve`.
    #[arg(long, value_name = "HOST:PORT")]
    pub admin: Option<String>,
    /// As `--data` of `vsr-kv serve`.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// As `--durability` of `vsr-kv serve`.
    #[arg(long, value_name = "MODE")]
    pub durability: Option<StoredWhen>,
    /// As `--snapshot-interval` of `vsr-kv serve`.
    #[arg(long, value_name = "N")]
    pub snapshot_interval: Option<u64>,
    /// As `--threads` of `vsr-kv serve`.
    #[arg(long, value_name = "N")]
    pub threads: Option<NonZeroUsize>,
    /// As `--cluster-id` of `vsr-kv serve`.
    #[arg(long, value_name = "N")]
    pub cluster_id: Option<u64>,
    /// As `--requirepass` of `vsr-kv serve`.
    #[arg(long, value_name = "PASSWORD")]
    pub requirepass: Option<server::Password>,
    /// As `--requirepass-file` of `vsr-kv serve`.
    #[arg(long, value_name = "FILE", conflicts_with = "requirepass")]
    pub requirepass_file: Option<PathBuf>,
    /// As `--reader` of `vsr-kv serve`.
    #[arg(long, value_name = "NAME=FILE")]
    pub reader: Vec<server::ReaderFile>,
    /// As `--tls-cert-file` of `vsr-kv serve`.
    #[arg(long, value_name = "FILE")]
    pub tls_cert_file: Option<PathBuf>,
    /// As `--tls-key-file` of `vsr-kv serve`.
    #[arg(long, value_name = "FILE")]
    pub tls_key_file: Option<PathBuf>,
    /// As `--tls-ca-cert-file` of `vsr-kv serve`.
    #[arg(long, value_name = "FILE")]
    pub tls_ca_cert_file: Option<PathBuf>,
    /// As `--admin-token-file` of `vsr-kv serve`.
    #[arg(long, value_name = "FILE")]
    pub admin_token_file: Option<PathBuf>,
    /// As `--peer-secret-file` of `vsr-kv serve`.
    #[arg(long, value_name = "FILE")]
    pub peer_secret_file: Option<PathBuf>,
    /// As `--peer-cert-file` of `vsr-kv serve`.
    #[arg(long, value_name = "FILE")]
    pub peer_cert_file: Option<PathBuf>,
    /// As `--peer-key-file` of `vsr-kv serve`.
    #[arg(long, value_name = "FILE")]
    pub peer_key_file: Option<PathBuf>,
    /// As `--peer-ca-cert-file` of `vsr-kv serve`.
    #[arg(long, value_name = "FILE")]
    pub peer_ca_cert_file: Option<PathBuf>,
    /// As `--peer-crl-file` of `vsr-kv serve`.
    #[arg(long, value_name = "FILE")]
    pub peer_crl_file: Option<PathBuf>,
    /// As `--peer-security-optional` of `vsr-kv serve`.
    #[arg(long)]
    pub peer_security_optional: bool,
    /// As `--heartbeat-interval` of `vsr-kv serve`.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub heartbeat_interval: Option<Duration>,
    /// As `--heartbeat-timeout` of `vsr-kv serve`.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub heartbeat_timeout: Option<Duration>,
    /// As `--lease` of `vsr-kv serve`.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub lease: Option<Duration>,
    /// As `--lead` of `vsr-kv serve`.
    #[arg(long)]
    pub lead: bool,
    /// As `--deadline` of `vsr-kv serve`.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub deadline: Option<Duration>,
}

impl Flags {
    /// Merges the flags with the environment and the configuration file, and validates the result.
    ///
    /// # Errors
    /// See [`OptionsError`].
    pub fn complete(self) -> Result<Options, OptionsError> {
        let mut settings = Settings::default();
        macro_rules! copy {
            ($($field:ident)*) => { $(settings.$field = self.$field;)* };
        }
        copy! { config id peer join listen admin data durability snapshot_interval threads cluster_id }
        copy! { tls_cert_file tls_key_file tls_ca_cert_file admin_token_file peer_secret_file peer_cert_file }
        copy! { peer_key_file peer_ca_cert_file peer_crl_file heartbeat_interval heartbeat_timeout lease deadline }
        settings.lead = self.lead.then_some(true);
        settings.peer_security_optional = self.peer_security_optional.then_some(true);
        let Self { redis, requirepass, requirepass_file, reader, .. } = self;
        Options::new(
            settings,
            RedisSettings {
                redis,
                requirepass,
                requirepass_file,
                reader,
                ..RedisSettings::default()
            },
        )
    }
}
