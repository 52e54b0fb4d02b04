//! Merges the flags of `serve` with its configuration file and validates the result. Flags take precedence.

mod redact;

use super::{ByteCount, Flags, OptionsError, Peer, StoredWhen, cluster_of, secrets};
use crate::{dev, server, sockets::check_address};
use serde::Deserialize;
use std::{fs, io, num::NonZeroUsize, path::PathBuf, time::Duration};
use tokio::runtime::{self, Runtime};
use toml::de::{DeTable, Deserializer, ValueDeserializer};
use vsr_actor::{Config, PeerSecurity, ReplicaId, TcpConfig, vsr_core::ClusterId};

/// The complete and validated settings of `vsr-kv serve`.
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
    /// The address of the Redis port.
    pub redis: String,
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
    /// The size of the store above which writes are refused. 0 means no limit, and `None` a limit derived
    /// from the available memory.
    pub maxmemory: Option<u64>,
    /// The configuration of the replica.
    pub config: Config,
    /// The settings for client connections.
    pub settings: server::Settings,
    /// The TLS settings and the read-only users.
    pub access: server::Access,
    /// The token that `/backup` requires on the admin port.
    pub admin_token: Option<server::Password>,
    /// How replicas authenticate each other.
    pub peer_security: Option<PeerSecurity>,
}

/// Keys of the file that are not in [`Flags`]: a new field there would break programs that construct it.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct MoreKeys {
    no_new_group: bool,
    maxmemory: Option<ByteCount>,
}

impl Flags {
    /// Merges the flags with the configuration file, if there is one, and validates the result.
    ///
    /// # Errors
    /// See [`OptionsError`].
    pub fn complete(self) -> Result<Options, OptionsError> {
        let (flags, MoreKeys { no_new_group, maxmemory }) = self.with_file()?;
        Ok(Options { no_new_group, maxmemory: maxmemory.map(|bytes| bytes.0), ..flags.options()? })
    }

    /// Returns the flags completed from the file, and the file's other keys.
    pub(crate) fn with_file(mut self) -> Result<(Self, MoreKeys), OptionsError> {
        let Some(path) = self.config.take() else { return Ok((self, MoreKeys::default())) };
        match fs::read_to_string(&path).map(|text| Self::parse_file(&text)) {
            Ok(Ok((file, more))) => Ok((self.over(file), more)),
            Ok(Err(error)) => Err(OptionsError::File { path, error }),
            Err(error) => Err(OptionsError::Unreadable { path, error }),
        }
    }

    fn parse_file(text: &str) -> Result<(Self, MoreKeys), toml::de::Error> {
        let mut table = DeTable::parse(text).map_err(|error| redact::redact(error, text))?;
        let mut take = |key| table.get_mut().remove(key).map(ValueDeserializer::from);
        let no_new_group = take("no-new-group").map_or(Ok(false), bool::deserialize);
        let maxmemory = take("maxmemory").map(ByteCount::deserialize).transpose();
        let both = Self::deserialize(Deserializer::from(table))
            .and_then(|flags| Ok((flags, MoreKeys { no_new_group: no_new_group?, maxmemory: maxmemory? })));
        both.map_err(|error| redact::redact(error, text))
    }

    fn over(self, file: Self) -> Self {
        Self {
            config: None,
            id: self.id.or(file.id),
            // Lists are not merged: a mix of two peer lists would describe no real group.
            peer: if self.peer.is_empty() { file.peer } else { self.peer },
            join: if self.join.is_empty() { file.join } else { self.join },
            listen: self.listen.or(file.listen),
            redis: self.redis.or(file.redis),
            admin: self.admin.or(file.admin),
            data: self.data.or(file.data),
            durability: self.durability.or(file.durability),
            snapshot_interval: self.snapshot_interval.or(file.snapshot_interval),
            threads: self.threads.or(file.threads),
            cluster_id: self.cluster_id.or(file.cluster_id),
            // A password flag overrides both password keys of the file.
            requirepass_file: if self.requirepass.is_some() {
                None
            } else {
                self.requirepass_file.clone().or(file.requirepass_file)
            },
            requirepass: if self.requirepass_file.is_some() {
                None
            } else {
                self.requirepass.or(file.requirepass)
            },
            reader: if self.reader.is_empty() { file.reader } else { self.reader },
            tls_cert_file: self.tls_cert_file.or(file.tls_cert_file),
            tls_key_file: self.tls_key_file.or(file.tls_key_file),
            tls_ca_cert_file: self.tls_ca_cert_file.or(file.tls_ca_cert_file),
            admin_token_file: self.admin_token_file.or(file.admin_token_file),
            peer_secret_file: self.peer_secret_file.or(file.peer_secret_file),
            peer_cert_file: self.peer_cert_file.or(file.peer_cert_file),
            peer_key_file: self.peer_key_file.or(file.peer_key_file),
            peer_ca_cert_file: self.peer_ca_cert_file.or(file.peer_ca_cert_file),
            peer_crl_file: self.peer_crl_file.or(file.peer_crl_file),
            peer_security_optional: self.peer_security_optional || file.peer_security_optional,
            heartbeat_interval: self.heartbeat_interval.or(file.heartbeat_interval),
            heartbeat_timeout: self.heartbeat_timeout.or(file.heartbeat_timeout),
            lease: self.lease.or(file.lease),
            lead: self.lead || file.lead,
            deadline: self.deadline.or(file.deadline),
        }
    }

