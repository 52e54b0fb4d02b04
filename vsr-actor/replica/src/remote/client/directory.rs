//! What a remote client knows about its group: which addresses to dial, and which connections to use.

use crate::{
    client::{
        SessionReady,
        activity::Activity,
        endpoints::{Endpoints, closed},
        read_job::ReadJob,
        session::Session,
        source::Stamp,
    },
    observe::{ClientEvent, ClientTelemetry},
    remote::{
        frames::TIMEOUT,
        wire::{CloseReason, GroupStatus, MemberInfo, Welcome},
    },
};
use parking_lot::{Mutex, MutexGuard};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;
use vsr_core::{ClusterId, GroupId, ReplicaId};

/// The id of an endpoint that has no connection.
pub(super) const NO_REPLICA: ReplicaId = ReplicaId(u32::MAX);

/// What a dialer connects to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Address {
    Tcp(String),
    Custom(ReplicaId),
}

pub(super) struct Directory<R> {
    known: Mutex<Known>,
    /// One endpoint per open connection. A closed one is reused.
    pub(super) endpoints: Endpoints,
    pub(super) session: Arc<Session<R>>,
    /// Notified when the [wanted](Self::wanted) addresses may have changed.
    pub(super) addresses_changed: Notify,
    /// Notified when an attempt to connect has ended.
    pub(super) attempted: Notify,
    pub(super) telemetry: Arc<ClientTelemetry>,
}

#[derive(Default)]
struct Known {
    /// Never empty.
    seeds: Vec<Address>,
    cluster: Option<ClusterId>,
    /// The first handshake, with the status that has the newest membership.
    group: Option<Welcome>,
    /// By the index of their endpoints.
    connections: BTreeMap<usize, ConnectionInfo>,
    /// The members as each replica has last described them, in the newest epoch. Their addresses may differ.
    reports: BTreeMap<ReplicaId, Vec<MemberInfo>>,
    /// The last failure of each address, until it connects.
    failures: BTreeMap<Address, CloseReason>,
    /// The wanted addresses that have led to the group at some time.
    proven: BTreeSet<Address>,
}

struct ConnectionInfo {
    address: Address,
    replica: ReplicaId,
    /// Cancelled when its group is replaced.
    outdated: CancellationToken,
}

/// An open connection's entry in the directory. Dropping it closes the endpoint.
pub(super) struct Entry<'a, R> {
    directory: &'a Directory<R>,
    index: usize,
    replica: ReplicaId,
    pub(super) outdated: CancellationToken,
    pub(super) activity: Arc<Activity>,
}

pub(super) type Queues = (mpsc::Sender<SessionReady>, mpsc::Sender<ReadJob>);

impl<R> Directory<R> {
    pub(super) fn new(
        seeds: Vec<Address>,
        cluster: Option<ClusterId>,
        (endpoints, session): (Endpoints, Arc<Session<R>>),
        telemetry: Arc<ClientTelemetry>,
    ) -> Self {
        let known = Mutex::new(Known { seeds, cluster, ..Known::default() });
        Self {
            known,
            endpoints,
            session,
            addresses_changed: Notify::new(),
            attempted: Notify::new(),
            telemetry,
        }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        // No user code runs under this lock.
        self.known.lock()
    }

    /// Returns the addresses to stay connected to. The seeds are kept, because their names may lead to new
    /// members later.
    pub(super) fn wanted(&self) -> BTreeSet<Address> {
        let known = &mut *self.known();
        let mut wanted: BTreeSet<_> = known.seeds.iter().cloned().collect();
        for MemberInfo { id, .. } in known.members() {
            let connected =
                || known.connections.values().filter(|it| it.replica == *id).map(|it| &it.address);
            match connected().find(|it| known.seeds.contains(it)).or(connected().next()) {
                Some(address) => wanted.extend([address.clone()]),
                None if matches!(known.seeds[0], Address::Custom(_)) => {
                    wanted.extend([Address::Custom(*id)])
                }
                None => {
                    let reported = known.reports.values().flatten().filter(|it| it.id == *id);
                    wanted.extend(reported.filter_map(|it| it.address.clone().map(Address::Tcp)));
                }
            }
        }
        known.failures.retain(|address, _| wanted.contains(address));
        known.proven.retain(|address| wanted.contains(address));
        wanted
    }

    pub(super) fn seeds(&self) -> Vec<Address> {
        self.known().seeds.clone()
    }

