//! `vsr-kv dev`: three replicas in one process, each with its own Redis port.

mod console;
mod page;

use crate::group::{AnyGroup, Front, InProcess};
use crate::http;
use crate::live::{Journal, Live};
use crate::server::{Settings, serve};
use crate::sockets;
use crate::store::Store;
use std::{
    fmt::Write,
    io,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};
use tokio::{net::TcpListener, sync::watch, task::JoinSet};
use vsr_actor::{Cluster, ClusterError, Config, observe::prometheus::Metrics};

/// The number of replicas.
pub const REPLICAS: usize = 3;

/// An error while starting or stopping the development group.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DevError {
    /// Another process listens on the port.
    #[error(
        "port {port} of 127.0.0.1 is in use: stop the process that listens there, or choose other ports \
         with --port or --admin-port"
    )]
    PortInUse {
        /// The port.
        port: u16,
    },
    /// The port cannot be used for another reason.
    #[error("cannot listen on port {port} of 127.0.0.1: {error}")]
    Listen {
        /// The port.
        port: u16,
        /// The cause.
        error: io::Error,
    },
    /// The group failed to start, or a replica stopped by itself.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
}

/// Returns the replica configuration of `vsr-kv`, which has few sessions with large reply caches.
///
/// All connections to one Redis port share a session. The session caches replies for requests that are resent
/// after a failover. Its cache must hold the largest reply,
/// [`REPLY_BYTES_MAX`](crate::store::REPLY_BYTES_MAX) plus length prefixes, because a client whose reply is
/// not cached gets an unknown outcome.
#[must_use]
pub fn config() -> Config {
    let mut config = Config::default();
    config.replicated.sessions_max = 64;
    // All connections to a port share one session, so its window must cover all of their pipelines.
    config.replicated.window = 8192;
    config.replicated.session_reply_bytes_max = 4 << 20;
    // A short command may copy or hash a value of 1 MiB, and heartbeats are sent only between turns.
    config.limits.turn_ops_max = 256;
    config
}

/// A running development group.
#[derive(Debug)]
pub struct Dev {
    cluster: Arc<Cluster<Store>>,
    addresses: Vec<SocketAddr>,
    /// `None` if the data is in memory.
    data: Option<PathBuf>,
    fronts: JoinSet<io::Result<()>>,
    journal: Journal,
    /// The address of the live page, if it is served.
    page: Option<SocketAddr>,
    stop: watch::Sender<bool>,
}

impl Dev {
    /// Binds `port` and the next two ports, or free ports if `port` is 0, and starts the replicas.
    ///
    /// The replicas store their data under `data`, or in memory if it is `None`.
    ///
    /// # Errors
    /// See [`DevError`]. Nothing is left running after an error.
    pub async fn start(
        port: u16,
        data: Option<PathBuf>,
        config: Config,
        mut settings: Settings,
    ) -> Result<Self, DevError> {
        settings.connections_max = sockets::places(REPLICAS, settings.connections_max);
        // Bind all ports first, so that the group never runs with a port missing.
        let mut listeners = Vec::new();
        for replica in 0..REPLICAS as u16 {
            listeners.push(listen(if port == 0 { 0 } else { port.saturating_add(replica) }).await?);
        }
        let deadline = config.client.deadline;
        let journal = Journal::default();
        let mut builder = Cluster::builder(REPLICAS, Store::default).config(config).observer(journal.clone());
        if let Some(data) = &data {
            builder = builder.data_dir(data);
        }
        let cluster = Arc::new(builder.start().await?);
        let (stop, stopped) = watch::channel(false);
        let (addresses, fronts) = (Vec::new(), JoinSet::new());
        let mut dev = Self { cluster, addresses, data, fronts, journal, page: None, stop };
        // If members were removed, several ports lead to the same replica.
        let ids = dev.cluster.ids().to_vec();
        for (listener, replica) in listeners.into_iter().zip(ids.iter().cycle()) {
            let address = listener.local_addr().map_err(|error| DevError::Listen { port, error })?;
            dev.addresses.push(address);
            let client = dev.cluster.client_at(*replica)?;
            let group = AnyGroup::new(InProcess(dev.cluster.clone()));
            let front = Front::new(group, *replica, &client, deadline);
            dev.fronts.spawn(serve(listener, front, settings.clone(), stopped.clone()));
        }
        Ok(dev)
    }

