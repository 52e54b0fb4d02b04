//! Messages over TCP: one connection for each pair of replicas, or of nodes.

mod address_book;
mod config;
mod connection;
mod count;
mod delivery;
mod dial;
mod directory;
mod error;
mod frame;
mod handshake;
mod identify;
mod listener;
mod new_peers;
mod peer_task;
mod places;
mod probe;
mod processes;
#[cfg(feature = "tls")]
mod renewal;
mod send_queue;
mod side;
mod state;
mod status;
mod stream;
#[cfg(test)]
mod tests;

pub use address_book::{AddressBook, AddressError, DnsAddresses, StaticAddresses};
pub use config::{TcpConfig, TcpConfigError};
pub use delivery::{Deliver, Delivery};
pub use error::ConnectionError;
pub use frame::FrameError;
pub use handshake::{HandshakeError, PeerRefusal};
pub use identify::{identify, identify_for};
pub use probe::{Probe, probe};
pub use side::Side;
pub use status::{TcpConnection, TcpPeer};

use crate::{Handle, ReplicaBuilder, ReplicaError, StateMachine, Transport, observe::TransportEvent};
use directory::{Directory, Peers};
use places::Place;
use state::TransportState;
use std::{
    collections::BTreeMap,
    fmt, io,
    net::SocketAddr,
    sync::{Arc, Weak, atomic::Ordering},
};
use tokio::{
    net::{TcpListener, ToSocketAddrs, lookup_host},
    time::timeout,
};
use vsr_core::{Incarnation, Membership, Message, ReplicaId};

/// Carries messages between processes: listens, dials, and keeps one connection to each peer.
///
/// Without [`TcpConfig::security`] there is **no authentication and no encryption**: whoever reaches the port can speak as any member, read
/// what is replicated, and change it. Then bind to loopback, or to a network where nobody else is.
///
/// ```
/// use tokio::net::TcpListener;
/// use vsr_actor::{ReplicaBuilder, ReplicaId, StaticAddresses, Tcp, TcpConfig, prelude::*};
///
/// # use vsr_actor::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let ids = [0, 1, 2].map(ReplicaId);
/// let (mut listeners, mut addresses) = (Vec::new(), Vec::new());
/// for id in ids {
///     let listener = TcpListener::bind("127.0.0.1:0").await?;
///     addresses.push((id, listener.local_addr()?));
///     listeners.push(listener);
/// }
/// let mut nodes = Vec::new(); // here in one process; in one of its own each says `Tcp::bind` instead
/// for (id, listener) in ids.into_iter().zip(listeners) {
///     let tcp = Tcp::listen(listener, TcpConfig::new(id, ids), StaticAddresses::new(addresses.clone()))?;
///     let replica = tcp.start(ReplicaBuilder::new(id, ids, Counter::default())).await?;
///     nodes.push((tcp, replica));
/// }
/// assert_eq!(nodes[1].1.client().request(5).await?, 5);
/// for peer in nodes[1].0.peers() {
///     println!("{}: {:?}, {} bytes to it, last error {:?}", peer.id, peer.connection, peer.bytes_out, peer.last_error);
/// }
/// for (tcp, replica) in nodes {
///     replica.shutdown().await?;
///     tcp.shutdown().await;
/// }
/// # Ok(())
/// # }
/// ```
///
/// It owns its tasks: dropped, they end at once, and what is sent afterwards is lost.
pub struct Tcp {
    shared: Arc<TransportState>,
}

