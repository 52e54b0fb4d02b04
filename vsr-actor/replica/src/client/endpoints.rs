//! The list through which clients find the replicas of a group that run in this process.

use crate::guard::Guard;
use crate::{
    PrimaryHint, ReplicaError, RequestError,
    client::{SessionReady, activity::Activity, read_job::ReadJob},
    transport::missing::Sends,
    util::ordered_watch,
};
use std::{
    fmt,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::{sync::mpsc, time::Instant};
use vsr_core::{ReplicaId, ViewNumber};

/// The queues through which one replica receives requests and reads.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) id: ReplicaId,
    /// The queue for requests. `None` while the replica is not running.
    pub(crate) queue: Option<mpsc::Sender<SessionReady>>,
    /// The queue for reads. `None` while the replica is not running.
    pub(crate) reads: Option<mpsc::Sender<ReadJob>>,
    /// The latest view that the replica saw start, and its primary.
    pub(crate) started: Option<(ViewNumber, ReplicaId)>,
    /// The version of the state machine that is active, as far as the replica knows. It never decreases.
    /// `None` before the replica has a group.
    pub(crate) version: Option<u32>,
    /// Why the replica failed, until it is restarted.
    pub(crate) failed: Option<Arc<str>>,
    /// Present for an open connection of a remote client.
    pub(crate) activity: Option<Arc<Activity>>,
    /// That of a local replica of actors.
    pub(crate) guard: Weak<Guard>,
    /// Whether a local replica has a primary, and committed operations left to apply. No client waits for this, so a change wakes none.
    pub(crate) is_behind: Arc<AtomicBool>,
    /// How often a local replica has stopped. It reveals a restart between two looks at the list.
    pub(crate) stops: u64,
    /// Whether a task has ever begun to run the effects of a local replica.
    pub(crate) has_runner: Arc<AtomicBool>,
    /// Shows whether a local replica lacks a transport.
    pub(crate) sends: Arc<Sends>,
}

/// All replicas of a group in this process. A closed channel means that they have stopped permanently.
pub(crate) type Endpoints = ordered_watch::Sender<Vec<Endpoint>>;
pub(crate) type EndpointsView = ordered_watch::Receiver<Vec<Endpoint>>;

/// Returns the endpoint of a replica that is not running.
pub(crate) fn closed(id: ReplicaId) -> Endpoint {
    Endpoint {
        id,
        queue: None,
        reads: None,
        started: None,
        version: None,
        failed: None,
        activity: None,
        guard: Weak::new(),
        is_behind: Arc::default(),
        stops: 0,
        has_runner: Arc::default(),
        sends: Arc::default(),
    }
}

pub(crate) fn endpoints(ids: impl IntoIterator<Item = ReplicaId>) -> Endpoints {
    ordered_watch::Sender::new(ids.into_iter().map(closed).collect())
}

/// Returns the latest primary that any endpoint knows, or that the `only` endpoint of a client knows.
pub(super) fn primary_hint(endpoints: &[Endpoint], only: Option<usize>) -> Option<PrimaryHint> {
    let endpoints = only.map_or(endpoints, |index| &endpoints[index..=index]);
    latest(endpoints).map(|(view, replica)| PrimaryHint { replica, view })
}

/// The latest view that an open endpoint has seen start, and its primary.
pub(crate) fn latest(endpoints: &[Endpoint]) -> Option<(ViewNumber, ReplicaId)> {
    endpoints
        .iter()
        .filter(|endpoint| endpoint.queue.is_some())
        .filter_map(|endpoint| endpoint.started)
        .max()
}

/// The version of the state machine that is active, if a replica knows it.
pub(crate) fn version(endpoints: &[Endpoint]) -> Option<u32> {
    endpoints.iter().filter_map(|endpoint| endpoint.version).max()
}

/// Returns the next open replica after `current`, which is `current` itself if no other one is open.
pub(crate) fn next_open(
    current: usize,
    replicas: usize,
    open: impl Fn(usize) -> bool,
) -> Option<usize> {
    (1..=replicas).map(|step| (current + step) % replicas).find(|index| open(*index))
}

/// Returns the last progress of a transfer at an endpoint, or `since` if that is later.
pub(super) fn quiet_since(endpoint: &Endpoint, since: Instant) -> Instant {
    endpoint.activity.as_ref().map_or(since, |activity| activity.quiet_since(since))
}

/// Returns a replica that has failed, and the reason.
pub(crate) fn failure(endpoints: &[Endpoint]) -> Option<(ReplicaId, Arc<str>)> {
    endpoints.iter().find_map(|endpoint| Some((endpoint.id, endpoint.failed.clone()?)))
}

