//! What a remote client knows about its group: which addresses to dial, and which connections to use.

use crate::{
    client::{
        SessionReady,
        endpoints::{Endpoints, closed},
        read_job::ReadJob,
        session::Session,
    },
    observe::{ClientEvent, ClientTelemetry},
    remote::wire::{Failure, GroupStatus, Welcome},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
};
use tokio::sync::{Notify, mpsc};
use tokio_util::sync::CancellationToken;
use vsr_core::{ClusterId, GroupId, ReplicaId};

/// The id of an endpoint that has no connection.
const NO_REPLICA: ReplicaId = ReplicaId(u32::MAX);

/// What a dialer connects to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Address {
    Tcp(String),
    Custom(ReplicaId),
}

pub(super) struct Directory<R> {
    known: Mutex<Known>,
    /// One endpoint per open connection. A closed one is reused.
    pub(super) endpoints: Endpoints<R>,
    /// Set as soon as the first connection has told the group's limits.
    pub(super) session: OnceLock<Arc<Session<R>>>,
    /// Notified when the [wanted](Self::wanted) addresses may have changed.
    pub(super) addresses_changed: Notify,
    /// Notified when an attempt to connect has ended.
    pub(super) attempted: Notify,
    pub(super) telemetry: Arc<ClientTelemetry>,
}

struct Known {
    /// Never empty.
    seeds: Vec<Address>,
    cluster: Option<ClusterId>,
    /// The first handshake, with the status that has the newest membership.
    group: Option<Welcome>,
    /// By the index of their endpoints.
    connections: BTreeMap<usize, Connection>,
    /// The last failure of each address, until it connects.
    failures: BTreeMap<Address, Failure>,
}

struct Connection {
    address: Address,
    replica: ReplicaId,
    /// Cancelled when its group is replaced.
    outdated: CancellationToken,
}

/// An open connection's entry in the directory. Dropping it closes the endpoint.
pub(super) struct Entry<'a, R> {
    directory: &'a Directory<R>,
    index: usize,
    pub(super) outdated: CancellationToken,
}

pub(super) type Queues<R> = (mpsc::Sender<SessionReady<R>>, mpsc::Sender<ReadJob>);