/// Why a [`Tcp`] cannot start.
///
/// ```
/// use vsr_actor::{ReplicaId, StaticAddresses, Tcp, TcpConfig, TcpConfigError, TcpError};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() {
/// let mut config = TcpConfig::new(ReplicaId(0), [ReplicaId(0), ReplicaId(1)]);
/// config.strangers_max = 0;
/// let error = Tcp::bind("127.0.0.1:0", config, StaticAddresses::new([])).await.expect_err("nobody could come in");
/// assert!(matches!(error, TcpError::Config(TcpConfigError::Zero { name: "strangers_max" })));
/// # }
/// ```
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TcpError {
    /// The configuration breaks a rule.
    #[error(transparent)]
    Config(#[from] TcpConfigError),
    /// The address cannot be listened on.
    #[error("cannot listen{}: {source}", at(.address))]
    Listen {
        /// The address, if it is known; the first one, if a name has several.
        address: Option<SocketAddr>,
        /// What the system says.
        r#source: io::Error,
    },
}

fn at(address: &Option<SocketAddr>) -> String {
    address.map_or_else(String::new, |address| format!(" on {address}"))
}

impl Tcp {
    /// Listens at an address, and dials as soon as there is something to be sent. With port 0 the system chooses one:
    /// [`local_addr`](Self::local_addr) knows it.
    ///
    /// # Errors
    /// A configuration that breaks a rule, an address that cannot be had.
    pub async fn bind(
        address: impl ToSocketAddrs,
        config: TcpConfig,
        book: impl AddressBook,
    ) -> Result<Self, TcpError> {
        config.validate()?;
        let named =
            lookup_host(address).await.map_err(|source| TcpError::Listen { address: None, source })?;
        let addresses: Vec<SocketAddr> = named.collect();
        let listener = TcpListener::bind(&addresses[..]).await;
        let address = addresses.first().copied();
        Self::listen(listener.map_err(|source| TcpError::Listen { address, source })?, config, book)
    }

    /// The same with a listener that is there already: for ports that the system chose, or that were inherited. Must be called on a
    /// runtime.
    ///
    /// # Errors
    /// A configuration that breaks a rule, a listener without an address.
    pub fn listen(
        listener: TcpListener,
        config: TcpConfig,
        book: impl AddressBook,
    ) -> Result<Self, TcpError> {
        config.validate()?;
        let local = listener.local_addr().map_err(|source| TcpError::Listen { address: None, source })?;
        let shared = Arc::new(TransportState::new(config, book, local));
        shared.config.members.iter().for_each(|id| drop(shared.add(*id)));
        shared.spawn(listener::listen(listener, shared.clone()));
        #[cfg(feature = "tls")]
        if let Some(security) = shared.config.security.clone().filter(|it| it.certificate().is_some()) {
            shared.spawn(renewal::keep(security, shared.clone()));
        }
        Ok(Self { shared })
    }

    /// Where it listens.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.shared.local
    }

    /// The way out, for [`ReplicaBuilder::transport`] or [`Node::new`](crate::Node::new).
    #[must_use]
    pub fn transport(&self) -> TcpTransport {
        let directory = self.shared.directory.clone();
        let (version, peers) = (directory.version(), directory.peers());
        TcpTransport {
            shared: Arc::downgrade(&self.shared),
            directory,
            version,
            peers,
            places: BTreeMap::new(),
            incarnations: BTreeMap::new(),
        }
    }

    /// Where messages go that arrive: to a replica, to a [`Node`](crate::Node), or elsewhere. Until then, and once that is gone, they are
    /// lost. Another one takes the place of the former.
    pub fn deliver_to(&self, to: &impl Deliver) {
        self.shared.deliver_to(to.delivery());
    }

    /// Starts a replica behind this transport: both directions.
    ///
    /// # Errors
    /// Those of [`ReplicaBuilder::start`].
    pub async fn start<M: StateMachine>(
        &self,
        replica: ReplicaBuilder<M>,
    ) -> Result<Handle<M>, ReplicaError> {
        self.shared.seeks_members.store(replica.joins(), Ordering::Relaxed);
        let handle = replica.transport(self.transport()).start().await?;
        self.deliver_to(&handle);
        Ok(handle)
    }

    /// How things stand with each peer, by id.
    #[must_use]
    pub fn peers(&self) -> Vec<TcpPeer> {
        self.shared.directory.peers().values().map(|known| known.peer.status()).collect()
    }

    /// Adds a handler of what happens to connections. It is called on the transport's tasks and must not block; one that panics is not
    /// called again. All of it also goes to tracing and to metrics: docs/telemetry.md has the table.
    ///
    /// ```
    /// use vsr_actor::{Tcp, observe::TransportEvent};
    ///
    /// fn complain(tcp: &Tcp) {
    ///     tcp.observe(|event| {
    ///         if let TransportEvent::Refused { peer, address, by, reason } = event {
    ///             eprintln!("{peer:?} at {address}, refused {}: {reason}", by.name());
    ///         }
    ///     });
    /// }
    /// ```
    pub fn observe(&self, observer: impl Fn(&TransportEvent) + Send + Sync + 'static) {
        self.shared.telemetry.attach(observer);
    }

    /// Ends in order: nobody is dialled or let in any more, what waits for peers that are connected is written, within
    /// [`flush_timeout`](TcpConfig::flush_timeout), and all connections are closed. Cancelled, it ends at once. To be called after the
    /// replicas were shut down, for they have something to say then.
    pub async fn shutdown(&self) {
        self.shared.close();
        let mut tasks = std::mem::take(&mut *self.shared.tasks());
        let flushed = async { while tasks.join_next().await.is_some() {} };
        let _ = timeout(self.shared.config.flush_timeout, flushed).await;
        tasks.shutdown().await;
        self.shared.aborted();
    }
}

