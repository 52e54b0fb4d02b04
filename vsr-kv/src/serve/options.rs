//! What `serve` is told: flags, or a file with the same names. A flag wins over the file.

mod redact;

use super::{ByteCount, Peer, StoredWhen, check_address, cluster_of, secrets};
use crate::{dev, server, tls::TlsError};
use serde::Deserialize;
use std::{fs, io, num::NonZeroUsize, path::PathBuf, time::Duration};
use tokio::runtime::{self, Runtime};
use toml::de::{DeTable, Deserializer, ValueDeserializer};
use vsr_actor::{
    Config, ConfigError, PeerSecurity, ReplicaId, SecurityError, TcpConfig, vsr_core::ClusterId,
};

/// The flags of `vsr-kv serve`, and the keys of its file.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, clap::Args)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Flags {
    /// Takes the settings that are not given as flags from this file: TOML, with the names of the flags as keys.
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    pub config: Option<PathBuf>,
    /// Which of the peers this replica is.
    #[arg(long)]
    pub id: Option<u32>,
    /// A member of the group and where it listens for the others, as `0=127.0.0.1:7400`; once for each, this one included. All replicas
    /// must be told the same members, and the number of a member never becomes that of another.
    #[arg(long, value_name = "ID=HOST:PORT")]
    pub peer: Vec<Peer>,
    /// Where a member of a group listens that this replica is to join: it waits until `VSR.ADD` makes it a member. Needs --listen, and no
    /// --peer. More than once: the first that answers.
    #[arg(long, value_name = "HOST:PORT")]
    pub join: Vec<String>,
    /// Where to listen for the other replicas, if not at the own address among the peers.
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// Where to listen for clients. Default: 127.0.0.1:6379.
    #[arg(long, value_name = "HOST:PORT")]
    pub redis: Option<String>,
    /// Where to listen for people, probes and Prometheus: /status, /healthz, /readyz, /metrics. Default: 127.0.0.1:8400.
    #[arg(long, value_name = "HOST:PORT")]
    pub admin: Option<String>,
    /// The directory of this replica: made at its first start, and needed at each later one.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// When an operation counts as stored: `sync` (when the disk has it), `interval=100ms` (in memory, flushed that often), `none` (in
    /// memory). Default: sync.
    #[arg(long, value_name = "MODE")]
    pub durability: Option<StoredWhen>,
    /// After how many operations a snapshot is taken; 64 MiB of operations are enough, too. Fewer: a start reads less; more: the disk writes
    /// less. Default: 131072.
    #[arg(long, value_name = "N")]
    pub snapshot_interval: Option<u64>,
    /// How many threads serve clients and the other replicas; the log has one of its own. With one an operation costs the least. More
    /// help where that one is always busy and processors are idle. Default: 1.
    #[arg(long, value_name = "N")]
    pub threads: Option<NonZeroUsize>,
    /// The name of the cluster: a number, the same for all replicas. Default: computed from the list of peers. Not used with --join,
    /// which takes it from the group.
    #[arg(long, value_name = "N")]
    pub cluster_id: Option<u64>,
    /// The password that clients must give first. Better in the file: other users of the machine see flags.
    #[arg(long, value_name = "PASSWORD")]
    pub requirepass: Option<server::Password>,
    /// The same in a file, or in the environment as VSR_REQUIREPASS.
    #[arg(long, value_name = "FILE", conflicts_with = "requirepass")]
    pub requirepass_file: Option<PathBuf>,
    /// A user who may read, and change nothing, with the file of his password, as `grafana=/etc/vsr/grafana.password`. Once for each.
    #[arg(long, value_name = "NAME=FILE")]
    pub reader: Vec<server::ReaderFile>,
    /// Clients, people and probes need TLS: the certificate that they are shown.
    #[arg(long, value_name = "FILE")]
    pub tls_cert_file: Option<PathBuf>,
    /// The key of that certificate.
    #[arg(long, value_name = "FILE")]
    pub tls_key_file: Option<PathBuf>,
    /// Requires a client certificate on the client and admin ports, signed by a CA in this file. CRLs in the file are enforced.
    #[arg(long, value_name = "FILE")]
    pub tls_ca_cert_file: Option<PathBuf>,
    /// The token that is needed at the admin port for whatever shows data, instead of the password of the clients. With it and TLS other
    /// machines may have a backup, too.
    #[arg(long, value_name = "FILE")]
    pub admin_token_file: Option<PathBuf>,
    /// The secret of all members of the group: replicas talk to nobody else, and encrypt what they say. `openssl rand -hex 32` makes one.
    #[arg(long, value_name = "FILE")]
    pub peer_secret_file: Option<PathBuf>,
    /// Instead of a secret: the certificate that this replica shows to the others.
    #[arg(long, value_name = "FILE")]
    pub peer_cert_file: Option<PathBuf>,
    /// The key of that certificate.
    #[arg(long, value_name = "FILE")]
    pub peer_key_file: Option<PathBuf>,
    /// Who must have signed the certificates of the others.
    #[arg(long, value_name = "FILE")]
    pub peer_ca_cert_file: Option<PathBuf>,
    /// Certificate revocation lists (CRLs) for peer certificates.
    #[arg(long, value_name = "FILE")]
    pub peer_crl_file: Option<PathBuf>,
    /// Replicas that have neither secret nor certificate yet are still talked to: for the first of the two rounds of restarts in which a group
    /// gets them.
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
    /// How long a primary answers `VSR.READ LEASED` without asking the others: at most heartbeat-timeout less heartbeat-interval, the same
    /// for all replicas, for good. Trusts their clocks for as long. Default: 0ms, which is never.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub lease: Option<Duration>,
    /// This replica is to be the primary whenever it can: it asks for the role when it has been up to date for a minute. For one replica of the
    /// group at most.
    #[arg(long)]
    pub lead: bool,
    /// How long a request may take before its client gets an error. Default: 10s.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    #[serde(with = "humantime_serde")]
    pub deadline: Option<Duration>,
}