/// Returns whether a replica has no primary, and can never get one, because it has no transport.
pub(super) fn is_unconnected(endpoints: &[Endpoint]) -> bool {
    endpoints.iter().any(|endpoint| endpoint.started.is_none() && endpoint.sends.are_impossible())
}

/// Replaces a missing primary by its cause, if that is a missing transport.
pub(super) fn explain(error: RequestError, endpoints: &EndpointsView) -> RequestError {
    let lacks_transport = |endpoint: &Endpoint| endpoint.sends.are_all_dropped();
    match error {
        RequestError::NoPrimary { .. } if endpoints.borrow().iter().any(lacks_transport) => {
            RequestError::NO_SEND_VSR
        }
        other => other,
    }
}

/// Keeps a replica's endpoint open, and closes it when the replica's task exits for any reason.
pub(crate) struct EndpointGuard {
    endpoints: Endpoints,
    index: usize,
    /// The endpoint's queue, to recognise it.
    own: mpsc::WeakSender<SessionReady>,
    started: Option<(ViewNumber, ReplicaId)>,
    version: Option<u32>,
    is_behind: Arc<AtomicBool>,
}

impl EndpointGuard {
    pub(crate) fn open(
        endpoints: Endpoints,
        index: usize,
        id: ReplicaId,
        queue: mpsc::Sender<SessionReady>,
        reads: mpsc::Sender<ReadJob>,
    ) -> Self {
        let is_behind = Arc::<AtomicBool>::default();
        endpoints.send_modify(|endpoints| {
            let endpoint = &mut endpoints[index];
            endpoint.id = id;
            endpoint.failed = None;
            endpoint.is_behind = is_behind.clone();
        });

        let own = queue.downgrade();
        let keeper = Self { endpoints, index, own, started: None, version: None, is_behind };
        keeper.set(Some(queue), Some(reads));
        keeper
    }

    /// Notifies clients that a view has started.
    pub(crate) fn announce(&mut self, view: ViewNumber, primary: ReplicaId) {
        if self.started != Some((view, primary)) {
            self.started = Some((view, primary));
            self.endpoints
                .send_modify(|endpoints| endpoints[self.index].started = Some((view, primary)));
        }
    }

    pub(crate) fn set_behind(&self, is_behind: bool) {
        self.is_behind.store(is_behind, Ordering::Relaxed);
    }

    /// The runner of a cluster also serves the members that have joined after its start.
    pub(crate) fn has_runner(&self) -> bool {
        self.endpoints.borrow().iter().any(|endpoint| endpoint.has_runner.load(Ordering::Relaxed))
    }

    pub(crate) fn announce_guard(&self, guard: &Arc<Guard>) {
        self.endpoints.send_modify(|endpoints| endpoints[self.index].guard = Arc::downgrade(guard));
    }

    /// Notifies clients of the state machine's active version.
    pub(crate) fn announce_version(&mut self, version: Option<u32>) {
        if self.version < version {
            self.version = version;
            self.endpoints.send_modify(|endpoints| endpoints[self.index].version = version);
        }
    }

    /// Publishes the replica's error, if it has failed, so that clients can report it.
    pub(crate) fn ended(&self, error: Option<&ReplicaError>) {
        if let Some(error) = error {
            let reason: Arc<str> = error.to_string().into();
            self.endpoints.send_modify(|endpoints| endpoints[self.index].failed = Some(reason));
        }
    }

    fn set(&self, queue: Option<mpsc::Sender<SessionReady>>, reads: Option<mpsc::Sender<ReadJob>>) {
        let mut old = None;
        self.endpoints.send_modify(|endpoints| {
            let endpoint = &mut endpoints[self.index];
            endpoint.stops += u64::from(endpoint.queue.is_some());
            old = Some((
                std::mem::replace(&mut endpoint.queue, queue),
                std::mem::replace(&mut endpoint.reads, reads),
            ));
            endpoint.started = None;
        });
        // Dropping the last sender drops the queued notifications, whose `Drop` locks the session. Do that
        // outside the watch's lock, so that the two locks never nest.
        drop(old);
    }
}

impl Drop for EndpointGuard {
    fn drop(&mut self) {
        // Do not close an endpoint that the restarted replica has opened meanwhile.
        let own = self.own.upgrade().is_some_and(|own| {
            self.endpoints.borrow()[self.index]
                .queue
                .as_ref()
                .is_some_and(|queue| queue.same_channel(&own))
        });
        if own {
            self.set(None, None);
        }
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint")
            .field("id", &self.id)
            .field("open", &self.queue.is_some())
            .field("started", &self.started)
            .finish()
    }
}