    /// Returns the seeds that may lead to more members, as a load balancer does. There are none while the client
    /// is connected to a majority, because one of those is in every quorum.
    pub(super) fn seeds_to_probe(&self) -> Vec<Address> {
        let known = self.known();
        let connected = known.members().iter().filter(|it| known.is_connected_to(it.id)).count();
        let works = |seed: &&Address| known.connections.values().any(|it| it.address == **seed);
        known
            .seeds
            .iter()
            .filter(|_| connected * 2 <= known.members().len())
            .filter(works)
            .cloned()
            .collect()
    }

    pub(super) fn is_connected_to(&self, replica: ReplicaId) -> bool {
        self.known().is_connected_to(replica)
    }

    /// Returns `None` after the first handshake, and until then the last failure of each seed.
    pub(super) fn attempts(&self) -> Option<Vec<(Address, Option<CloseReason>)>> {
        let known = self.known();
        let failures =
            known.seeds.iter().map(|seed| (seed.clone(), known.failures.get(seed).cloned()));
        known.group.is_none().then(|| failures.collect())
    }

    /// Returns an address and its reason if the client has no connection because it is refused.
    pub(super) fn refusal(&self) -> Option<(Address, String)> {
        self.known().refusal()
    }

    pub(super) fn failed(&self, address: &Address, failure: CloseReason) {
        let before = {
            let mut known = self.known();
            let before = known.failures.insert(address.clone(), failure.clone());
            self.explain(&known);
            before
        };
        let (is_new, address) = (before.as_ref() != Some(&failure), address.to_string());
        self.telemetry.report(&match failure {
            CloseReason { is_refusal: true, reason } if is_new => {
                ClientEvent::Refused { address, reason }
            }
            CloseReason { reason, .. } => ClientEvent::DialFailed { address, reason },
        });
        self.attempted.notify_one();
    }

    /// Opens an endpoint for a connection, if it leads to the client's group.
    pub(super) fn open(
        &self,
        address: &Address,
        welcome: &Welcome,
        queues: Queues,
    ) -> Result<Entry<'_, R>, CloseReason> {
        let mut known = self.known();
        let is_replaced = known.check(welcome)?;
        let mut old_queues = Vec::new();
        let mut failed = None;
        if is_replaced {
            // Both happen before the new endpoint opens, so no request of the old session reaches it.
            for (index, connection) in std::mem::take(&mut known.connections) {
                connection.outdated.cancel();
                old_queues.push(self.close_endpoint(index));
            }
            self.endpoints
                .send_modify(|endpoints| endpoints.iter_mut().for_each(|it| it.version = None));
            failed = Some(self.session.change_group());
            known.group = None;
            known.reports.clear();
        }
        if known.group.is_none() {
            self.session.set_limits(welcome.window as usize, welcome.operation_bytes_max);
        }
        known.cluster = Some(welcome.cluster);
        known.group.get_or_insert_with(|| welcome.clone());
        known.failures.remove(address);
        known.proven.insert(address.clone());
        let activity = Arc::new(Activity::default());
        let index = (0..).find(|index| !known.connections.contains_key(index)).unwrap_or_default();
        let (outdated, replica) = (CancellationToken::new(), welcome.replica);
        let connection =
            ConnectionInfo { address: address.clone(), replica, outdated: outdated.clone() };
        known.connections.insert(index, connection);
        self.explain(&known);
        self.endpoints.send_modify(|endpoints| {
            endpoints.resize_with(endpoints.len().max(index + 1), || closed(NO_REPLICA));
            let endpoint = &mut endpoints[index];
            (endpoint.id, endpoint.queue, endpoint.reads) =
                (replica, Some(queues.0), Some(queues.1));
            (endpoint.started, endpoint.activity) =
                (welcome.status.started, Some(activity.clone()));
            endpoint.version = endpoint.version.max(Some(welcome.status.version));
        });
        drop(known);
        drop(old_queues);
        if is_replaced {
            self.telemetry.report(&ClientEvent::GroupReplaced { address: address.to_string() });
        }
        failed
            .into_iter()
            .flat_map(|released| released.errors)
            .for_each(|(to, error)| to.send(Err(error)));
        let entry = Entry { directory: self, index, replica, outdated, activity };
        entry.update(&welcome.status);
        self.attempted.notify_one();
        Ok(entry)
    }

    /// Tells the session whether a refusal is the reason for having no connection.
    fn explain(&self, known: &Known) {
        self.session
            .set_refused(known.refusal().map(|(address, reason)| format!("{address}: {reason}")));
    }

    /// Returns the queues, which must be dropped without a lock.
    fn close_endpoint(&self, index: usize) -> Option<Queues> {
        let mut queues = None;
        self.endpoints.send_modify(|endpoints| {
            let endpoint = &mut endpoints[index];
            (endpoint.id, endpoint.started, endpoint.activity) = (NO_REPLICA, None, None);
            queues = endpoint.queue.take().zip(endpoint.reads.take());
        });
        queues
    }
}

