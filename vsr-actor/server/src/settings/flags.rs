//! The flags of `serve`. The configuration file and the environment use the same names.

use super::{Layer, Peer, StoredWhen};
use serde::Deserialize;
use std::{num::NonZeroUsize, path::PathBuf, time::Duration};

/// The settings of a replica as they were given. [`Server::options`](crate::Server::options) completes and
/// validates them.
///
/// They can be flattened into the types of an application:
///
/// ```
/// #[derive(clap::Parser, serde::Deserialize)]
/// struct Arguments {
///     #[arg(long)]
///     greeting: Option<String>,
///     #[command(flatten)]
///     #[serde(flatten)]
///     replica: vsr_server::Settings,
/// }
///
/// let arguments = <Arguments as clap::Parser>::parse_from(["bank", "--greeting", "hello", "--id", "2"]);
/// assert_eq!(arguments.replica.id, Some(2));
/// let arguments: Arguments = toml::from_str("greeting = 'hello'\nid = 2\ndeadline = '2s'").unwrap();
/// assert_eq!(arguments.replica.id, Some(2));
/// ```
// No name may end in `port`, `host`, `addr`, `proto` or `tcp`: Kubernetes sets such variables for services.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, clap::Args)]
#[command(about = None, long_about = None)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Settings {
    /// A TOML file whose keys are the names of these flags. Flags override the environment, which overrides
    /// the file.
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub config: Option<PathBuf>,
    /// The id of this replica.
    #[arg(long)]
    pub id: Option<u32>,
    /// Takes the id from the number at the end of the host name, such as 2 for `db-2`.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub id_from_hostname: Option<bool>,
    /// The id of a member and the address at which it listens for other replicas, such as
    /// `0=127.0.0.1:7400`. Repeat for each member, including this one. All replicas need the same
    /// list. Host names are resolved before each connection.
    #[arg(long, value_name = "ID=HOST:PORT", value_delimiter = ',')]
    pub peer: Vec<Peer>,
    /// Joins an existing group through the member at this address, and waits until `members add` or
    /// `members replace` admits this replica. Replaces --peer, and requires --listen. If repeated,
    /// the first address that answers is used. The flag --join overrides `peer` in the file, but
    /// `join` in the file applies even with the flag --peer.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub join: Vec<String>,
    /// Exits with code 78 instead of founding a group on an empty directory. Recommended once the
    /// group exists, unless it has an archive: it stops a replica that has lost its disk from serving an empty state. With
    /// --join or --auto-replace, such a replica asks to be admitted instead of exiting.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub no_new_group: Option<bool>,
    /// Lets a replica that has lost its directory take its old place again, without `members
    /// replace`. It must have its old address, and the other replicas must be a healthy majority.
    /// Set it on all replicas. An empty replica that has learned that its group exists writes the
    /// file `group-exists` into its directory, and founds no new group while that file is there.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub auto_replace: Option<bool>,
    /// The address to listen at for other replicas. Default: this replica's address in --peer.
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// The address to listen at for remote clients. Default: 127.0.0.1:7500, unless the program has its own
    /// protocol for clients.
    #[arg(long, value_name = "HOST:PORT")]
    pub clients: Option<String>,
    /// The address at which clients reach a member, such as `0=db-0.example.org:443`. Repeat for each member.
    /// Default: its peer address, with the port shifted as this replica's client port is from its peer port.
    #[arg(long, value_name = "ID=HOST:PORT", value_delimiter = ',')]
    pub client_address: Vec<Peer>,
    /// The address of the HTTP admin port, which serves the live page, /status, /healthz, /readyz, /metrics,
    /// /members and /backup. Default: 127.0.0.1:8400.
    #[arg(long, value_name = "HOST:PORT")]
    pub admin: Option<String>,
    /// The data directory. It is created at the first start, and needed at every later one. The
    /// path is taken literally, so text that only a shell removes or expands would put the data
    /// outside its volume. A path is therefore refused if it has quotes or white space at either
    /// end, a line break, a comment, a leading `~` or a `$NAME`. If such a directory already holds
    /// a replica, the replica starts and logs where its data is. Stop it and move the directory
    /// before you correct the setting.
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
    /// The cluster id, which must be the same on all replicas: those with different ids refuse each
    /// other. Default: a hash of the --peer list. If you change an address in that list, the
    /// replica refuses to start and prints the old id, which you then set on all replicas. Ignored
    /// with --join, which takes it from the group.
    #[arg(long, value_name = "N")]
    pub cluster_id: Option<u64>,
    /// The server certificate. Enables and requires TLS on the admin port.
    #[arg(long, value_name = "FILE")]
    pub tls_cert_file: Option<PathBuf>,
    /// The private key of --tls-cert-file.
    #[arg(long, value_name = "FILE")]
    pub tls_key_file: Option<PathBuf>,
    /// Requires a client certificate on the admin port, signed by a CA in this file. CRLs in the
    /// file are enforced.
    #[arg(long, value_name = "FILE")]
    pub tls_ca_cert_file: Option<PathBuf>,
    /// A file with the token that `backup`, `members` and the application's commands must send.
    /// Together with TLS, it allows these commands from other machines.
    #[arg(long, value_name = "FILE")]
    pub admin_token_file: Option<PathBuf>,
    /// A file with the shared secret that authenticates replicas and encrypts their traffic. Create
    /// one with `openssl rand -hex 32`. White space around the secret, a byte order mark and the
    /// kind of line ending do not matter.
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
    /// Also accepts replicas that have no secret or certificate yet. Use it in the first of the two
    /// rolling restarts that secure a running group. After the second, the replica has the file
    /// `secured` in its directory, and refuses to start without a secret or certificate while that
    /// file is there.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub peer_security_optional: Option<bool>,
    /// A file with the secret that clients must have. It also encrypts their traffic, and must differ from
    /// --peer-secret-file.
    #[arg(long, value_name = "FILE")]
    pub client_secret_file: Option<PathBuf>,
    /// The certificate that the client port presents. An alternative to --client-secret-file.
    #[arg(long, value_name = "FILE")]
    pub client_cert_file: Option<PathBuf>,
    /// The private key of --client-cert-file.
    #[arg(long, value_name = "FILE")]
    pub client_key_file: Option<PathBuf>,
    /// The CA that must have signed the certificates of clients.
    #[arg(long, value_name = "FILE")]
    pub client_ca_cert_file: Option<PathBuf>,
    /// Certificate revocation lists (CRLs) for the certificates of clients.
    #[arg(long, value_name = "FILE")]
    pub client_crl_file: Option<PathBuf>,
    /// How often the primary sends heartbeats. Default: 100ms.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub heartbeat_interval: Option<Duration>,
    /// How long a backup replica waits for the primary before it starts a view change. At least twice the
    /// heartbeat interval. Default: 500ms.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub heartbeat_timeout: Option<Duration>,
    /// How long the primary may answer leased reads without contacting other replicas. Leases rely on
    /// the replicas' clocks. At most --heartbeat-timeout minus --heartbeat-interval. Must be the same on all
    /// replicas, and cannot be changed later. Default: 0ms, which disables leases.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub lease: Option<Duration>,
    /// Makes this replica the preferred primary: it requests the role once it has been ready for a minute.
    /// Set it on at most one replica.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub lead: Option<bool>,
    /// How long a request may take before its client gets an error. Default: 10s.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub deadline: Option<Duration>,
}

