//! A cluster without the type of its state machine, so that it is compiled only once.

use super::{
    generation::Generation,
    launching::{AnyHandle, Launch, Launcher},
    list::List,
    slot::Slot,
    storage::ReplicaStorage,
};
use crate::{
    ClusterError, Config, Health, ReplicaError, Status, Transport,
    client::endpoints::{Endpoints, endpoints},
    observe::Listeners,
    replica::builder::Place,
    transport::in_process::{InProcess, Network},
    util::clock::Clock,
};
use std::{
    path::PathBuf,
    sync::{Arc, atomic::Ordering::Relaxed},
};
use tokio::{runtime::Handle as Runtime, sync::mpsc, time::timeout};
use vsr_core::{Message, ReplicaId, StatusName, StopReason};

/// The settings of a [`ClusterBuilder`](super::ClusterBuilder).
#[derive(Default)]
pub(super) struct Options {
    pub(super) n: usize,
    pub(super) config: Config,
    pub(super) wrap: Option<Wrap>,
    pub(super) listeners: Listeners,
    pub(super) data_dir: Option<PathBuf>,
}

pub(super) struct AnyCluster {
    pub(super) config: Config,
    launcher: Box<dyn Launcher>,
    wrap: Option<Wrap>,
    listeners: Listeners,
    /// The members that the cluster was started with.
    founders: Vec<ReplicaId>,
    /// The members in each epoch that `members` has observed.
    generations: List<Generation>,
    pub(super) data_dir: Option<PathBuf>,
    pub(super) slots: List<Slot>,
    pub(super) network: Arc<Network>,
    pub(super) endpoints: Endpoints,
    clock: Clock,
    pub(super) runtime: Runtime,
}

type Wrap = Box<dyn Fn(ReplicaId, Box<dyn Transport>) -> Box<dyn Transport> + Send + Sync>;

type PeersChannel = (mpsc::Sender<Message>, mpsc::Receiver<Message>);

impl AnyCluster {
    pub(super) async fn start(
        options: Options,
        launcher: Box<dyn Launcher>,
        logs_results: bool,
    ) -> Result<Self, ClusterError> {
        let Options { n, config, wrap, listeners, data_dir } = options;
        config.validate()?;

        let mut members: Vec<_> =
            (0..u32::try_from(n).unwrap_or(u32::MAX).min(64)).map(ReplicaId).collect();
        config
            .core(ReplicaId(0), members.clone(), 0)
            .validate()
            .map_err(crate::ConfigError::Protocol)?;
        if let Some(directory) = &data_dir {
            let first = members[0];
            let known = ReplicaStorage::members_in(directory);
            let known =
                known.map_err(|error| ClusterError::Replica { id: first, error: error.into() })?;
            // The group may have been reconfigured since it was founded.
            members = if known.is_empty() { members } else { known };
        }

        let slots = List::of(Slot::new(data_dir.as_deref(), members[0], false));
        for id in &members[1..] {
            slots.push(Slot::new(data_dir.as_deref(), *id, false));
        }
        let mut cluster = Self {
            slots,
            endpoints: endpoints(members.iter().copied()),
            generations: List::of(Generation::of_founders(&members)),
            founders: members,
            data_dir,
            clock: config.clock(),
            config,
            launcher,
            wrap,
            listeners,
            network: Arc::new(Network::default()),
            runtime: Runtime::current(),
        };

        // Create all queues before the first replica starts, so that none of its messages is lost.
        let queues: Vec<_> = cluster.founders.iter().map(|id| cluster.connect(*id)).collect();
        for (index, (slot, queue)) in cluster.slots.iter().zip(queues).enumerate() {
            cluster.launch(index, slot, 0, queue).await?;
        }
        if let Ok(handle) = cluster.handle(cluster.founders[0]) {
            cluster.config.replicated = handle.limits();
            cluster.config.limits.operation_bytes_max = handle.operation_bytes_max();
        }

        // Forming usually takes microseconds, and spares the first request a wait. A timeout is not an error:
        // a custom transport may be slow, and requests report that.
        let formed = |statuses: &[Status]| {
            let forming = |Status { protocol, .. }: &Status| {
                let is_normal = protocol.status == StatusName::Normal;
                // The first operation of a group that logs results begins a new epoch.
                let is_new = protocol.op.0 <= 1 && !(is_normal && protocol.commit.0 == 1);
                protocol.status == StatusName::Bootstrapping || logs_results && is_new
            };
            (!statuses.iter().any(forming)).then_some(())
        };
        let _ = timeout(cluster.config.heartbeat_timeout, cluster.until(formed)).await;
        Ok(cluster)
    }

    pub(super) fn handle(&self, id: ReplicaId) -> Result<Arc<dyn AnyHandle>, ClusterError> {
        self.slot_of(id)?.state().handle.clone().ok_or(ClusterError::NotRunning { id })
    }