    fn options(self) -> Result<Options, OptionsError> {
        let missing = |name| OptionsError::Missing { name };
        let requirepass = secrets::requirepass(&self)?;
        let admin_token = self.admin_token_file.as_deref().map(secrets::password).transpose()?;
        if requirepass.is_none() && !self.reader.is_empty() {
            return Err(OptionsError::ReadersOnly);
        }
        let (peer_security, access) = (secrets::of_peers(&self)?, secrets::of_clients(&self)?);
        let id = self.id.ok_or(missing("id"))?;
        let mut peers = self.peer;
        for text in &self.join {
            check_address(text).map_err(|what| OptionsError::Join { text: text.clone(), what })?;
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
        let mut config = dev::config();
        config.cluster = self.cluster_id.map_or_else(|| cluster_of(&peers), ClusterId);
        config.heartbeat_interval = self.heartbeat_interval.unwrap_or(config.heartbeat_interval);
        config.heartbeat_timeout = self.heartbeat_timeout.unwrap_or(config.heartbeat_timeout);
        config.client.deadline = self.deadline.unwrap_or(config.client.deadline);
        // Round up to milliseconds. A lease that overflows also exceeds the timeout, so validation rejects
        // it.
        let lease = self.lease.unwrap_or_default().as_micros().div_ceil(1000);
        config.replicated.lease_ms = lease.try_into().unwrap_or(u32::MAX);
        let limits = &mut config.limits;
        limits.snapshot_interval_ops = self.snapshot_interval.unwrap_or(limits.snapshot_interval_ops);
        let max = limits.log_ops_max - limits.log_keep_ops;
        if limits.snapshot_interval_ops > max {
            return Err(OptionsError::SnapshotInterval { value: limits.snapshot_interval_ops, max });
        }
        config.validate()?;
        Ok(Options {
            id: ReplicaId(id),
            join: self.join,
            listen: self.listen.unwrap_or_else(|| own.address.clone()),
            redis: self.redis.unwrap_or_else(|| "127.0.0.1:6379".to_owned()),
            admin: self.admin.unwrap_or_else(|| "127.0.0.1:8400".to_owned()),
            data: self.data.ok_or(missing("data"))?,
            durability: self.durability.unwrap_or_default(),
            threads: self.threads.unwrap_or(NonZeroUsize::MIN),
            lead: self.lead,
            no_new_group: false,
            maxmemory: None,
            config,
            settings: server::Settings { requirepass, ..server::Settings::default() },
            access,
            admin_token,
            peer_security,
            peers,
        })
    }
}

/// The longest wait between attempts to connect to a peer, so that a restarted peer is found soon.
const RETRY_MAX: Duration = Duration::from_secs(1);
/// The maximum number of replicas that may ask to join at the same time.
const NEWCOMERS_MAX: usize = 16;

impl Options {
    /// Returns the configuration of the TCP transport.
    pub(super) fn tcp(&self, members: impl IntoIterator<Item = ReplicaId>) -> TcpConfig {
        let mut tcp = TcpConfig::of(&self.config, self.id, members);
        tcp.retry_max = RETRY_MAX;
        tcp.newcomers_max = NEWCOMERS_MAX;
        tcp.security.clone_from(&self.peer_security);
        tcp
    }

    /// Builds the runtime on which to run [`Serve::start`](super::Serve::start).
    ///
    /// # Errors
    /// Fails if the system is out of threads or file descriptors.
    pub fn runtime(&self) -> io::Result<Runtime> {
        // A current-thread runtime avoids the wake-ups of work stealing.
        let mut runtime = match self.threads.get() {
            1 => runtime::Builder::new_current_thread(),
            several => {
                let mut runtime = runtime::Builder::new_multi_thread();
                runtime.worker_threads(several);
                runtime
            }
        };
        runtime.enable_all().build()
    }
}

#[cfg(test)]
mod tests;