impl Layer for Settings {
    fn over(self, mut lower: Self) -> Self {
        // `peer` and `join` are alternatives, so either overrides both.
        if !self.peer.is_empty() || !self.join.is_empty() {
            lower.peer.clear();
            lower.join.clear();
        }
        self.merge(lower)
    }
}

impl Settings {
    /// Like [`Layer::over`], but treats `peer` and `join` as independent settings.
    pub(super) fn merge(self, lower: Self) -> Self {
        // Lists are not merged: a mix of two peer lists would describe no real group.
        fn list<T>(upper: Vec<T>, lower: Vec<T>) -> Vec<T> {
            if upper.is_empty() { lower } else { upper }
        }
        Self {
            id: self.id.or(lower.id.filter(|_| self.id_from_hostname != Some(true))),
            id_from_hostname: self
                .id_from_hostname
                .or(lower.id_from_hostname.filter(|_| self.id.is_none())),
            config: self.config.or(lower.config),
            peer: list(self.peer, lower.peer),
            join: list(self.join, lower.join),
            no_new_group: self.no_new_group.or(lower.no_new_group),
            auto_replace: self.auto_replace.or(lower.auto_replace),
            listen: self.listen.or(lower.listen),
            clients: self.clients.or(lower.clients),
            client_address: list(self.client_address, lower.client_address),
            admin: self.admin.or(lower.admin),
            data: self.data.or(lower.data),
            durability: self.durability.or(lower.durability),
            snapshot_interval: self.snapshot_interval.or(lower.snapshot_interval),
            threads: self.threads.or(lower.threads),
            cluster_id: self.cluster_id.or(lower.cluster_id),
            tls_cert_file: self.tls_cert_file.or(lower.tls_cert_file),
            tls_key_file: self.tls_key_file.or(lower.tls_key_file),
            tls_ca_cert_file: self.tls_ca_cert_file.or(lower.tls_ca_cert_file),
            admin_token_file: self.admin_token_file.or(lower.admin_token_file),
            peer_secret_file: self.peer_secret_file.or(lower.peer_secret_file),
            peer_cert_file: self.peer_cert_file.or(lower.peer_cert_file),
            peer_key_file: self.peer_key_file.or(lower.peer_key_file),
            peer_ca_cert_file: self.peer_ca_cert_file.or(lower.peer_ca_cert_file),
            peer_crl_file: self.peer_crl_file.or(lower.peer_crl_file),
            peer_security_optional: self.peer_security_optional.or(lower.peer_security_optional),
            client_secret_file: self.client_secret_file.or(lower.client_secret_file),
            client_cert_file: self.client_cert_file.or(lower.client_cert_file),
            client_key_file: self.client_key_file.or(lower.client_key_file),
            client_ca_cert_file: self.client_ca_cert_file.or(lower.client_ca_cert_file),
            client_crl_file: self.client_crl_file.or(lower.client_crl_file),
            heartbeat_interval: self.heartbeat_interval.or(lower.heartbeat_interval),
            heartbeat_timeout: self.heartbeat_timeout.or(lower.heartbeat_timeout),
            lease: self.lease.or(lower.lease),
            lead: self.lead.or(lower.lead),
            deadline: self.deadline.or(lower.deadline),
        }
    }
}
