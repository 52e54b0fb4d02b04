//! The validated settings of `vsr-kv serve`: those of the server kit, and those of the Redis port.

use super::{OptionsError, Peer, RedisSettings, StoredWhen};
use crate::{app, server};
use std::{io, num::NonZeroUsize, path::PathBuf};
use tokio::runtime::Runtime;
use vsr_actor::{Config, PeerSecurity, ReplicaId};
use vsr_server::{Settings, process, tls::Tls};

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
    /// The settings of the kit as they were given. The public fields override them.
    kit: vsr_server::Options,
}

impl Options {
    /// Completes the flags from the environment and the configuration file, and validates the result.
    pub(crate) fn new(settings: Settings, redis: RedisSettings) -> Result<Self, OptionsError> {
        let server = app::server();
        let (settings, redis) = settings.load_with(redis, server.program())?;
        redis.refuse_empty_variables(server.program())?;
        let requirepass = redis.password()?;
        if requirepass.is_none() && !redis.reader.is_empty() {
            return Err(OptionsError::ReadersOnly);
        }
        let clients = settings.clients.clone();
        let (readers, mut kit) = (redis.readers()?, server.options(settings)?);
        // The client port would bypass the protection of the Redis port, so it has no default, and needs its
        // own.
        kit.clients = clients;
        redis.client_port.apply(&mut kit);
        let is_guarded =
            requirepass.is_some() || kit.tls.as_ref().is_some_and(Tls::asks_for_certificates);
        if is_guarded && kit.clients.is_some() && kit.client_security.is_none() {
            return Err(OptionsError::Missing { name: "client-secret-file" });
        }
        let given = kit.clone();
        Ok(Self {
            id: given.id,
            peers: given.peers,
            join: given.join,
            listen: given.listen,
            admin: given.admin,
            data: given.data,
            durability: given.durability,
            threads: given.threads,
            lead: given.lead,
            no_new_group: given.no_new_group,
            config: given.config,
            admin_token: given.admin_token,
            peer_security: given.peer_security,
            redis: redis.redis.unwrap_or_else(|| "127.0.0.1:6379".to_owned()),
            maxmemory: redis.maxmemory.map(|bytes| bytes.0),
            settings: server::Settings { requirepass, ..server::Settings::default() },
            access: server::Access { tls: given.tls, readers },
            kit,
        })
    }

    /// Returns the settings of the kit, with all changes to the public fields.
    pub(super) fn into_kit(self) -> vsr_server::Options {
        let mut kit = self.kit;
        macro_rules! copy {
            ($($field:ident)*) => { $(kit.$field = self.$field;)* };
        }
        copy! { id peers join listen admin data durability threads lead no_new_group }
        copy! { config admin_token peer_security }
        kit.tls = self.access.tls;
        kit.admin_password = self.settings.requirepass;
        kit
    }

    /// Builds the runtime on which to run [`Serve::start`](super::Serve::start).
    ///
    /// # Errors
    /// Fails if the system is out of threads or file descriptors.
    pub fn runtime(&self) -> io::Result<Runtime> {
        process::runtime(self.threads)
    }
}
