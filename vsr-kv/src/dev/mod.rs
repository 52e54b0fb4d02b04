//! `vsr-kv dev`: three replicas in one process, each with its own Redis port.

mod console;

pub use crate::app::config;
pub use vsr_server::dev::{DevError, REPLICAS};

use crate::app;
use crate::group::{AnyGroup, Front, InProcess};
use crate::server::{Settings, serve};
use crate::store::Store;
use std::{io, net::SocketAddr, path::PathBuf, sync::Arc};
use tokio::{sync::watch, task::JoinSet};
use vsr_actor::{Cluster, Config, ReplicaId, observe::prometheus::Metrics};
use vsr_server::{dev::listen_for_all, sockets};

/// A running development group.
#[derive(Debug)]
pub struct Dev {
    pub(crate) group: vsr_server::dev::Dev<Store>,
    cluster: Arc<Cluster<Store>>,
    addresses: Arc<[SocketAddr]>,
    fronts: JoinSet<io::Result<()>>,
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
        let listeners = listen_for_all(port).await?;
        let addresses: Arc<[_]> = listeners.iter().map(|(_, address)| *address).collect();
        let (deadline, ports) = (config.client.deadline, addresses.clone());
        let server = app::server().config(config).console("SET key value", "INCR page:writes");
        let server = server.route("/ask", move |_, text| console::answer(ports.clone(), text));
        let group = server.start_dev(data).await?;
        let (cluster, mut fronts) = (group.cluster(), JoinSet::new());
        let (stop, stopped) = watch::channel(false);
        // If members were removed, several ports lead to the same replica.
        for ((listener, _), replica) in listeners.into_iter().zip(cluster.ids().iter().cycle()) {
            let client = cluster.client_at(*replica)?;
            let front =
                Front::new(AnyGroup::new(InProcess(cluster.clone())), *replica, &client, deadline);
            fronts.spawn(serve(listener, front, settings.clone(), stopped.clone()));
        }
        Ok(Self { group, cluster, addresses, fronts, stop })
    }

    /// Serves the live page on `port` of the loopback interface, or on a free port if it is 0, and returns
    /// the address.
    ///
    /// The page shows the replicas, and can crash, pause and partition them. It shows latency only if
    /// `metrics` is given.
    ///
    /// # Errors
    /// Fails if the port cannot be bound.
    pub async fn open_page(
        &mut self,
        port: u16,
        metrics: Option<Metrics>,
    ) -> Result<SocketAddr, DevError> {
        self.group.open_page(Some(port), metrics).await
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
        let port = self.addresses.first().map_or(0, SocketAddr::port);
        let hints = |ReplicaId(primary)| {
            format!(
                "Every replica accepts reads and writes. Try these commands on any of them:\n  \
                 redis-cli -p {port} VSR.STATUS       view, primary, op, commit and applied of each replica\n  \
                 redis-cli -p {port} VSR.CRASH {primary}      crashes the primary, and another takes over; undo with VSR.RESTART {primary}\n  \
                 redis-cli -p {port} VSR.PARTITION    cuts the primary off; undo with VSR.HEAL\n  \
                 redis-cli -p {port} VSR.JOIN 3       starts a new replica; then VSR.ADD 3, VSR.PROMOTE 3, VSR.REMOVE 3\n"
            )
        };
        self.group
            .banner(&|index| format!("redis-cli -p {}", self.addresses[index].port()), &hints)
            .await
    }

    /// Closes the connections, then stops the replicas.
    ///
    /// # Errors
    /// Fails if a replica had stopped by itself.
    pub async fn shutdown(mut self) -> Result<(), DevError> {
        self.stop.send_replace(true);
        while self.fronts.join_next().await.is_some() {}
        drop(self.cluster);
        self.group.shutdown().await
    }
}
