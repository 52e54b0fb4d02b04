//! The Redis server: a listener, and a task for each client connection.
//!
//! A *front-end*, or port, is one such listener. It passes commands to its replica through a [`Backend`].

mod access;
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
mod scripts;
mod session;
mod slots;
mod stream;
mod transaction;
pub(crate) mod work;

pub use crate::command::{Control, Order};
pub use access::{Access, Reader, ReaderError, ReaderFile};
pub use backend::{Backend, Freshness, Progress, ReplicaLine};
pub(crate) use bounds::Bounds;
pub use vsr_server::{
    auth::Password,
    members::{MemberLine, MembersReport},
};

use crate::resp::Limits;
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
use vsr_server::{auth::AuthThrottle, sockets::keep_alive};

/// The limits and the password of a Redis port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The size limits for one request.
    pub requests: Limits,
    /// The maximum number of open connections. A further connection receives an error and is closed.
    pub connections_max: usize,
    /// The maximum number of commands in flight per connection. At this limit the server stops reading from
    /// the socket.
    pub pipeline_max: usize,
    /// The maximum bytes in flight per connection, counting commands and their expected replies. Each reply
    /// is assumed to be as large as the connection's largest so far.
    ///
    /// Every connection may also buffer this many bytes of unread replies. One connection may buffer up to 64
    /// times as much, while all connections together hold less than 128 times as much. Beyond that the server
    /// stops reading, and closes the connection if the client reads nothing for five seconds.
    pub pending_bytes_max: usize,
    /// How long a shutdown waits for connections to finish.
    pub shutdown_timeout: Duration,
    /// The password of the user `default`. If `None`, clients need not authenticate.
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

/// The state that all connections of a port share.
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
    /// Bytes of replies that clients have not read yet. See `connection/output.rs`.
    kept_bytes: Arc<AtomicUsize>,
    scripts: Scripts,
    key_locks: KeyLocks,
    counters: Counters,
    stop: watch::Receiver<bool>,
}

impl<B: Backend> ServerContext<B> {
    /// Returns whether the local replica is still starting or recovering.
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

/// The reply to a plain-text client on a TLS port.
const NEEDS_TLS: &[u8] =
    b"-ERR this port speaks TLS: connect with `redis-cli --tls`, or to rediss://\r\n";

/// The pause after `accept` fails, for example because there are no free file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves Redis clients on `listener` until `stop` becomes true or its sender is dropped. Commands that were
/// already submitted are still answered.
///
/// # Errors
/// Returns an error if the listener's local address cannot be determined.
pub async fn serve<B: Backend>(
    listener: TcpListener,
    backend: B,
    settings: Settings,
    stop: watch::Receiver<bool>,
) -> io::Result<()> {
    serve_some(listener, backend, settings, Access::default(), stop).await
}

/// Like [`serve`], but with the TLS settings and read-only users of `access`.
///
/// # Errors
/// The same as for [`serve`].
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
            // Removes finished tasks from the set.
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
                        warn!(%error, "cannot accept connections; retrying");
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
        debug!(
            left = connections.len(),
            "closed the connections that remained after the shutdown timeout"
        );
    }
    Ok(())
}

/// Waits for the stop signal.
async fn stopped(stop: &mut watch::Receiver<bool>) {
    // An error means that the sender was dropped, which also stops the server.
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
        debug!(%peer, %error, "cannot enable TCP keepalive, so a dead idle client will not be detected");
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

/// Sends an error and closes the connection immediately, to free its file descriptor.
fn refuse(stream: TcpStream) {
    let text = b"-ERR max number of clients reached\r\n";
    // A new socket can take one line without blocking, but tokio would first wait for readiness. Delivery is
    // best effort.
    let _ = stream.into_std().and_then(|mut stream| stream.write_all(text));
}

#[cfg(test)]
mod tests;
