//! Observers: event handlers that the application provides.

use super::{EVENTS, Event, common::Lazy};
use crate::{
    ReplicaError,
    observe::{Definition, Record},
    util::panics::caught,
};
use std::sync::Arc;
use tracing::Level;

/// Receives the events of the replicas that it is attached to. Attach one with
/// [`ReplicaBuilder::observer`](crate::ReplicaBuilder::observer) or
/// [`ClusterBuilder::observer`](crate::ClusterBuilder::observer). Any function that takes a [`Record`] is an
/// observer:
///
/// ```
/// use std::sync::atomic::{AtomicU64, Ordering};
/// use std::sync::Arc;
/// use vsr_replica::{observe::Event, prelude::*};
///
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let committed = Arc::new(AtomicU64::new(0));
/// let seen = committed.clone();
/// let cluster = Cluster::builder(3, Counter::default)
///     .observer(move |record: &Record<'_>| {
///         if let Event::CommitAdvanced { operations_committed, .. } = record.event {
///             seen.fetch_add(*operations_committed, Ordering::Relaxed);
///         }
///     })
///     .start()
///     .await?;
/// cluster.client().request(5).await?;
/// cluster.await_convergence().await?;
/// assert!(committed.load(Ordering::Relaxed) >= 3, "at least once on each replica");
/// # Ok(cluster.shutdown().await?)
/// # }
/// ```
///
/// An observer is called on the replica's task, in the order of the events. It must not block, because that
/// delays heartbeats. If it is attached to several replicas, it may be called from several threads at once.
/// If it panics, the replica does not call it again, and stops with
/// [`ReplicaError::Callback`](crate::ReplicaError::Callback) for `observe`.
pub trait Observer: Send + Sync + 'static {
    /// Handles one event.
    fn observe(&self, record: &Record<'_>);

    /// Returns whether this observer wants events of this kind. It is called once for each definition when a
    /// replica starts, and unwanted events are never passed to it. The default accepts all events.
    fn wants(&self, definition: &'static Definition) -> bool {
        let _ = definition;
        true
    }
}

impl<F: Fn(&Record<'_>) + Send + Sync + 'static> Observer for F {
    fn observe(&self, record: &Record<'_>) {
        self(record);
    }
}

/// The receivers of a replica's events.
#[derive(Clone, Default)]
pub(crate) struct Listeners {
    pub(crate) observers: Vec<Arc<dyn Observer>>,
    /// Disables all telemetry, including tracing and metrics.
    pub(crate) off: bool,
}

/// The observers of one replica.
#[derive(Default)]
pub(super) struct Observers {
    attached: Vec<Attached>,
    /// Whether an observer wants events for single operations and messages.
    want_all: bool,
    panicked: Option<String>,
}

struct Attached {
    observer: Arc<dyn Observer>,
    /// Indexed by the event's position in the table.
    wanted: Vec<bool>,
}

impl Observers {
    pub(super) fn new(observers: Vec<Arc<dyn Observer>>) -> Self {
        let attach = |observer: Arc<dyn Observer>| {
            let wanted = EVENTS.iter().map(|definition| observer.wants(definition)).collect();
            Attached { observer, wanted }
        };
        let attached: Vec<_> = observers.into_iter().map(attach).collect();
        let frequent = |(definition, wanted): (&Definition, &bool)| {
            *wanted && definition.level == Level::TRACE
        };
        let want_all = attached.iter().any(|a| EVENTS.iter().zip(&a.wanted).any(frequent));
        Self { attached, want_all, panicked: None }
    }

    pub(super) fn are_there(&self) -> bool {
        !self.attached.is_empty()
    }

    pub(super) fn want_all(&self) -> bool {
        self.want_all
    }

    pub(super) fn tell(&mut self, event: &Event<'_>, common: &Lazy<'_>) {
        let index = event.index();
        let mut panicked = None;
        self.attached.retain(|Attached { observer, wanted }| {
            if !wanted[index] {
                return true;
            }
            let told = caught(|| observer.observe(&Record { event, common: common.get() }));
            told.map_err(|reason| panicked = Some(reason)).is_ok()
        });
        if panicked.is_some() {
            self.panicked = panicked;
        }
    }

    /// Returns an error if an observer has panicked.
    pub(super) fn check(&mut self) -> Result<(), ReplicaError> {
        match self.panicked.take() {
            Some(reason) => Err(ReplicaError::Callback { callback: "observe", reason }),
            None => Ok(()),
        }
    }
}
