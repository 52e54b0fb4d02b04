//! The spawned work of one context. Each result becomes a callback.

use super::Turn;
use crate::{
    ReplicaError,
    util::{panics, tasks::Tasks},
};
use std::{
    pin::pin,
    task::{Context, Poll, ready},
};
use tokio::task::JoinError;

/// Dropping it aborts the work.
pub(super) struct Spawned {
    tasks: Tasks<Turn>,
    /// The result that woke the replica's task.
    done: Option<Result<Turn, JoinError>>,
}

impl Spawned {
    pub(super) fn new() -> Self {
        Self { tasks: Tasks::new(), done: None }
    }

    pub(super) fn spawn(&mut self, work: impl Future<Output = Turn> + Send + 'static) {
        self.tasks.spawn(work);
    }

    /// Returns the number of tasks whose results have not been noticed.
    pub(super) fn len(&self) -> usize {
        self.tasks.len()
    }

    pub(super) fn has_result(&self) -> bool {
        self.done.is_some()
    }

    /// Is ready when a result has arrived, which stays here.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.done.is_none() && self.tasks.len() > 0 {
            self.done = ready!(pin!(self.tasks.join_next()).poll(context));
        }
        if self.has_result() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Takes a result that has arrived. Fails if the work has panicked.
    pub(super) fn take(&mut self) -> Result<Option<Turn>, ReplicaError> {
        let done = self.done.take().or_else(|| self.tasks.try_join_next());
        done.transpose().map_err(|error| ended_badly("spawn", error))
    }

    /// Waits for a result. Returns `None` if there is no work, or if it has panicked.
    pub(super) async fn next(&mut self) -> Option<Turn> {
        match self.done.take() {
            Some(done) => done.ok(),
            None => self.tasks.join_next().await?.ok(),
        }
    }

    /// Aborts the work, which exits at its next await.
    pub(super) fn abort(&mut self) {
        self.tasks.abort_all();
    }

    /// Drops the results that have arrived, and returns whether all work has exited.
    pub(super) fn discard_results(&mut self) -> bool {
        self.done = None;
        while self.tasks.try_join_next().is_some() {}
        self.tasks.len() == 0
    }

    /// Aborts the work, and waits until it has exited.
    pub(super) async fn shutdown(&mut self) {
        // A result holds user values, whose `Drop` may panic.
        drop(panics::caught(|| self.done = None));
        self.tasks.shutdown().await;
    }
}

pub(super) fn ended_badly(callback: &'static str, error: JoinError) -> ReplicaError {
    match error.try_into_panic() {
        Ok(panic) => ReplicaError::Callback { callback, reason: panics::message(panic) },
        Err(_cancelled) => ReplicaError::Aborted,
    }
}