impl Known {
    fn members(&self) -> &[MemberInfo] {
        self.group.as_ref().map_or(&[], |group| &group.status.members)
    }

    fn is_connected_to(&self, replica: ReplicaId) -> bool {
        self.connections.values().any(|it| it.replica == replica)
    }

    /// A refusal is the cause only if most addresses give one. Otherwise an address is outdated, and the group
    /// is down.
    fn refusal(&self) -> Option<(Address, String)> {
        let asked: BTreeSet<_> = if self.proven.is_empty() {
            self.seeds.iter().collect()
        } else {
            self.proven.iter().collect()
        };
        let refusals: Vec<_> = self
            .failures
            .iter()
            .filter(|(address, it)| it.is_refusal && asked.contains(address))
            .collect();
        let is_cause = self.connections.is_empty() && refusals.len() * 2 > asked.len();
        is_cause.then(|| (refusals[0].0.clone(), refusals[0].1.reason.clone()))
    }

    /// Checks a handshake, and returns whether its group replaces the one that the client has used.
    fn check(&self, welcome: &Welcome) -> Result<bool, CloseReason> {
        let (cluster, group): (ClusterId, GroupId) = (welcome.cluster, welcome.group);
        if let Some(own) = self.cluster.filter(|own| *own != cluster) {
            return Err(CloseReason::refusal(format!(
                "the replica belongs to {cluster}, but this client to {own}: check the address, or create a new \
                 client if the group was restored"
            )));
        }
        let Some(known) = &self.group else { return Ok(false) };
        if known.group != group {
            let own = known.group;
            return Err(CloseReason::refusal(format!(
                "the replica belongs to {group}, but this client to {own}"
            )));
        }
        if known.status.is_same_group(&welcome.status) {
            return Ok(false);
        }
        if welcome.status.replaces(&known.status) {
            return Ok(true);
        }
        Err(CloseReason::refusal(
            "the replica has the same cluster id, but belongs to another group: check the address, or create a \
             new client if the group was founded again",
        ))
    }
}

impl<R> Entry<'_, R> {
    /// Returns whether another connection may still bring the reply to a request.
    pub(super) fn another_may_answer(&self, stamp: Stamp, number: u64) -> bool {
        let endpoints = self.directory.endpoints.borrow();
        let mut all = endpoints.iter().filter_map(|endpoint| endpoint.activity.as_ref());
        all.any(|it| !Arc::ptr_eq(it, &self.activity) && it.may_answer(stamp, number, TIMEOUT))
    }

    /// Records a new status of the connection's replica.
    pub(super) fn update(&self, status: &GroupStatus) {
        let known = &mut *self.directory.known();
        let Some(group) = known.group.as_mut().filter(|_| !self.outdated.is_cancelled()) else {
            return;
        };
        if status.epoch > group.status.epoch {
            group.status = status.clone();
            known.reports.clear();
        }
        if status.epoch == group.status.epoch {
            known.reports.insert(self.replica, status.members.clone());
        }
        self.directory.endpoints.send_if_modified(|endpoints| {
            let endpoint = &mut endpoints[self.index];
            let before = (endpoint.started, endpoint.version);
            (endpoint.started, endpoint.version) =
                (status.started, endpoint.version.max(Some(status.version)));
            before != (endpoint.started, endpoint.version)
        });
        self.directory.addresses_changed.notify_one();
    }
}

impl<R> Drop for Entry<'_, R> {
    fn drop(&mut self) {
        let _queues = {
            let mut known = self.directory.known();
            // The index of an outdated connection may already belong to another one.
            if self.outdated.is_cancelled() {
                return;
            }
            known.connections.remove(&self.index);
            self.directory.close_endpoint(self.index)
        };
        self.directory.addresses_changed.notify_one();
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => f.write_str(address),
            Self::Custom(id) => id.fmt(f),
        }
    }
}
