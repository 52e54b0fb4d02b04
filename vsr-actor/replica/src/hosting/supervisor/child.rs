//! The reference to a supervised replica.

use super::SupervisorError;
use crate::{
    Client, Handle, ReplicaError, ReplicaId, StateMachine,
    client::endpoints::{Endpoint, Endpoints, EndpointsView, endpoints},
    util::changes::Changes,
};
use futures_core::Stream;
use std::{
    fmt,
    future::pending,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tokio::sync::watch;

/// A supervised replica. Clones refer to the same child, and dropping them does not stop it.
///
/// A [`Handle`] is valid only until the replica restarts, but a `Child` stays valid. Long-lived code, such as
/// a transport, should keep the `Child` and ask it for the current handle.
///
/// ```
/// use vsr_replica::{ReplicaBuilder, MemoryStorage, ReplicaId, Restart, Supervisor, prelude::*};
/// # use vsr_replica::doc_example::Counter;
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let id = ReplicaId(0);
/// let disk = MemoryStorage::default(); // outlives the replica
/// let supervisor = Supervisor::builder().start()?;
/// let start = move || ReplicaBuilder::new(id, [id], Counter::default()).storage(disk.clone()).start();
/// let child = supervisor.start("counter", Restart::Permanent, start).await?;
///
/// let replica = child.await_running().await?;
/// assert_eq!(replica.client().request(5).await?, 5);
/// replica.shutdown().await?; // a permanent child is restarted even after a shutdown
/// while child.restarts() == 0 {
///     tokio::task::yield_now().await;
/// }
/// assert_eq!(child.await_running().await?.client().request(7).await?, 12);
/// # Ok(supervisor.shutdown().await?)
/// # }
/// ```
pub struct Child<M: StateMachine> {
    name: Arc<str>,
    state: watch::Receiver<ChildState<M>>,
    endpoints: EndpointsView,
}

/// The published state of a child.
pub(super) struct ChildState<M: StateMachine> {
    handle: Option<Handle<M>>,
    restarts: u64,
    error: Option<ReplicaError>,
}

impl<M: StateMachine> Child<M> {
    /// Creates a child that is not running yet, and the publisher of its state.
    pub(super) fn new(name: Arc<str>) -> (Self, ChildPublisher<M>) {
        let (shown, state) = watch::channel(ChildState { handle: None, restarts: 0, error: None });
        // The id is replaced before any client exists.
        let endpoints = endpoints([ReplicaId(0)]);
        (
            Self { name, state, endpoints: endpoints.subscribe() },
            ChildPublisher { state: shown, endpoints },
        )
    }

    /// Returns the name that the child was started with.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the handle of the running replica, or `None` while the child is starting, is waiting for a
    /// restart, or has stopped permanently.
    #[must_use]
    pub fn handle(&self) -> Option<Handle<M>> {
        self.state.borrow().handle.clone()
    }

    /// Returns a [`Stream`] that yields the current handle, and then a new one after each restart.
    ///
    /// A replica that stops before the stream is polled is skipped. The stream ends when the child has
    /// stopped permanently.
    #[must_use]
    pub fn handles(&self) -> Handles<M> {
        let mut seen = None;
        Handles(Changes::new(self.state.clone(), move |life: &ChildState<M>| {
            let news = life.handle.as_ref().filter(|_| seen != Some(life.restarts))?;
            seen = Some(life.restarts);
            Some(news.clone())
        }))
    }

    /// Waits until the child is running, and returns its handle. This method is cancel safe.
    ///
    /// # Errors
    /// [`ChildEnded`](SupervisorError::ChildEnded) if the child has stopped permanently.
    pub async fn await_running(&self) -> Result<Handle<M>, SupervisorError> {
        let mut state = self.state.clone();
        loop {
            if let Some(handle) = state.borrow_and_update().handle.clone() {
                return Ok(handle);
            }
            if state.changed().await.is_err() {
                let error = state.borrow().error.clone();
                return Err(SupervisorError::ChildEnded { child: self.name.clone(), error });
            }
        }
    }

    /// Waits until the child is running, and creates a client that stays valid when it restarts.
    ///
    /// Requests wait for the restart until their deadline, and none is executed twice. The client belongs to the
    /// child's group, so the factory must open the same storage each time.
    ///
    /// # Errors
    /// [`ChildEnded`](SupervisorError::ChildEnded) if the child has stopped permanently.
    pub async fn client(&self) -> Result<Client<M>, SupervisorError> {
        Ok(self.await_running().await?.local_client().client_of(self.endpoints.clone()))
    }

    /// Waits until the child has stopped permanently. This method is cancel safe.
    pub async fn await_end(&self) {
        let mut state = self.state.clone();
        while state.changed().await.is_ok() {}
    }

    /// Returns the number of restarts, including those that failed or are still pending.
    #[must_use]
    pub fn restarts(&self) -> u64 {
        self.state.borrow().restarts
    }

    /// Returns the most recent error with which the child stopped or failed to start.
    #[must_use]
    pub fn last_error(&self) -> Option<ReplicaError> {
        self.state.borrow().error.clone()
    }
}

/// A stream of a child's handles, created by [`Child::handles`].
#[derive(Debug)]
pub struct Handles<M: StateMachine>(Changes<Handle<M>>);

impl<M: StateMachine> Stream for Handles<M> {
    type Item = Handle<M>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Handle<M>>> {
        self.0.poll_next(context)
    }
}

/// Publishes the state of a child. Dropping it aborts the running replica.
pub(super) struct ChildPublisher<M: StateMachine> {
    state: watch::Sender<ChildState<M>>,
    /// A copy of the current replica's endpoint, for the clients of the child.
    endpoints: Endpoints,
}

impl<M: StateMachine> ChildPublisher<M> {
    pub(super) fn runs(&self, handle: Handle<M>) {
        self.copy_endpoint(&handle);
        self.state.send_modify(|life| life.handle = Some(handle));
    }

    /// Passes each change of the replica's endpoint on to the clients.
    pub(super) async fn follow(&self, replica: &Handle<M>) -> ! {
        let mut original = replica.local_client().endpoints.clone();
        loop {
            self.copy_endpoint(replica);
            if original.changed().await.is_err() {
                pending::<()>().await;
            }
        }
    }

    fn copy_endpoint(&self, replica: &Handle<M>) {
        let local = replica.local_client();
        let original = local.endpoints.borrow()[local.index].clone();
        let version = original.version.max(self.endpoints.borrow()[0].version);

        // The old queues lock their sessions when they are dropped, so that happens outside the lock of the list.
        let mut copy = Endpoint { version, ..original };
        self.endpoints.send_modify(|endpoints| std::mem::swap(&mut endpoints[0], &mut copy));
    }

    /// Records that the replica has stopped.
    pub(super) fn ended(&self, error: Option<ReplicaError>) {
        let mut old = None;
        self.state.send_modify(|life| {
            old = life.handle.take();
            life.error = error.or(life.error.take());
        });
        // It is dropped outside the lock, because it may be the last handle of its replica.
        if let Some(stopped) = old {
            self.copy_endpoint(&stopped);
        }
    }

    /// Counts a restart, and returns the new total.
    pub(super) fn again(&self) -> u64 {
        self.state.send_modify(|life| life.restarts += 1);
        self.state.borrow().restarts
    }
}

impl<M: StateMachine> Drop for ChildPublisher<M> {
    fn drop(&mut self) {
        let left = self.state.borrow().handle.clone();
        if let Some(handle) = left {
            // Abort explicitly, because other handles would keep an unsupervised replica alive.
            handle.abort();
            self.ended(Some(ReplicaError::Aborted));
        }
    }
}

impl<M: StateMachine> Clone for Child<M> {
    fn clone(&self) -> Self {
        Self {
            name: self.name.clone(),
            state: self.state.clone(),
            endpoints: self.endpoints.clone(),
        }
    }
}

impl<M: StateMachine> fmt::Debug for Child<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let life = self.state.borrow();
        f.debug_struct("Child")
            .field("name", &self.name)
            .field("handle", &life.handle)
            .field("restarts", &life.restarts)
            .field("error", &life.error)
            .finish()
    }
}
