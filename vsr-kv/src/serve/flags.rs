//! The flags of `vsr-kv serve`. The configuration file uses their names as keys.

use super::{Peer, StoredWhen};
use crate::server;
use serde::Deserialize;
use std::{num::NonZeroUsize, path::PathBuf, time::Duration};

/// The flags of `vsr-kv serve`, and the keys of its file.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, clap::Args)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Flags {
    /// Takes the settings that are not given as flags from this file: TOML, with the names of the flags as
    /// keys.
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub config: Option<PathBuf>,
    /// Which of the peers this replica is.
    #[arg(long)]
    pub id: Option<u32>,
    /// A member of the group and where it listens for the others, as `0=127.0.0.1:7400`; once for each, this
    /// one included. All replicas must be told the same members, and the number of a member never becomes
    /// that of another.
    #[arg(long, value_name = "ID=HOST:PORT")]
    pub peer: Vec<Peer>,
    /// Where a member of a group listens that this replica is to join: it waits until `VSR.ADD` makes it a
    /// member. Needs --listen, and no --peer. More than once: the first that answers.
    #[arg(long, value_name = "HOST:PORT")]
    pub join: Vec<String>,
    /// Where to listen for the other replicas, if not at this replica's address among the peers.
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// Where to listen for clients. Default: 127.0.0.1:6379.
    #[arg(long, value_name = "HOST:PORT")]
    pub redis: Option<String>,
    /// Where to listen for people, probes and Prometheus: /status, /healthz, /readyz, /metrics. Default:
    /// 127.0.0.1:8400.
    #[arg(long, value_name = "HOST:PORT")]
    pub admin: Option<String>,
    /// The directory of this replica: made at its first start, and needed at each later one.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// When an operation counts as stored: `sync` (when the disk has it), `interval=100ms` (in memory,
    /// flushed that often), `none` (in memory). Default: sync.
    #[arg(long, value_name = "MODE")]
    pub durability: Option<StoredWhen>,
    /// After how many operations a snapshot is taken; 64 MiB of operations are enough, too. Fewer: a start
    /// reads less; more: the disk writes less. Default: 131072.
    #[arg(long, value_name = "N")]
    pub snapshot_interval: Option<u64>,
    /// How many threads serve clients and the other replicas; the log has one of its own. With one an
    /// operation costs the least. More help where that one is always busy and processors are idle. Default:
    /// 1.
    #[arg(long, value_name = "N")]
    pub threads: Option<NonZeroUsize>,
    /// The name of the cluster: a number, the same for all replicas. Default: computed from the list of
    /// peers. Not used with --join, which takes it from the group.
    #[arg(long, value_name = "N")]
    pub cluster_id: Option<u64>,
    /// The password that clients must give first. Better in the file: other users of the machine see flags.
    #[arg(long, value_name = "PASSWORD")]
    pub requirepass: Option<server::Password>,
    /// The same in a file, or in the environment as VSR_REQUIREPASS.
    #[arg(long, value_name = "FILE", conflicts_with = "requirepass")]
    pub requirepass_file: Option<PathBuf>,
    /// A user who may read, and change nothing, with the file of the password, as
    /// `grafana=/etc/vsr/grafana.password`. Once for each.
    #[arg(long, value_name = "NAME=FILE")]
    pub reader: Vec<server::ReaderFile>,
    /// Clients, people and probes need TLS: the certificate that they are shown.
    #[arg(long, value_name = "FILE")]
    pub tls_cert_file: Option<PathBuf>,
    /// The key of that certificate.
    #[arg(long, value_name = "FILE")]
    pub tls_key_file: Option<PathBuf>,
    /// Requires a client certificate on the client and admin ports, signed by a CA in this file. CRLs in the
    /// file are enforced.
    #[arg(long, value_name = "FILE")]
    pub tls_ca_cert_file: Option<PathBuf>,
    /// The token that is needed at the admin port for whatever shows data, instead of the password of the
    /// clients. With it and TLS other machines may have a backup, too.
    #[arg(long, value_name = "FILE")]
    pub admin_token_file: Option<PathBuf>,
    /// The shared secret with which members authenticate each other and encrypt their traffic. `openssl rand
    /// -hex 32` makes one.
    #[arg(long, value_name = "FILE")]
    pub peer_secret_file: Option<PathBuf>,
    /// Instead of a secret: the certificate that this replica shows to the others.
    #[arg(long, value_name = "FILE")]
    pub peer_cert_file: Option<PathBuf>,
    /// The key of that certificate.
    #[arg(long, value_name = "FILE")]
    pub peer_key_file: Option<PathBuf>,
    /// The CA that must have signed the certificates of the other replicas.
    #[arg(long, value_name = "FILE")]
    pub peer_ca_cert_file: Option<PathBuf>,
    /// Certificate revocation lists (CRLs) for peer certificates.
    #[arg(long, value_name = "FILE")]
    pub peer_crl_file: Option<PathBuf>,
    /// Replicas that have neither secret nor certificate yet are still talked to: for the first of the two
    /// rounds of restarts in which a group gets them.
    #[arg(long)]
    pub peer_security_optional: bool,
    /// How often the primary speaks. Default: 100ms.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub heartbeat_interval: Option<Duration>,
    /// How long a backup waits for its primary before it votes for another. Default: 500ms.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub heartbeat_timeout: Option<Duration>,
    /// How long a primary answers `VSR.READ LEASED` without asking the others: at most heartbeat-timeout less
    /// heartbeat-interval, the same for all replicas, and cannot be changed later. Trusts their clocks for as
    /// long. Default: 0ms, which is never.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub lease: Option<Duration>,
    /// This replica is to be the primary whenever it can: it asks for the role when it has been up to date
    /// for a minute. For one replica of the group at most.
    #[arg(long)]
    pub lead: bool,
    /// How long a request may take before its client gets an error. Default: 10s.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub deadline: Option<Duration>,
}
