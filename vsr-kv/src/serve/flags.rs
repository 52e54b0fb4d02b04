//! The flags of `vsr-kv serve`. The configuration file uses their names as keys.

use super::{Peer, StoredWhen};
use crate::server;
use serde::Deserialize;
use std::{num::NonZeroUsize, path::PathBuf, time::Duration};

/// The flags of `vsr-kv serve`, which are also the keys of its configuration file.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, clap::Args)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Flags {
    /// A TOML file whose keys are the names of these flags. Flags override the file.
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub config: Option<PathBuf>,
    /// The id of this replica.
    #[arg(long)]
    pub id: Option<u32>,
    /// The id of a member and the address at which it listens for other replicas, such as `0=127.0.0.1:7400`.
    /// Repeat for each member, including this one. All replicas need the same list.
    #[arg(long, value_name = "ID=HOST:PORT")]
    pub peer: Vec<Peer>,
    /// Joins an existing group through the member at this address, and waits until `VSR.ADD` or `VSR.REPLACE`
    /// admits this replica. Replaces --peer, and requires --listen. If repeated, the first address that
    /// answers is used.
    #[arg(long, value_name = "HOST:PORT")]
    pub join: Vec<String>,
    /// The address to listen at for other replicas. Default: this replica's address in --peer.
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// The address to listen at for Redis clients. Default: 127.0.0.1:6379.
    #[arg(long, value_name = "HOST:PORT")]
    pub redis: Option<String>,
    /// The address of the HTTP admin port, which serves the live page, /status, /healthz, /readyz, /metrics
    /// and /backup. Default: 127.0.0.1:8400.
    #[arg(long, value_name = "HOST:PORT")]
    pub admin: Option<String>,
    /// The data directory. It is created at the first start, and needed at every later one.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// When the log is fsynced: `sync` (before a write is acknowledged), `interval=100ms` (periodically) or
    /// `none` (left to the operating system). Default: sync.
    #[arg(long, value_name = "MODE")]
    pub durability: Option<StoredWhen>,
    /// The number of operations between snapshots; 64 MiB of operations also make one due. A lower value
    /// speeds up restarts, a higher one writes less to disk. Default: 131072.
    #[arg(long, value_name = "N")]
    pub snapshot_interval: Option<u64>,
    /// The number of threads that serve clients and other replicas; the log has a separate thread. One thread
    /// uses the least CPU per operation. Add more if it is saturated while other cores are idle. Default: 1.
    #[arg(long, value_name = "N")]
    pub threads: Option<NonZeroUsize>,
    /// The cluster id, which must be the same on all replicas. Default: a hash of the --peer list. Ignored
    /// with --join, which takes it from the group.
    #[arg(long, value_name = "N")]
    pub cluster_id: Option<u64>,
    /// The password that clients must send. Prefer --requirepass-file, because other users of the machine can
    /// see flags.
    #[arg(long, value_name = "PASSWORD")]
    pub requirepass: Option<server::Password>,
    /// A file that contains the client password. The environment variable VSR_REQUIREPASS also sets the
    /// password.
    #[arg(long, value_name = "FILE", conflicts_with = "requirepass")]
    pub requirepass_file: Option<PathBuf>,
    /// A read-only user and the file that contains its password, such as `grafana=/etc/vsr/grafana.password`.
    /// Repeat for each user.
    #[arg(long, value_name = "NAME=FILE")]
    pub reader: Vec<server::ReaderFile>,
    /// The server certificate. Enables and requires TLS on the Redis and admin ports.
    #[arg(long, value_name = "FILE")]
    pub tls_cert_file: Option<PathBuf>,
    /// The private key of --tls-cert-file.
    #[arg(long, value_name = "FILE")]
    pub tls_key_file: Option<PathBuf>,
    /// Requires a client certificate on the Redis and admin ports, signed by a CA in this file. CRLs in the
    /// file are enforced.
    #[arg(long, value_name = "FILE")]
    pub tls_ca_cert_file: Option<PathBuf>,
    /// A file with the token that `vsr-kv backup` must send instead of the client password. Together with
    /// TLS, it allows backups from other machines.
    #[arg(long, value_name = "FILE")]
    pub admin_token_file: Option<PathBuf>,
    /// A file with the shared secret that authenticates replicas and encrypts their traffic. Create one with
    /// `openssl rand -hex 32`.
    #[arg(long, value_name = "FILE")]
    pub peer_secret_file: Option<PathBuf>,
    /// The certificate that this replica presents to other replicas. An alternative to --peer-secret-file.
    #[arg(long, value_name = "FILE")]
    pub peer_cert_file: Option<PathBuf>,
    /// The private key of --peer-cert-file.
    #[arg(long, value_name = "FILE")]
    pub peer_key_file: Option<PathBuf>,
    /// The CA that must have signed the certificates of the other replicas.
    #[arg(long, value_name = "FILE")]
    pub peer_ca_cert_file: Option<PathBuf>,
    /// Certificate revocation lists (CRLs) for peer certificates.
    #[arg(long, value_name = "FILE")]
    pub peer_crl_file: Option<PathBuf>,
    /// Also accepts replicas that have no secret or certificate yet. Use it in the first of the two rolling
    /// restarts that secure a running group.
    #[arg(long)]
    pub peer_security_optional: bool,
    /// How often the primary sends heartbeats. Default: 100ms.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub heartbeat_interval: Option<Duration>,
    /// How long a backup replica waits for the primary before it starts a view change. At least twice the
    /// heartbeat interval. Default: 500ms.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub heartbeat_timeout: Option<Duration>,
    /// How long the primary may answer `VSR.READ LEASED` without contacting other replicas. Leases rely on
    /// the replicas' clocks. At most --heartbeat-timeout minus --heartbeat-interval. Must be the same on all
    /// replicas, and cannot be changed later. Default: 0ms, which disables leases.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub lease: Option<Duration>,
    /// Makes this replica the preferred primary: it requests the role once it has been ready for a minute.
    /// Set it on at most one replica.
    #[arg(long)]
    pub lead: bool,
    /// How long a request may take before its client gets an error. Default: 10s.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub deadline: Option<Duration>,
}
