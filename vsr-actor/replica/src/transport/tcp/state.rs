//! The state that all tasks of one transport share.

use super::{
    AddressBook, ConnectionError, Delivery, TcpConfig,
    directory::Directory,
    handshake::{Hello, Identity, WANTS_ADDRESS},
    status::Peer,
};
use crate::{observe::TransportTelemetry, util::random::entropy};
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::{
    net::SocketAddr,
    sync::{Arc, atomic::AtomicBool},
};
use tokio::{
    runtime::Handle,
    task::{AbortHandle, JoinSet},
};
use tokio_util::sync::CancellationToken;
use vsr_core::ReplicaId;

/// The newcomers and their tasks, oldest first.
pub(super) type Newcomers = Vec<(Arc<Peer>, AbortHandle)>;

pub(super) struct TransportState {
    pub(super) config: TcpConfig,
    pub(super) identity: Identity,
    pub(super) directory: Arc<Directory>,
    /// Set while a local replica waits to join. It does not know the members yet, so any replica of its
    /// cluster may connect.
    pub(super) seeks_members: AtomicBool,
    pub(super) newcomers: Mutex<Newcomers>,
    /// The address of the listener.
    pub(super) local: SocketAddr,
    /// The peer tasks and the listener's task.
    pub(super) tasks: Mutex<JoinSet<()>>,
    pub(super) runtime: Handle,
    pub(super) book: Box<dyn AddressBook>,
    pub(super) telemetry: Arc<TransportTelemetry>,
    delivery: RwLock<Option<Delivery>>,
    /// Cancelled to stop dialling and accepting.
    pub(super) stop: CancellationToken,
}

impl TransportState {
    pub(super) fn new(config: TcpConfig, book: impl AddressBook, local: SocketAddr) -> Self {
        let telemetry = Arc::new(TransportTelemetry::new(config.cluster, config.id));
        let identity = Identity {
            cluster: config.cluster,
            group: config.group,
            id: config.id,
            // Not derived from the seed, because two runs must differ.
            boot: entropy(),
        };
        Self {
            config,
            identity,
            directory: Arc::default(),
            seeks_members: AtomicBool::new(false),
            newcomers: Mutex::default(),
            local,
            tasks: Mutex::default(),
            runtime: Handle::current(),
            book: Box::new(book),
            telemetry,
            delivery: RwLock::default(),
            stop: CancellationToken::new(),
        }
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks().spawn_on(task, &self.runtime);
    }

    pub(super) fn tasks(&self) -> MutexGuard<'_, JoinSet<()>> {
        self.tasks.lock()
    }

    pub(super) fn hello(&self, to: ReplicaId, dial: u64) -> Hello {
        let incarnation = self.directory.get(to).and_then(|peer| peer.queue.incarnation());
        self.identity.hello(to, incarnation, dial)
    }

    /// The hello of the side that was dialled.
    pub(super) fn welcome(&self, to: ReplicaId) -> Hello {
        self.hello(to, WANTS_ADDRESS)
    }

    pub(super) fn delivery(&self) -> Option<Delivery> {
        self.delivery.read().clone()
    }

    pub(super) fn deliver_to(&self, delivery: Delivery) {
        let former = self.delivery.write().replace(delivery);
        // The user's closure is dropped without the lock.
        drop(former);
    }

    /// Closes the queues. Each connection ends once it has written its queued messages.
    pub(super) fn close(&self) {
        self.stop.cancel();
        self.directory.peers().values().for_each(|known| known.peer.queue.close());
    }

    /// Reports the end of the connections whose tasks were aborted.
    pub(super) fn aborted(&self) {
        self.directory
            .peers()
            .values()
            .for_each(|known| known.peer.lost(ConnectionError::ShutDown));
    }
}
