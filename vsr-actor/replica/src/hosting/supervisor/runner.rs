//! Runs one child: starts it, waits until it stops, and restarts it.

use super::{Restart, SupervisorConfig, child::ChildPublisher, events};
use crate::{
    Handle, ReplicaError, StateMachine, Stop,
    util::{backoff::Backoff, panics},
};
use std::{collections::VecDeque, future::Future, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use vsr_core::{StartError, StopReason};

pub(super) struct Runner<M: StateMachine, F> {
    pub(super) name: Arc<str>,
    pub(super) restart: Restart,
    pub(super) factory: F,
    pub(super) shown: ChildPublisher<M>,
    /// Cancelled when the child is to be shut down.
    pub(super) stop: CancellationToken,
    pub(super) history: History,
}

/// Why a child stopped permanently.
pub(super) enum ChildExit {
    /// Its policy does not ask for a restart, or its group has removed it.
    Over,
    /// The supervisor shut it down.
    ShutDown { in_time: bool },
    /// It exceeded the restart limit.
    GivenUp { restarts: u32, error: Option<ReplicaError> },
}

/// How one run of a child finished.
enum RunOutcome {
    /// The replica stopped or failed to start, with this error if it failed.
    Ended(Option<ReplicaError>),
    ShutDown {
        in_time: bool,
    },
}

impl<M, F, S, E> Runner<M, F>
where
    M: StateMachine,
    F: FnMut() -> S,
    S: Future<Output = Result<Handle<M>, E>>,
    E: Into<ReplicaError>,
{
    pub(super) async fn run(mut self) -> ChildExit {
        loop {
            let error = match self.live().await {
                RunOutcome::Ended(error) => error,
                RunOutcome::ShutDown { in_time } => return ChildExit::ShutDown { in_time },
            };
            self.shown.ended(error.clone());
            if error.as_ref().is_some_and(is_removal) || !self.restart.follows(error.is_some()) {
                events::over(&self.name, error.as_ref());
                return ChildExit::Over;
            }
            if !self.history.allows(Instant::now()) {
                return ChildExit::GivenUp { restarts: self.history.config.restarts_max, error };
            }
            let wait = self.history.backoff.wait();
            let restarts = self.shown.again();
            events::restart(&self.name, restarts, wait, error.as_ref());
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return ChildExit::ShutDown { in_time: true },
                () = sleep(wait) => {}
            }
        }
    }

    async fn live(&mut self) -> RunOutcome {
        let handle = tokio::select! {
            biased;
            () = self.stop.cancelled() => return RunOutcome::ShutDown { in_time: true },
            started = started(&mut self.factory) => match started {
                Ok(handle) => handle,
                Err(error) => return RunOutcome::Ended(failure(error)),
            },
        };
        self.shown.runs(handle.clone());
        let supervised = Self::supervise(&handle, &self.stop, self.history.config.shutdown_timeout);
        let outcome = tokio::select! {
            biased;
            outcome = supervised => outcome,
            never = self.shown.follow(&handle) => match never {},
        };

        if let RunOutcome::ShutDown { .. } = outcome {
            self.shown.ended(None);
        }
        outcome
    }

    /// Waits until the replica stops, or shuts it down within `bound` once `stop` is cancelled.
    async fn supervise(
        handle: &Handle<M>,
        stop: &CancellationToken,
        bound: Duration,
    ) -> RunOutcome {
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            ended = handle.join() => return RunOutcome::Ended(ended.err()),
        }

        // An error of a replica that failed at the same moment is ignored: it has stopped either way.
        let in_time = timeout(bound, handle.shutdown()).await.is_ok();
        if !in_time {
            handle.abort();
            // Blocking code cannot be aborted, so this wait needs a timeout too.
            let _ = timeout(bound, handle.join()).await;
        }
        RunOutcome::ShutDown { in_time }
    }
}

/// Calls the factory, and turns a panic into an error.
async fn started<M, S, E>(factory: &mut impl FnMut() -> S) -> Result<Handle<M>, ReplicaError>
where
    M: StateMachine,
    S: Future<Output = Result<Handle<M>, E>>,
    E: Into<ReplicaError>,
{
    let panicked = |reason| ReplicaError::Callback { callback: "factory", reason };
    let start = panics::caught(factory).map_err(panicked)?;
    panics::caught_future(start).await.map_err(panicked)?.map_err(Into::into)
}

/// A removal is planned, and no restart can undo it.
fn is_removal(error: &ReplicaError) -> bool {
    matches!(
        error,
        ReplicaError::Fenced(StopReason::Removed { .. })
            | ReplicaError::Start(StartError::Removed { .. })
    )
}

/// An `init` that returns `Stop::Normal` is not a failure.
fn failure(error: ReplicaError) -> Option<ReplicaError> {
    match error {
        ReplicaError::Init { stop: Stop::Normal } => None,
        error => Some(error),
    }
}

/// The restarts of a child in the last period.
pub(super) struct History {
    config: SupervisorConfig,
    backoff: Backoff,
    restarts: VecDeque<Instant>,
}

impl History {
    pub(super) fn new(config: SupervisorConfig, child: &str) -> Self {
        Self { config, backoff: config.backoff(child), restarts: VecDeque::new() }
    }

    /// Returns whether the limit allows another restart. If so, records it and advances the backoff.
    fn allows(&mut self, now: Instant) -> bool {
        let period = self.config.period;
        self.restarts.retain(|then| now.duration_since(*then) < period);
        if self.restarts.len() >= self.config.restarts_max as usize {
            return false;
        }
        if self.restarts.is_empty() {
            self.backoff.reset();
        } else {
            self.backoff.grow();
        }
        self.restarts.push_back(now);
        true
    }
}