impl<R> Directory<R> {
    pub(super) fn new(
        seeds: Vec<Address>,
        cluster: Option<ClusterId>,
        telemetry: Arc<ClientTelemetry>,
    ) -> Self {
        let known =
            Known { seeds, cluster, group: None, connections: BTreeMap::new(), failures: BTreeMap::new() };
        Self {
            known: Mutex::new(known),
            endpoints: Endpoints::new(vec![closed(NO_REPLICA)]),
            session: OnceLock::new(),
            addresses_changed: Notify::new(),
            attempted: Notify::new(),
            telemetry,
        }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        // No user code runs under this lock.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the addresses to stay connected to. The seeds are kept, because their names may lead to new
    /// members later.
    pub(super) fn wanted(&self) -> BTreeSet<Address> {
        let known = &mut *self.known();
        let is_seed =
            |id| known.connections.values().any(|it| it.replica == id && known.seeds.contains(&it.address));
        let members = known.group.iter().flat_map(|group| &group.status.members).filter(|it| !is_seed(it.id));
        let learned = members.filter_map(|member| match known.seeds[0] {
            Address::Tcp(_) => member.address.clone().map(Address::Tcp),
            Address::Custom(_) => Some(Address::Custom(member.id)),
        });
        let mut wanted: BTreeSet<_> = known.seeds.iter().cloned().chain(learned).collect();
        // A member's port may know no address for it, although the client has reached it.
        let is_member = |id| known.group.iter().flat_map(|it| &it.status.members).any(|it| it.id == id);
        let kept = known.connections.values().filter(|it| is_member(it.replica) && !is_seed(it.replica));
        wanted.extend(kept.map(|it| it.address.clone()));
        known.failures.retain(|address, _| wanted.contains(address));
        wanted
    }

    /// Returns the first handshake, or else the last failure of each seed.
    pub(super) fn progress(&self) -> Result<Welcome, Vec<(Address, Option<Failure>)>> {
        let known = self.known();
        let failures = known.seeds.iter().map(|seed| (seed.clone(), known.failures.get(seed).cloned()));
        known.group.clone().ok_or_else(|| failures.collect())
    }

    pub(super) fn failed(&self, address: &Address, failure: Failure) {
        let before = {
            let mut known = self.known();
            let before = known.failures.insert(address.clone(), failure.clone());
            self.explain(&known);
            before
        };
        let (is_new, address) = (before.as_ref() != Some(&failure), address.to_string());
        self.telemetry.report(&match failure {
            Failure { is_refusal: true, reason } if is_new => ClientEvent::Refused { address, reason },
            Failure { reason, .. } => ClientEvent::DialFailed { address, reason },
        });
        self.attempted.notify_one();
    }

    /// Opens an endpoint for a connection, if it leads to the client's group.
    pub(super) fn open(
        &self,
        address: &Address,
        welcome: &Welcome,
        queues: Queues<R>,
    ) -> Result<Entry<'_, R>, Failure> {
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
            self.endpoints.send_modify(|endpoints| endpoints.iter_mut().for_each(|it| it.version = None));
            failed = self.session.get().map(|session| session.change_group());
            known.group = None;
        }
        known.cluster = Some(welcome.cluster);
        known.group.get_or_insert_with(|| welcome.clone());
        known.failures.remove(address);
        let index = (0..).find(|index| !known.connections.contains_key(index)).unwrap_or_default();
        let (outdated, replica) = (CancellationToken::new(), welcome.replica);
        let connection = Connection { address: address.clone(), replica, outdated: outdated.clone() };
        known.connections.insert(index, connection);
        self.explain(&known);
        self.endpoints.send_modify(|endpoints| {
            endpoints.resize_with(endpoints.len().max(index + 1), || closed(NO_REPLICA));
            let endpoint = &mut endpoints[index];
            (endpoint.id, endpoint.queue, endpoint.reads) = (replica, Some(queues.0), Some(queues.1));
            endpoint.started = welcome.status.started;
            endpoint.version = endpoint.version.max(Some(welcome.status.version));
        });
        drop(known);
        drop(old_queues);
        if is_replaced {
            self.telemetry.report(&ClientEvent::GroupReplaced { address: address.to_string() });
        }
        failed.into_iter().flat_map(|released| released.errors).for_each(|(to, error)| to.send(Err(error)));
        let entry = Entry { directory: self, index, outdated };
        entry.update(&welcome.status);
        self.attempted.notify_one();
        Ok(entry)
    }

    /// Tells the session whether a refusal is the reason for having no connection.
    fn explain(&self, known: &Known) {
        let refusal = known.failures.iter().find(|(_, it)| it.is_refusal && known.connections.is_empty());
        if let Some(session) = self.session.get() {
            session.set_refused(refusal.map(|(address, failure)| format!("{address}: {}", failure.reason)));
        }
    }

    /// Returns the queues, which must be dropped without a lock.
    fn close_endpoint(&self, index: usize) -> Option<Queues<R>> {
        let mut queues = None;
        self.endpoints.send_modify(|endpoints| {
            let endpoint = &mut endpoints[index];
            (endpoint.id, endpoint.started) = (NO_REPLICA, None);
            queues = endpoint.queue.take().zip(endpoint.reads.take());
        });
        queues
    }
}

impl Known {
    /// Checks a handshake, and returns whether its group replaces the one that the client has used.
    fn check(&self, welcome: &Welcome) -> Result<bool, Failure> {
        let (cluster, group): (ClusterId, GroupId) = (welcome.cluster, welcome.group);
        if let Some(own) = self.cluster.filter(|own| *own != cluster) {
            return Err(Failure::refusal(format!(
                "the replica belongs to {cluster}, but this client to {own}: check the address, or create a new \
                 client if the group was restored"
            )));
        }
        let Some(known) = &self.group else { return Ok(false) };
        if known.group != group {
            let own = known.group;
            return Err(Failure::refusal(format!(
                "the replica belongs to {group}, but this client to {own}"
            )));
        }
        if known.status.is_same_group(&welcome.status) {
            return Ok(false);
        }
        if welcome.status.replaces(&known.status) {
            return Ok(true);
        }
        Err(Failure::refusal(
            "the replica has the same cluster id, but belongs to another group: check the address, or create a \
             new client if the group was founded again",
        ))
    }
}

impl<R> Entry<'_, R> {
    /// Records a new status of the connection's replica.
    pub(super) fn update(&self, status: &GroupStatus) {
        let known = &mut *self.directory.known();
        let Some(group) = known.group.as_mut().filter(|_| !self.outdated.is_cancelled()) else { return };
        if status.epoch > group.status.epoch {
            group.status = status.clone();
        } else if status.epoch == group.status.epoch {
            // Replicas may know different addresses. The first one is kept, so that they do not alternate.
            let members = group.status.members.iter_mut().zip(&status.members);
            members
                .filter(|(old, _)| old.address.is_none())
                .for_each(|(old, new)| old.address = new.address.clone());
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
