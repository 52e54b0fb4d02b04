//! A listener, and a task for each of its connections.

mod access;
mod auth_throttle;
mod backend;
mod bounds;
mod clients;
mod composed;
mod connection;
mod counters;
mod error;
mod local;
mod memory;
mod pace;
mod password;
mod scripts;
mod session;
mod slots;
mod stream;
mod transaction;
pub(crate) mod work;

pub use crate::command::{Control, Order};
pub use access::{Access, Reader, ReaderError, ReaderFile};
pub(crate) use auth_throttle::AuthThrottle;
pub use backend::{Backend, Freshness, MemberLine, MembersReport, Progress, ReplicaLine};
pub(crate) use bounds::Bounds;
pub use password::Password;

use crate::resp::Limits;
use crate::sockets::keep_alive;
use clients::Clients;
use composed::KeyLocks;
use connection::Connection;
use counters::Counters;
use memory::Memory;
use pace::Pace;
use scripts::Scripts;
use slots::Slots;
use std::{
    io::{self, Write as _},
    net::SocketAddr,
    sync::{Arc, atomic::AtomicUsize},
    time::{Duration, Instant},
};
use stream::Stream;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Mutex, Semaphore, watch},
    task::JoinSet,
    time::timeout,
};
use tracing::{debug, warn};
use vsr_actor::RequestError;

/// Bounds of one front-end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// What one request may take.
    pub requests: Limits,
    /// Connections served at the same time; one more is told so and closed.
    pub connections_max: usize,
    /// Commands of one connection that wait for their reply; with more, its socket is not read.
    pub pipeline_max: usize,
    /// Bytes of such commands with the replies they will bring, each taken to be as large as the largest this connection had so far.
    ///
    /// So many bytes of replies that its client has not taken yet are kept for every connection; 64 times as many for one, as long as
    /// those beyond are at most 128 times as many for all connections together. Beyond that the socket is not read, and a client that
    /// takes no reply for five seconds is closed.
    pub pending_bytes_max: usize,
    /// How long connections may take to end at a shutdown.
    pub shutdown_timeout: Duration,
    /// What clients must know before they are served; nothing: everybody is.
    pub requirepass: Option<Password>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            requests: Limits::default(),
            connections_max: 10_000,
            pipeline_max: 1024,
            pending_bytes_max: 4 << 20,
            shutdown_timeout: Duration::from_secs(2),
            requirepass: None,
        }
    }
}

/// What all connections of a front-end share.
#[derive(Debug)]
struct ServerContext<B> {
    backend: B,
    settings: Settings,
    access: Access,
    auth_throttle: AuthThrottle,
    address: SocketAddr,
    started: Instant,
    slots: Arc<Slots>,
    auth_timeout: Option<Duration>,
    memory: Option<Memory>,
    pace: Pace,
    large_reads: Semaphore,
    /// Held by the read that runs on a separate thread.
    walker: Arc<Mutex<()>>,
    /// Held by the expensive transaction that is in flight.
    estimated: Mutex<()>,
    clients: Clients,
    /// Bytes of replies that clients have not taken yet: see `connection/output.rs`.
    kept_bytes: Arc<AtomicUsize>,
    scripts: Scripts,
    key_locks: KeyLocks,
    counters: Counters,
    stop: watch::Receiver<bool>,
}

impl<B: Backend> ServerContext<B> {
    /// Whether the replica of this front-end cannot answer yet, but will.
    fn is_loading(&self) -> bool {
        let own = self.backend.replica();
        self.backend.replicas().iter().any(|replica| replica.id == own && replica.is_loading())
    }

    /// Counts a failed request and returns its error reply.
    fn error_reply(&self, error: &RequestError) -> String {
        let (word, text) = error::text(error, self.is_loading());
        self.counters.failed(word);
        text
    }
}

impl<B> ServerContext<B> {
    fn connected(&self) -> usize {
        self.slots.taken()
    }
}

/// What a client is told that speaks without TLS where that is wanted.
const NEEDS_TLS: &[u8] = b"-ERR this port speaks TLS: connect with `redis-cli --tls`, or to rediss://\r\n";

/// How long to wait when no connection can be taken, for want of file descriptors for instance.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves the connections of `listener` until `stop` becomes true or its sender is gone. Commands already submitted are still
/// answered.
///
/// # Errors
/// When the listener has no address.
pub async fn serve<B: Backend>(
    listener: TcpListener,
    backend: B,
    settings: Settings,
    stop: watch::Receiver<bool>,
) -> io::Result<()> {
    serve_some(listener, backend, settings, Access::default(), stop).await
}

