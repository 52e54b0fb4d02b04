//! `vsr-kv serve`: runs one replica of a group. The other replicas are separate processes, usually on other
//! machines.

mod admin;
mod backup_body;
mod directory;
mod durability;
mod error;
mod flags;
mod joining;
mod memory;
mod options;
mod peers;
mod preferred;
pub(crate) mod secrets;
mod state;

pub use durability::{DurabilityError, StoredWhen};
pub use error::{DirectoryError, NEEDS_A_PERSON, OptionsError, ServeError};
pub use flags::Flags;
pub(crate) use memory::ByteCount;
pub use options::Options;
pub(crate) use peers::cluster_of;
pub use peers::{Peer, PeerError};

use crate::group::{AnyGroup, Front, Member};
use crate::live::{Journal, Live};
use crate::server::{Settings, serve_within};
use crate::sockets;
use crate::store::{Meter, Store};
use admin::Admin;
use state::{Phase, ProcessState};
use std::{collections::HashMap, io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{net::TcpListener, sync::watch, task::JoinSet, time::interval};
use tracing::warn;
use vsr_actor::{
    ConnectionError, DnsAddresses, FileLog, Handle, HandshakeError, ReplicaBuilder, ReplicaError, ReplicaId,
    StorageError, Tcp, TcpConnection, TcpPeer, observe::prometheus::Metrics,
};

/// How often the transport is checked for refused connections.
const REFUSALS_INTERVAL: Duration = Duration::from_secs(1);

/// A running replica and its listeners. Dropping it stops the replica as a crash would.
#[derive(Debug)]
pub struct Serve {
    replica: Handle<Store>,
    state: Arc<ProcessState>,
    tcp: Arc<Tcp>,
    redis: SocketAddr,
    peers: SocketAddr,
    admin: SocketAddr,
    /// The URL scheme of the admin port.
    scheme: &'static str,
    front: JoinSet<io::Result<()>>,
    stop_front: watch::Sender<bool>,
    /// Tasks that are aborted when this is dropped.
    _background: JoinSet<()>,
}

impl Serve {
    /// Binds all ports, opens the data directory and starts the replica. Does not wait for the group to form.
    ///
    /// This method is cancel-safe: if the future is dropped, nothing is left running.
    ///
    /// # Errors
    /// See [`ServeError`]. Nothing is left running after an error.
    pub async fn start(mut options: Options, metrics: Option<Metrics>) -> Result<Self, ServeError> {
        secrets::check(&options.data, options.peer_security.as_ref())?;
        let record = directory::check(&options)?;
        let (admin, admin_at) = listen(&options.admin, "admin requests", "admin").await?;
        if !options.join.is_empty() {
            joining::find_group(&mut options, record.as_ref(), &admin, metrics.clone()).await?;
        }
        directory::check_cluster(&options, record.as_ref())?;
        let connections_max = sockets::places(1, options.settings.connections_max);
        let settings = Settings { connections_max, ..options.settings.clone() };
        let (redis, redis_at) = listen(&options.redis, "clients", "redis").await?;
        let (peers, peers_at) = listen(&options.listen, "the other replicas", "listen").await?;
        for (address, warning) in exposure([peers_at, redis_at, admin_at], &options) {
            warn!(%address, "{warning}");
        }
        let members: Vec<_> = options.peers.iter().map(|peer| peer.id).collect();
        let tcp_config = options.tcp(members.iter().copied());
        let book = DnsAddresses::new(options.peers.iter().map(|peer| (peer.id, peer.address.clone())));
        let tcp = Arc::new(Tcp::listen(peers, tcp_config.clone(), book)?);
        let state = Arc::new(ProcessState::new(&options, Some(tcp.clone())));
        let mut background = JoinSet::new();
        let journal = Journal::default();
        let live = Live::new(journal.clone(), metrics.clone(), Some(tcp.clone()));
        background.spawn(live.clone().keep_up());
        let admin_port = Admin::new(&options, state.clone(), live.clone(), metrics);
        background.spawn(admin::serve(admin, admin_port));
        if let Some(tls) = options.access.tls.clone() {
            background.spawn(tls.keep_renewed(options.id));
        }
        background.spawn(log_refusals(tcp.clone()));
        let meter = Meter::default();
        let bounds = memory::bounds(options.maxmemory, &meter);
        let maxmemory = bounds.maxmemory.as_ref().map_or(0, |(bytes, _)| *bytes);
        background.spawn(memory::report(options.id, meter.clone(), maxmemory));
        let replica = start_replica(&options, &members, &tcp, journal, Store::with_meter(meter)).await?;
        if options.peer_security.as_ref().is_some_and(|it| !it.is_optional()) {
            let failed =
                |error| StorageError::new(format!("cannot write into {}: {error}", options.data.display()));
            secrets::mark(&options.data).map_err(failed).map_err(ReplicaError::from)?;
        }
        if options.lead {
            background.spawn(preferred::lead_when_ready(replica.clone()));
        }
        state.enter(Phase::Running(replica.clone()));
        let (stop_front, stopped) = watch::channel(false);
        let addresses = options.peers.iter().map(|peer| (peer.id, peer.address.clone()));
        let group = AnyGroup::new(
            Member::new(replica.clone(), members).at(addresses).asking_as(tcp_config).over(tcp.clone()),
        );
        live.show(group.clone(), options.id);
        let front = Front::new(group, options.id, &replica.client(), options.config.client.deadline);
        let mut fronts = JoinSet::new();
        fronts.spawn(serve_within(redis, front, settings, options.access.clone(), bounds, stopped));
        Ok(Self {
            replica,
            state,
            tcp,
            redis: redis_at,
            peers: peers_at,
            admin: admin_at,
            scheme: if options.access.tls.is_some() { "https" } else { "http" },
            front: fronts,
            stop_front,
            _background: background,
        })
    }

    /// Returns a line with the replica's id and the addresses at which it listens.
    #[must_use]
    pub fn banner(&self) -> String {
        let Self { redis, admin, peers, scheme, .. } = self;
        format!(
            "replica {} listens: redis {redis}, peers {peers}, admin {scheme}://{admin}/status",
            self.replica.id().0
        )
    }

    /// Returns the address of the Redis port.
    #[must_use]
    pub fn redis(&self) -> SocketAddr {
        self.redis
    }

    /// Returns the address of the admin port.
    #[must_use]
    pub fn admin(&self) -> SocketAddr {
        self.admin
    }

    /// Waits until the replica stops by itself, and returns the reason. This method is cancel-safe.
    pub async fn failed(&self) -> ServeError {
        self.replica.join().await.err().unwrap_or(ReplicaError::Aborted).into()
    }

    /// Shuts down gracefully: stops accepting connections, answers the requests in flight, hands over the
    /// primary role, and waits for all writes to storage.
    ///
    /// # Errors
    /// If the replica had already stopped by itself, returns the reason.
    pub async fn shutdown(mut self) -> Result<(), ServeError> {
        self.state.enter(Phase::Stopping(self.replica.clone()));
        self.stop_front.send_replace(true);
        while self.front.join_next().await.is_some() {}
        let ended = self.replica.shutdown().await;
        // Send the replica's last messages.
        self.tcp.shutdown().await;
        Ok(ended?)
    }
}

async fn start_replica(
    options: &Options,
    members: &[ReplicaId],
    tcp: &Tcp,
    journal: Journal,
    store: Store,
) -> Result<Handle<Store>, ServeError> {
    let others: Vec<_> = members.iter().copied().filter(|id| *id != options.id).collect();
    // A replica that has been a member reads its group from its directory, even if it is the only member.
    let builder = if options.join.is_empty() || others.is_empty() {
        ReplicaBuilder::new(options.id, members.iter().copied(), store)
    } else {
        ReplicaBuilder::join(options.id, others, store)
    };
    let log = FileLog::new(&options.data).durability(options.durability.0);
    Ok(tcp.start(builder.config(options.config.clone()).storage(log).observer(journal)).await?)
}

/// Logs each refused handshake once, because it takes an operator to fix the settings. Runs until dropped.
async fn log_refusals(tcp: Arc<Tcp>) {
    let mut logged: HashMap<ReplicaId, String> = HashMap::new();
    let mut times = interval(REFUSALS_INTERVAL);
    loop {
        times.tick().await;
        for (peer, refusal) in refusals(&tcp) {
            if logged.get(&peer) != Some(&refusal) {
                warn!(peer = peer.0, "{refusal}");
                logged.insert(peer, refusal);
            }
        }
    }
}

/// Returns the peers that are reachable but disconnected because the handshake was refused, with the reasons.
fn refusals(tcp: &Tcp) -> Vec<(ReplicaId, String)> {
    let refusal = |peer: TcpPeer| match (peer.connection, peer.last_error) {
        (TcpConnection::Connected { .. }, _) => None,
        (_, Some(error @ ConnectionError::Handshake { error: HandshakeError::Refused { .. }, .. })) => {
            Some((peer.id, error.to_string()))
        }
        _ => None,
    };
    tcp.peers().into_iter().filter_map(refusal).collect()
}

async fn listen(
    address: &str,
    whom: &'static str,
    flag: &'static str,
) -> Result<(TcpListener, SocketAddr), ServeError> {
    let failed = |error| ServeError::Listen { address: address.to_owned(), whom, flag, error };
    let listener = sockets::listen(address).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    Ok((listener, bound))
}

/// Returns a warning for each port that is open to other machines and not fully protected.
fn exposure(
    [peers, redis, admin]: [SocketAddr; 3],
    options: &Options,
) -> impl Iterator<Item = (SocketAddr, &'static str)> {
    let tls = options.access.tls.as_ref();
    let to_replicas = match &options.peer_security {
        Some(security) if !security.is_optional() => None,
        Some(_) => Some(
            "the peer port is open to other machines and still accepts unauthenticated peers: restart \
             without --peer-security-optional once all replicas have a secret or certificate",
        ),
        None => Some(
            "the peer port is open to other machines without authentication, so anyone who reaches it can \
             change the data: set --peer-secret-file",
        ),
    };
    let to_clients = match (options.settings.requirepass.is_some(), tls) {
        (true, Some(_)) => None,
        // A client certificate is as good as a password.
        (false, Some(tls)) if tls.asks_for_certificates() => None,
        (true, None) => Some(
            "the Redis port is open to other machines without TLS, so the password and the data are sent \
             unencrypted: set --tls-cert-file and --tls-key-file",
        ),
        (false, _) => Some(
            "the Redis port is open to other machines without a password, so anyone who reaches it can read \
             and change the data: set --requirepass-file",
        ),
    };
    let to_people = match tls {
        Some(tls) if tls.asks_for_certificates() => None,
        _ => Some(
            "the admin port is open to other machines without authentication, so anyone who reaches it can \
             see the status of the group, but not its data",
        ),
    };
    let ports = [(peers, to_replicas), (redis, to_clients), (admin, to_people)];
    ports
        .into_iter()
        .filter(|(address, _)| !address.ip().is_loopback())
        .filter_map(|(at, what)| Some((at, what?)))
}

#[cfg(test)]
mod tests;