    /// Returns the latest members that any replica knows.
    pub(super) fn members(&self) -> &Generation {
        let handles = self.slots.iter().filter_map(|slot| slot.state().handle.clone());
        let newest = handles.map(|handle| handle.members().now).max_by_key(|now| now.epoch);
        if let Some(now) = newest.filter(|now| now.epoch > self.generations.last().epoch) {
            let mut ids: Vec<_> = now.everybody().map(|member| member.id).collect();
            ids.sort_unstable();
            self.generations.push(Generation { epoch: now.epoch, ids, voters: now.members.len() });
        }
        self.generations.last()
    }

    pub(super) fn statuses(&self) -> Vec<Status> {
        let status = |slot: &Slot| {
            let state = slot.state();
            state.handle.as_ref().map(|handle| handle.status()).or_else(|| state.last.clone())
        };
        self.slots.iter().filter(|slot| !slot.has_left()).filter_map(status).collect()
    }

    pub(super) async fn crash(&self, id: ReplicaId) -> Result<(), ClusterError> {
        let slot = self.slot_of(id)?;
        let _changing = slot.changing.lock().await;
        let handle = slot.state().handle.take().ok_or(ClusterError::NotRunning { id })?;
        self.network.disconnect(id);
        handle.crash().await;
        slot.state().last = Some(handle.status());
        Ok(())
    }

    pub(super) async fn restart(&self, id: ReplicaId) -> Result<(), ClusterError> {
        self.start_again(id).await?;
        // A concurrent `crash` is not an error.
        let Ok(mut status) = self.handle(id).map(|handle| handle.watch_status()) else {
            return Ok(());
        };
        let mut latest = status.latest();
        let arrived = async {
            loop {
                match latest.health {
                    Health::Failed(ReplicaError::Aborted) | Health::Stopped | Health::NotJoined => {
                        return Ok(());
                    }
                    Health::Failed(error) => return Err(ClusterError::Replica { id, error }),
                    Health::Running => {}
                }
                let protocol = &latest.protocol;
                if protocol.status == StatusName::Normal && protocol.applied == protocol.op {
                    return Ok(());
                }
                let Some(next) = status.next().await else { return Ok(()) };
                latest = next;
            }
        };
        // A replica without a quorum cannot catch up, so a timeout is not an error.
        timeout(self.config.heartbeat_timeout, arrived).await.unwrap_or(Ok(()))
    }

    pub(super) async fn start_again(&self, id: ReplicaId) -> Result<(), ClusterError> {
        let index = self.index_of(id)?;
        let slot = self.slot_of(id)?;
        let _changing = slot.changing.lock().await;
        let start = {
            let mut state = slot.state();
            if state.handle.as_ref().is_some_and(|handle| handle.status().health.is_running()) {
                return Err(ClusterError::Running { id });
            }
            // Drop the handle of a replica that stopped by itself.
            state.handle = None;
            state.starts += 1;
            state.starts
        };
        let peers = self.connect(id);
        let launched = self.launch(index, slot, start, peers).await;
        if launched.is_err() {
            self.network.disconnect(id);
        }
        launched
    }

    fn connect(&self, id: ReplicaId) -> PeersChannel {
        let (peers, queue) = mpsc::channel(self.config.mailboxes.peers);
        self.network.connect(id, peers.clone());
        (peers, queue)
    }

    async fn launch(
        &self,
        index: usize,
        slot: &Slot,
        start: u64,
        peers: PeersChannel,
    ) -> Result<(), ClusterError> {
        let id = slot.id;
        let transport: Box<dyn Transport> = Box::new(InProcess::new(id, self.network.clone()));
        let transport = match &self.wrap {
            Some(wrap) => wrap(id, transport),
            None => transport,
        };

        let joins = slot.joins.load(Relaxed);
        let launch = Launch {
            id,
            members: if joins { self.members().ids.clone() } else { self.founders.clone() },
            joins,
            config: self.config.clone(),
            transport,
            listeners: self.listeners.clone(),
            storage: &slot.storage,
            place: Place {
                endpoints: self.endpoints.clone(),
                index,
                clock: self.clock,
                peers,
                start,
            },
        };
        let handle = self.launcher.launch(launch).await;
        slot.state().handle = Some(handle.map_err(|error| ClusterError::Replica { id, error })?);
        Ok(())
    }

    pub(super) async fn shutdown(self) -> Result<(), ClusterError> {
        let handles: Vec<_> = self
            .slots
            .iter()
            .filter_map(|slot| Some((slot.id, slot.state().handle.take()?)))
            .collect();
        let mut result = Ok(());
        for (id, handle) in handles {
            let ended = match handle.end().await {
                Err(ReplicaError::Fenced(StopReason::Removed { .. })) => Ok(()),
                ended => ended,
            };
            result = result.and(ended.map_err(|error| ClusterError::Replica { id, error }));
        }
        result
    }

    pub(super) fn index_of(&self, id: ReplicaId) -> Result<usize, ClusterError> {
        let is_it = |slot: &Slot| slot.id == id && !slot.has_left();
        self.slots.iter().position(is_it).ok_or(ClusterError::NoSuchReplica { id })
    }

    pub(super) fn slot_of(&self, id: ReplicaId) -> Result<&Slot, ClusterError> {
        self.slots.iter().nth(self.index_of(id)?).ok_or(ClusterError::NoSuchReplica { id })
    }
}