/// The same for those who have access.
///
/// # Errors
/// As [`serve`].
pub async fn serve_some<B: Backend>(
    listener: TcpListener,
    backend: B,
    settings: Settings,
    access: Access,
    stop: watch::Receiver<bool>,
) -> io::Result<()> {
    serve_within(listener, backend, settings, access, Bounds::default(), stop).await
}

/// Like [`serve_some`], with other bounds than the default.
pub(crate) async fn serve_within<B: Backend>(
    listener: TcpListener,
    backend: B,
    settings: Settings,
    access: Access,
    bounds: Bounds,
    mut stop: watch::Receiver<bool>,
) -> io::Result<()> {
    let shutdown_timeout = settings.shutdown_timeout;
    let shared = Arc::new(ServerContext {
        counters: Counters::new(backend.replica()),
        backend,
        address: listener.local_addr()?,
        started: Instant::now(),
        slots: Slots::new(settings.connections_max, bounds.client_bytes_max),
        auth_timeout: bounds.auth_timeout,
        memory: bounds.maxmemory.map(Memory::new),
        pace: Pace::default(),
        large_reads: Semaphore::new(work::LARGE_READS_BYTES_MAX),
        walker: Arc::default(),
        estimated: Mutex::default(),
        settings,
        access,
        auth_throttle: AuthThrottle::default(),
        clients: Clients::default(),
        kept_bytes: Arc::default(),
        scripts: Scripts::default(),
        key_locks: KeyLocks::default(),
        stop: stop.clone(),
    });
    let mut connections = JoinSet::new();
    let mut is_short = false;
    loop {
        tokio::select! {
            biased;
            () = stopped(&mut stop) => break,
            // Takes ended tasks out of the set as they end.
            Some(ended) = connections.join_next() => {
                // A cancelled task was closed by `Slots`, which logs the reason.
                if let Err(error) = ended && !error.is_cancelled() {
                    warn!(%error, "a connection failed");
                }
            }
            accepted = listener.accept() => match accepted {
                Ok((stream, peer)) => {
                    is_short = false;
                    accept(&shared, stream, peer, &mut connections);
                }
                Err(error) => {
                    if !is_short {
                        warn!(%error, "cannot take connections for now");
                    }
                    is_short = true;
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    let all_ended = async { while connections.join_next().await.is_some() {} };
    if timeout(shutdown_timeout, all_ended).await.is_err() {
        debug!(left = connections.len(), "connections cut off at the shutdown");
    }
    Ok(())
}

/// Waits for the order to stop.
async fn stopped(stop: &mut watch::Receiver<bool>) {
    // An error means that nobody can give the order any more: the same.
    let _ = stop.wait_for(|stop| *stop).await;
}

fn accept<B: Backend>(
    shared: &Arc<ServerContext<B>>,
    stream: TcpStream,
    peer: SocketAddr,
    connections: &mut JoinSet<()>,
) {
    shared.counters.connections.add(1);
    let is_authenticated = shared.settings.requirepass.is_none() && shared.access.tls.is_none();
    let Some(slot) = shared.slots.take(peer, is_authenticated) else {
        debug!(%peer, "refused: too many connections");
        shared.counters.refused();
        refuse(stream);
        return;
    };
    if let Err(error) = keep_alive(&stream) {
        debug!(%peer, %error, "whether this client is still there will not be noticed while it is silent");
    }
    let (slots, id, shared) = (&shared.slots, slot.id(), shared.clone());
    let task = connections.spawn(async move {
        let _connected = shared.counters.connected();
        let served = async {
            stream.set_nodelay(true)?;
            let stream = match &shared.access.tls {
                None => Stream::Plain(stream),
                Some(tls) => Stream::Secured(Box::new(tls.accept(stream, NEEDS_TLS).await?)),
            };
            Connection::new(shared, peer, slot).run(stream).await
        };
        match served.await {
            Ok(()) => debug!(%peer, "connection closed"),
            Err(error) => debug!(%peer, %error, "connection lost"),
        }
    });
    slots.set_task(id, task);
}

/// Tells a client that there is no place for it, and closes the connection at once: it takes a descriptor.
fn refuse(stream: TcpStream) {
    let text = b"-ERR max number of clients reached\r\n";
    // A new socket has room for a line. The system knows that; tokio would have to be told first. Whether the client hears it is its own
    // business.
    let _ = stream.into_std().and_then(|mut stream| stream.write_all(text));
}

#[cfg(test)]
mod tests;