impl Drop for Tcp {
    fn drop(&mut self) {
        self.shared.close();
        self.shared.tasks().abort_all();
        self.shared.aborted();
    }
}

impl fmt::Debug for Tcp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tcp")
            .field("id", &self.shared.config.id)
            .field("local", &self.shared.local)
            .finish_non_exhaustive()
    }
}

/// The way out of a [`Tcp`]: puts messages into the queues of peers. Clones use the same connections.
///
/// ```
/// use vsr_actor::{Node, ReplicaId, StaticAddresses, Tcp, TcpConfig, TcpError, TcpTransport};
///
/// /// Replicas of many groups, and one connection to each other node.
/// async fn node(id: ReplicaId, ids: [ReplicaId; 3], addresses: StaticAddresses) -> Result<(Node, Tcp), TcpError> {
///     let tcp = Tcp::bind("127.0.0.1:7400", TcpConfig::new(id, ids).many_groups(), addresses).await?;
///     let transport: TcpTransport = tcp.transport();
///     let node = Node::new(id, transport);
///     tcp.deliver_to(&node);
///     Ok((node, tcp))
/// }
/// ```
#[derive(Clone)]
pub struct TcpTransport {
    shared: Weak<TransportState>,
    directory: Arc<Directory>,
    /// That of `peers`.
    version: u64,
    peers: Arc<Peers>,
    /// The address that this replica's group named last for each peer.
    places: BTreeMap<ReplicaId, Arc<Place>>,
    /// The incarnation that it listed last.
    incarnations: BTreeMap<ReplicaId, Incarnation>,
}

impl Transport for TcpTransport {
    fn send_vsr(&mut self, to: ReplicaId, message: Message) {
        let version = self.directory.version();
        if version != self.version {
            (self.version, self.peers) = (version, self.directory.peers());
        }
        if let Some(known) = self.peers.get(&to) {
            known.peer.queue.push(message);
        }
    }

    /// Adds the members as peers. They are dialled at the addresses of the membership first, and then at those of the address book.
    fn members(&mut self, members: &Membership) {
        let Some(shared) = self.shared.upgrade() else { return };
        let places = members.places.iter().map(|(id, place)| (*id, &*place.replicas));
        if members.members.is_empty() {
            for (id, address) in places {
                if let Some(peer) = shared.invite(id).filter(|_| !address.is_empty()) {
                    peer.places().hint(id, address);
                }
            }
            return;
        }
        shared.seeks_members.store(false, Ordering::Relaxed);
        for (id, address) in places {
            let Some(peer) = shared.add(id) else { continue };
            if !address.is_empty() && !self.places.get(&id).is_some_and(|it| it.is(address)) {
                self.places.remove(&id);
                self.places.insert(id, peer.places().name(id, address));
            }
        }
        for member in members.everybody() {
            if let Some(peer) = shared.add(member.id) {
                peer.listed(self.incarnations.insert(member.id, member.incarnation), member.incarnation);
            }
        }
    }

    fn address_of(&self, id: ReplicaId) -> Option<String> {
        self.directory.get(id)?.status().listens_at.map(|address| address.to_string())
    }
}

impl fmt::Debug for TcpTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TcpTransport").field(&self.peers.keys()).finish()
    }
}
