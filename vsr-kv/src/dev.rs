//! `vsr-kv dev`: three replicas in one process, each behind a port of its own.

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

/// How many replicas there are.
pub const REPLICAS: usize = 3;

/// Why the development group does not run.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DevError {
    /// Another program listens there.
    #[error(
        "port {port} of 127.0.0.1 is in use: end the program that listens there, or choose other ports with --port"
    )]
    PortInUse {
        /// Where.
        port: u16,
    },
    /// The port cannot be used for another reason.
    #[error("cannot listen on port {port} of 127.0.0.1: {error}")]
    Listen {
        /// Where.
        port: u16,
        /// Why.
        error: io::Error,
    },
    /// The group does not start, or a replica had stopped by itself.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
}

/// The configuration of a group behind front-ends: few sessions that keep much.
///
/// All connections of a front-end share one session, so there are as many sessions as front-ends. What each keeps for requests that are sent
/// again after a failover is to be enough for every reply the store can give, which is [`REPLY_BYTES_MAX`](crate::store::REPLY_BYTES_MAX)
/// and a little for lengths: a reply that is not kept is an unknown outcome for the client that asked.
#[must_use]
pub fn config() -> Config {
    let mut config = Config::default();
    config.replicated.sessions_max = 64;
    // All connections of a front-end share its session: as many commands may be under way as a thousand deep pipelines have.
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
    /// Nothing: in memory.
    data: Option<PathBuf>,
    fronts: JoinSet<io::Result<()>>,
    journal: Journal,
    /// Where the page is, if there is one.
    page: Option<SocketAddr>,
    stop: watch::Sender<bool>,
}

impl Dev {
    /// Listens on `port` and the two ports after it (on any free ports, if it is 0), then starts the replicas, on directories in `data`
    /// or in memory.
    ///
    /// # Errors
    /// See [`DevError`]; nothing runs then.
    pub async fn start(
        port: u16,
        data: Option<PathBuf>,
        config: Config,
        mut settings: Settings,
    ) -> Result<Self, DevError> {
        settings.connections_max = sockets::places(REPLICAS, settings.connections_max);
        // All ports before the first replica: a group of which one front-end is missing would be a trap.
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
        // Where members have left, several ports lead to one replica.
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

    /// Shows the group in browsers of this machine, at `port` or at any free one if it is 0: what each replica does, and what clients notice when
    /// one is crashed, paused or cut off there. How long clients wait is shown if the `metrics` of this process are given. Where it is.
    ///
    /// # Errors
    /// The port cannot be used.
    pub async fn open_page(&mut self, port: u16, metrics: Option<Metrics>) -> Result<SocketAddr, DevError> {
        let listener = listen(port).await?;
        let address = listener.local_addr().map_err(|error| DevError::Listen { port, error })?;
        let live = Live::new(self.journal.clone(), metrics.clone(), None);
        let first = self.cluster.ids()[0];
        live.show(AnyGroup::new(InProcess(self.cluster.clone())), first);
        let site = page::site(self.cluster.clone(), self.addresses.clone(), live.clone(), metrics);
        let mut stopped = self.stop.subscribe();
        self.fronts.spawn(async move {
            // An error means that nobody is left who could say so.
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

    /// Where the replicas listen, in the order of their numbers.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// The group, to do to it what clients can do with `VSR.CRASH` and its kind.
    #[must_use]
    pub fn cluster(&self) -> &Cluster<Store> {
        &self.cluster
    }

    /// What a person should know who has just started it. Waits until there is a primary.
    ///
    /// # Errors
    /// There is no primary.
    pub async fn banner(&self) -> Result<String, DevError> {
        let primary = self.cluster.primary().await?;
        let (place, fate) = match &self.data {
            Some(data) => (format!("on {}", data.display()), "it goes on there when it is started again"),
            None => ("in memory".to_owned(), "the data goes with it"),
        };
        let mut text = format!("Three replicas in this process, {place}:\n");
        for (replica, address) in self.cluster.ids().iter().zip(&self.addresses) {
            let role = if *replica == primary { "primary" } else { "backup" };
            // Writing to a String cannot fail.
            let _ = writeln!(text, "  replica {}  redis-cli -p {}  {role}", replica.0, address.port());
        }
        if let Some(page) = self.page {
            let _ = writeln!(text, "\nSee it work, and see it fail:  http://{page}/");
        }
        let port = self.addresses.first().map_or(0, SocketAddr::port);
        let _ = write!(
            text,
            "\nEach takes reads and writes. Hurt it, from any of them:\n  \
             redis-cli -p {port} VSR.STATUS       view, primary, op, commit and applied of each replica\n  \
             redis-cli -p {port} VSR.CRASH {0}      the primary dies, the others take over; VSR.RESTART {0}\n  \
             redis-cli -p {port} VSR.PARTITION    the primary is cut off; VSR.HEAL\n  \
             redis-cli -p {port} VSR.JOIN 3       a new replica asks to join; VSR.ADD 3, VSR.PROMOTE 3, VSR.REMOVE 3\n\
             Ctrl-C ends it; {fate}.",
            primary.0
        );
        Ok(text)
    }

    /// Ends the connections, then the replicas.
    ///
    /// # Errors
    /// A replica had stopped by itself.
    pub async fn shutdown(mut self) -> Result<(), DevError> {
        self.stop.send_replace(true);
        while self.fronts.join_next().await.is_some() {}
        // A connection that did not end in time may hold the group; it dies with the process then.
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
