//! Validates the settings of a replica, and fills in their defaults.

use super::{OptionsError, Peer, SecretFile, Settings, StoredWhen, cluster_of, host_name, secrets};
use crate::{
    archive::{ArchiveOptions, RestoreOptions},
    auth::Password,
    sockets::check_address,
    tls::Tls,
};
use std::{num::NonZeroUsize, path::PathBuf, time::Duration};
use vsr_actor::{ClientSecurity, Config, PeerSecurity, ReplicaId, TcpConfig, vsr_core::ClusterId};

/// The complete and validated settings of a replica.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The id of this replica.
    pub id: ReplicaId,
    /// All members, sorted by id. With `--join`, only this replica.
    pub peers: Vec<Peer>,
    /// The addresses of `--join`. Empty if this replica does not join a group.
    pub join: Vec<String>,
    /// The address to listen at for other replicas.
    pub listen: String,
    /// The address of the port for remote clients, or `None` for no such port.
    pub clients: Option<String>,
    /// The addresses at which clients reach members, where they are not the default ones.
    pub client_addresses: Vec<Peer>,
    /// The maximum number of connections at the client port, or `None` for that of the server's
    /// [`port_config`](crate::Server::port_config). The limit of open files may lower it.
    pub client_connections: Option<NonZeroUsize>,
    /// How the client port and its clients authenticate each other.
    pub client_security: Option<ClientSecurity>,
    /// The address of the admin port.
    pub admin: String,
    /// The data directory.
    pub data: PathBuf,
    /// When an operation counts as stored.
    pub durability: StoredWhen,
    /// The number of threads that serve clients and other replicas.
    pub threads: NonZeroUsize,
    /// Whether this replica is the preferred primary.
    pub lead: bool,
    /// Whether the replica refuses to found a group on an empty directory.
    pub no_new_group: bool,
    /// Whether a replica that has lost its directory takes its old place again without an operator.
    pub auto_replace: bool,
    /// The configuration of the replica.
    pub config: Config,
    /// The TLS settings of the admin port.
    pub tls: Option<Tls>,
    /// The token that the admin port requires for backups and changes.
    pub admin_token: Option<Password>,
    /// The password that the admin port requires if there is no token, such as that of the application's own
    /// port. Unlike a token, it never admits other machines.
    pub admin_password: Option<Password>,
    /// How replicas authenticate each other.
    pub peer_security: Option<PeerSecurity>,
    pub(crate) admin_read_token: Option<Password>,
    pub(crate) secret_files: Vec<SecretFile>,
    pub(crate) archive: Option<ArchiveOptions>,
    pub(crate) restore: Option<RestoreOptions>,
}