    /// Serves the live page on `port` of the loopback interface, or on a free port if it is 0, and returns
    /// the address.
    ///
    /// The page shows the replicas, and can crash, pause and partition them. It shows latency only if
    /// `metrics` is given.
    ///
    /// # Errors
    /// Fails if the port cannot be bound.
    pub async fn open_page(&mut self, port: u16, metrics: Option<Metrics>) -> Result<SocketAddr, DevError> {
        let listener = listen(port).await?;
        let address = listener.local_addr().map_err(|error| DevError::Listen { port, error })?;
        let live = Live::new(self.journal.clone(), metrics.clone(), None);
        let first = self.cluster.ids()[0];
        live.show(AnyGroup::new(InProcess(self.cluster.clone())), first);
        let site = page::site(self.cluster.clone(), self.addresses.clone(), live.clone(), metrics);
        let mut stopped = self.stop.subscribe();
        self.fronts.spawn(async move {
            // An error means that the sender was dropped, which also stops the page.
            let stop = async { _ = stopped.wait_for(|stopped| *stopped).await };
            tokio::select! {
                () = http::serve(listener, None, site, stop) => {}
                () = live.keep_up() => {}
            }
            Ok(())
        });
        self.page = Some(address);
        Ok(address)
    }

    /// Returns the addresses of the Redis ports, ordered by replica id.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Returns the cluster, for example to inject faults as `VSR.CRASH` does.
    #[must_use]
    pub fn cluster(&self) -> &Cluster<Store> {
        &self.cluster
    }

    /// Waits until there is a primary, and returns the usage text that `vsr-kv dev` prints at startup.
    ///
    /// # Errors
    /// Fails if no primary is elected.
    pub async fn banner(&self) -> Result<String, DevError> {
        let primary = self.cluster.primary().await?;
        let (place, fate) = match &self.data {
            Some(data) => (format!("on {}", data.display()), "the data is kept for the next start"),
            None => ("in memory".to_owned(), "the data is then lost"),
        };
        let mut text = format!("Three replicas in this process, {place}:\n");
        for (replica, address) in self.cluster.ids().iter().zip(&self.addresses) {
            let role = if *replica == primary { "primary" } else { "backup" };
            // Writing to a String cannot fail.
            let _ = writeln!(text, "  replica {}  redis-cli -p {}  {role}", replica.0, address.port());
        }
        if let Some(page) = self.page {
            let _ = writeln!(text, "\nLive page:  http://{page}/");
        }
        let port = self.addresses.first().map_or(0, SocketAddr::port);
        let _ = write!(
            text,
            "\nEvery replica accepts reads and writes. Try these commands on any of them:\n  \
             redis-cli -p {port} VSR.STATUS       view, primary, op, commit and applied of each replica\n  \
             redis-cli -p {port} VSR.CRASH {0}      crashes the primary, and another takes over; undo with VSR.RESTART {0}\n  \
             redis-cli -p {port} VSR.PARTITION    cuts the primary off; undo with VSR.HEAL\n  \
             redis-cli -p {port} VSR.JOIN 3       starts a new replica; then VSR.ADD 3, VSR.PROMOTE 3, VSR.REMOVE 3\n\
             Press Ctrl-C to stop; {fate}.",
            primary.0
        );
        Ok(text)
    }

    /// Closes the connections, then stops the replicas.
    ///
    /// # Errors
    /// Fails if a replica had stopped by itself.
    pub async fn shutdown(mut self) -> Result<(), DevError> {
        self.stop.send_replace(true);
        while self.fronts.join_next().await.is_some() {}
        // A connection that did not close in time may still hold the cluster, which then stops with the
        // process.
        match Arc::into_inner(self.cluster) {
            Some(cluster) => Ok(cluster.shutdown().await?),
            None => Ok(()),
        }
    }
}

async fn listen(port: u16) -> Result<TcpListener, DevError> {
    sockets::listen((Ipv4Addr::LOCALHOST, port)).await.map_err(|error| match error.kind() {
        io::ErrorKind::AddrInUse => DevError::PortInUse { port },
        _ => DevError::Listen { port, error },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Moment, Operation, REPLY_BYTES_MAX, Reply};
    use vsr_actor::Payload;

    #[test]
    fn a_session_keeps_the_largest_replies_of_the_store() {
        let config = config();
        config.validate().expect("a valid configuration");
        // Few large values, and as many gaps and small ones as fit: the most bytes besides values.
        for (length, key_count) in
            [(REPLY_BYTES_MAX / 2 - 8, 2), (1, REPLY_BYTES_MAX / 9), (0, REPLY_BYTES_MAX / 8)]
        {
            let mut store = Store::default();
            let mut apply = |operation| store.apply(Moment::default(), &operation);
            if length > 0 {
                let (key, value) = ("k".into(), vec![b'v'; length].into());
                apply(Operation::SetIfMissing { key, value });
            }
            let reply = apply(Operation::GetMany { keys: vec!["k".into(); key_count] });
            assert!(matches!(reply, Reply::Array(_)), "{reply:?}");
            let mut bytes = Vec::new();
            reply.encode(&mut bytes);
            assert!(bytes.len() <= config.replicated.session_reply_bytes_max as usize);
            let more = apply(Operation::GetMany { keys: vec!["k".into(); key_count + 1] });
            assert!(matches!(more, Reply::Error(_)), "the reply was not the largest");
        }
    }
}