/// What is wrong with the settings.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OptionsError {
    /// The file cannot be read.
    #[error("the file {} of --config cannot be read: {error}", path.display())]
    Unreadable {
        /// Which file.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// The file is not TOML, has a key that is none, or a value that does not fit.
    #[error("the file {} of --config: {error}", path.display())]
    File {
        /// Which file.
        path: PathBuf,
        /// Where and what.
        error: toml::de::Error,
    },
    /// Something was not told.
    #[error("{name} is missing: give --{name}, or `{name} = …` in the file of --config")]
    Missing {
        /// What.
        name: &'static str,
    },
    /// Two peers have the same number.
    #[error("there are two peers {id}: each has a number of its own")]
    PeerTwice {
        /// Which.
        id: u32,
    },
    /// This replica is not among the peers.
    #[error(
        "the id is {id}, but the peers are {known}: give this replica's own address, too, as --peer {id}=HOST:PORT"
    )]
    NotAPeer {
        /// The id.
        id: u32,
        /// The peers.
        known: String,
    },
    /// Nobody can listen there.
    #[error("--join {text}: {what}; it is like `10.0.0.1:7400`")]
    Join {
        /// As given.
        text: String,
        /// What is wrong.
        what: &'static str,
    },
    /// So many operations do not fit between two snapshots.
    #[error("--snapshot-interval is {value}, at most {max} makes sense: the log keeps what no snapshot has")]
    SnapshotInterval {
        /// As given.
        value: u64,
        /// The largest.
        max: u64,
    },
    /// A number that breaks a rule.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A file with a secret cannot be used.
    #[error("{} cannot be used as a secret: {error}", path.display())]
    Secret {
        /// Which file.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// A password that is not in a file cannot be used.
    #[error("{name} cannot be used as the password: {reason}")]
    #[non_exhaustive]
    Password {
        /// The flag or the environment variable.
        name: &'static str,
        /// The cause, and the next step.
        reason: &'static str,
    },
    /// What the other replicas must prove makes no sense.
    #[error(transparent)]
    Peers(#[from] SecurityError),
    /// The certificate for clients cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Members prove one thing.
    #[error("--peer-secret-file and --peer-cert-file are two ways to prove the same: give one of them")]
    TwoProofs,
    /// Everybody could take the name of who may do everything.
    #[error("--reader needs a password for everybody else: give --requirepass-file")]
    ReadersOnly,
    /// The replica had a secret or a certificate.
    #[error(
        "this replica was started with a secret or a certificate for its peers, and there is none now: give --peer-secret-file or \
         --peer-cert-file, or the file of `serve` with --config; remove {} to go on without", path.display()
    )]
    Unsecured {
        /// What says so.
        path: PathBuf,
    },
}

/// Settings that are complete and fit together.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Which replica this is.
    pub id: ReplicaId,
    /// All members, in the order of their numbers. Of a replica that joins: itself.
    pub peers: Vec<Peer>,
    /// Members of the group that it joins; empty if it does not.
    pub join: Vec<String>,
    /// Where to listen for them.
    pub listen: String,
    /// Where to listen for clients.
    pub redis: String,
    /// Where to listen for people and probes.
    pub admin: String,
    /// Where the replica keeps what it must not forget.
    pub data: PathBuf,
    /// When an operation counts as stored.
    pub durability: StoredWhen,
    /// How many threads serve clients and the other replicas.
    pub threads: NonZeroUsize,
    /// It is to lead whenever it can.
    pub lead: bool,
    /// The replica refuses to found a group on an empty directory.
    pub no_new_group: bool,
    /// The size of the store above which writes are refused. 0 means no limit, and `None` a limit derived from the available memory.
    pub maxmemory: Option<u64>,
    /// Everything else that the replica is told.
    pub config: Config,
    /// What connections of clients are told.
    pub settings: server::Settings,
    /// What they must prove besides the password.
    pub access: server::Access,
    /// What is needed at the admin port for whatever shows data.
    pub admin_token: Option<server::Password>,
    /// What the other replicas must prove.
    pub peer_security: Option<PeerSecurity>,
}

/// Keys of the file that are not in [`Flags`]: a new field there would break programs that construct it.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct MoreKeys {
    no_new_group: bool,
    maxmemory: Option<ByteCount>,
}

impl Flags {
    /// Reads the file, if there is one, and takes from it what the flags leave open.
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
            // As one thing: half a group from here and half from there is none.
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
            // Given in one way, it is not wanted in the other.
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
        // A part of a millisecond is one; what is too long for the number is too long for the time-outs, too.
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

/// The longest wait between attempts to connect to a peer: one that has come back should not be missed for long.
const RETRY_MAX: Duration = Duration::from_secs(1);
/// So many replicas may ask to join at a time.
const NEWCOMERS_MAX: usize = 16;

impl Options {
    /// How this replica talks to the others.
    pub(super) fn tcp(&self, members: impl IntoIterator<Item = ReplicaId>) -> TcpConfig {
        let mut tcp = TcpConfig::of(&self.config, self.id, members);
        tcp.retry_max = RETRY_MAX;
        tcp.newcomers_max = NEWCOMERS_MAX;
        tcp.security.clone_from(&self.peer_security);
        tcp
    }

    /// What [`Serve::start`](super::Serve::start) is to run on.
    ///
    /// # Errors
    /// When the system has no threads left, or no descriptors.
    pub fn runtime(&self) -> io::Result<Runtime> {
        // One thread that is not one of a pool: nobody is woken to see whether there is something to steal.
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