impl Settings {
    /// Validates the settings, and applies them to the application's `config`.
    pub(crate) fn options(self, mut config: Config) -> Result<Options, OptionsError> {
        let missing = |name| OptionsError::Missing { name };
        let secret_files = SecretFile::all_of(&self);
        let admin_token =
            self.admin_token_file.as_deref().map(secrets::read_password).transpose()?;
        let (peer_security, tls) = (secrets::of_peers(&self)?, secrets::tls(&self)?);
        let client_security = secrets::of_clients(&self)?;
        let id = match (self.id, self.id_from_hostname) {
            (Some(_), Some(true)) => return Err(OptionsError::TwoIds),
            (Some(id), _) => id,
            (None, Some(true)) => host_name::id()?,
            (None, _) => return Err(missing("id")),
        };
        let mut peers = self.peer;
        for text in &self.join {
            let wrong = |what| OptionsError::Join { text: text.clone(), what };
            if text.contains(',') {
                return Err(wrong("it contains a comma, but must be a single address"));
            }
            check_address(text).map_err(wrong)?;
        }
        if !self.join.is_empty() {
            let address = self.listen.clone().ok_or(missing("listen"))?;
            peers = vec![Peer { id: ReplicaId(id), address }];
        }
        if peers.is_empty() {
            return Err(missing("peer"));
        }
        peers.sort_unstable();
        if let Some(twice) = peers.windows(2).find(|pair| pair[0].id == pair[1].id) {
            return Err(OptionsError::PeerTwice { id: twice[0].id.0 });
        }
        let Some(own) = peers.iter().find(|peer| peer.id.0 == id) else {
            let known = peers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            return Err(OptionsError::NotAPeer { id, known });
        };
        let auto_replace = self.auto_replace == Some(true);
        if auto_replace && peers.len() == 1 && self.join.is_empty() {
            return Err(OptionsError::NobodyToAsk);
        }
        config.cluster = self.cluster_id.map_or_else(|| cluster_of(&peers), ClusterId);
        config.heartbeat_interval = self.heartbeat_interval.unwrap_or(config.heartbeat_interval);
        config.heartbeat_timeout = self.heartbeat_timeout.unwrap_or(config.heartbeat_timeout);
        config.client.deadline = self.deadline.unwrap_or(config.client.deadline);
        // Round up to milliseconds. A lease that overflows also exceeds the timeout, so validation rejects
        // it.
        let lease =
            self.lease.map(|lease| lease.as_micros().div_ceil(1000).try_into().unwrap_or(u32::MAX));
        config.replicated.lease_ms = lease.unwrap_or(config.replicated.lease_ms);
        let limits = &mut config.limits;
        limits.snapshot_interval_ops =
            self.snapshot_interval.unwrap_or(limits.snapshot_interval_ops);
        let max = limits.log_ops_max.saturating_sub(limits.log_keep_ops);
        if limits.snapshot_interval_ops > max {
            return Err(OptionsError::SnapshotInterval {
                value: limits.snapshot_interval_ops,
                max,
            });
        }
        config.validate()?;
        Ok(Options {
            id: ReplicaId(id),
            join: self.join,
            listen: self.listen.unwrap_or_else(|| own.address.clone()),
            clients: Some(self.clients.unwrap_or_else(|| "127.0.0.1:7500".to_owned())),
            client_addresses: self.client_address,
            client_connections: None,
            client_security,
            admin: self.admin.unwrap_or_else(|| "127.0.0.1:8400".to_owned()),
            data: self.data.ok_or(missing("data"))?,
            durability: self.durability.unwrap_or_default(),
            threads: self.threads.unwrap_or(NonZeroUsize::MIN),
            lead: self.lead == Some(true),
            no_new_group: self.no_new_group == Some(true),
            auto_replace,
            config,
            tls,
            admin_token,
            admin_read_token: None,
            admin_password: None,
            peer_security,
            secret_files,
            archive: None,
            restore: None,
            peers,
        })
    }
}

/// The longest wait between attempts to connect to a peer, so that a restarted peer is found soon.
const RETRY_MAX: Duration = Duration::from_secs(1);
/// The maximum number of replicas that may ask to join at the same time.
const NEWCOMERS_MAX: usize = 16;

impl Options {
    /// Explains what a replica with `--auto-replace` and an empty directory waits for.
    pub(crate) fn admission(&self) -> String {
        format!(
            "the primary admits it if {} is a member at this address, the old process is silent, and the \
             other replicas are a healthy majority; the primary needs --auto-replace too, and logs why it \
             waits. If {0} is not a member, use `members add`. If a majority is lost, use `force` on a survivor",
            self.id
        )
    }

    /// Returns the peers without this replica.
    pub(crate) fn others(&self) -> impl Iterator<Item = &Peer> {
        self.peers.iter().filter(|peer| peer.id != self.id)
    }

    /// Returns the configuration of the TCP transport.
    pub(crate) fn tcp(&self, members: impl IntoIterator<Item = ReplicaId>) -> TcpConfig {
        let mut tcp = TcpConfig::of(&self.config, self.id, members);
        tcp.retry_max = RETRY_MAX;
        tcp.newcomers_max = NEWCOMERS_MAX;
        tcp.security.clone_from(&self.peer_security);
        tcp
    }
}
