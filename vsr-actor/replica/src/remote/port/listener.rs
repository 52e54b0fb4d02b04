//! Accepts the TCP connections of a client port.

use super::{connection::DRAIN_TIMEOUT, handshake::Port};
use crate::{ClientSecurity, observe::PortEvent, util::handshakes::PendingHandshakes};
use std::{
    net::SocketAddr,
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::{
    net::TcpListener,
    select,
    sync::mpsc,
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// Handshakes may take all free places for connections, and this many more.
const EXTRA_HANDSHAKES: usize = 256;
/// When all places are taken, a handshake of this age gives way. A younger one may just be far away, so new
/// connections wait in the socket's backlog.
const HANDSHAKE_GRACE: Duration = Duration::from_secs(2);
/// The pause after `accept` fails, for example because the process is out of file descriptors.
const PAUSE: Duration = Duration::from_millis(100);
/// How long a shutdown waits for clients to read their last replies.
const SHUTDOWN_TIMEOUT: Duration = DRAIN_TIMEOUT.saturating_add(Duration::from_secs(1));

/// A [`ClientPort`](crate::ClientPort) that accepts TCP connections. Dropping it closes the port and all its
/// connections.
#[derive(Debug)]
#[must_use = "dropping the listener closes the port"]
pub struct ClientListener {
    address: SocketAddr,
    shutdown: CancellationToken,
    task: JoinSet<()>,
}

impl ClientListener {
    pub(super) fn start(
        listener: TcpListener,
        address: SocketAddr,
        port: Port,
        security: ClientSecurity,
    ) -> Self {
        let (shutdown, mut task) = (CancellationToken::new(), JoinSet::new());
        task.spawn(accept(listener, Arc::new((port, security)), shutdown.clone()));
        Self { address, shutdown, task }
    }

    /// Returns the address at which the port listens.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Closes the port, and waits up to two seconds until the requests in flight are answered. The clients
    /// send all others to another replica.
    pub async fn shutdown(mut self) {
        self.shutdown.cancel();
        self.task.join_next().await;
    }
}

async fn accept(
    listener: TcpListener,
    shared: Arc<(Port, ClientSecurity)>,
    shutdown: CancellationToken,
) {
    let (port, security) = &*shared;
    let (mut handshakes, mut connections) = (PendingHandshakes::new(usize::MAX), JoinSet::new());
    let (established, mut to_serve) = mpsc::channel(EXTRA_HANDSHAKES);
    let report = |reason| port.telemetry.report(&PortEvent::CertificatesUnusable { reason });
    let mut renewal = pin!(security.keep_renewed(true, report));
    loop {
        let places = port.config.connections_max.saturating_sub(port.open.load(Ordering::Relaxed));
        let next = async {
            handshakes
                .wait_for_room(places.saturating_add(EXTRA_HANDSHAKES), HANDSHAKE_GRACE)
                .await;
            listener.accept().await
        };
        let accepted = select! {
            biased;
            () = shutdown.cancelled() => break,
            never = &mut renewal => match never {},
            Some(_) = connections.join_next() => continue,
            Some(connection) = to_serve.recv() => {
                connections.spawn(connection);
                continue;
            }
            accepted = next => accepted,
        };
        let (stream, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                port.telemetry.report(&PortEvent::AcceptFailed { reason: error.to_string() });
                sleep(PAUSE).await;
                continue;
            }
        };
        let (shared, shutdown, established) =
            (shared.clone(), shutdown.clone(), established.clone());
        handshakes.add(async move {
            // A failure means that the connection is broken, which the handshake reports.
            let _ = stream.set_nodelay(true);
            let (port, security) = &*shared;
            if let Some(serve) =
                port.accept(Box::pin(stream), security, address.to_string(), shutdown).await
            {
                let _ = established.send(serve).await;
            }
        });
    }
    drop((listener, handshakes));
    let _ =
        timeout(SHUTDOWN_TIMEOUT, async { while connections.join_next().await.is_some() {} }).await;
}
