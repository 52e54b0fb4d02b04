//! Restarts failed replicas one for one, with exponential backoff and a restart limit.
#![expect(
    clippy::result_large_err,
    reason = "the fields of `SupervisorError` are public, so they cannot move into a box"
)]

mod child;
mod config;
mod error;
mod events;
mod runner;
mod task;

pub use child::{Child, Handles};
pub use config::{Restart, SupervisorConfig};
pub use error::SupervisorError;

use crate::{ConfigError, Handle, ReplicaError, StateMachine};
use runner::{History, Runner};
use std::{fmt, future::Future, panic::resume_unwind, sync::Arc};
use task::{Admission, Task};
use tokio::{
    sync::mpsc,
    task::{AbortHandle, JoinHandle, JoinSet},
};
use tokio_util::sync::CancellationToken;

/// Starts replicas and restarts them when they stop. Its children may run different state machines.
///
/// A child consists of a name and a factory, which is called for the first start and for every restart. If
/// the factory opens the same storage each time, the replica recovers its state. A child that stops is
/// restarted according to its [`Restart`] policy, with exponential backoff. The other children are not
/// affected.
///
/// Restarts are limited, because endless restarts would hide a fault. If a child exceeds
/// [`restarts_max`](SupervisorConfig::restarts_max), the supervisor shuts down its other children and stops
/// with [`SupervisorError::GivenUp`].
///
/// A child has failed if [`Handle::join`] returns an error, or if its factory returns an error or panics. A
/// [poisoned](ReplicaError::Poisoned) replica replays the same operation after each restart, so it reaches
/// the limit quickly, and the error names that operation.
///
/// The supervisor stops when you call [`shutdown`](Self::shutdown), when its [`CancellationToken`] is
/// cancelled, or when a child exceeds the limit. It then accepts no new children, and shuts down the existing
/// ones one at a time, in the reverse order of their start. A primary hands over to another replica first. A
/// child that takes longer than [`shutdown_timeout`](SupervisorConfig::shutdown_timeout) is aborted.
///
/// Dropping the supervisor aborts its task and its children, as in a crash.
///
/// ```
/// use std::sync::Arc;
/// use vsr_replica::{Restart, Supervisor, prelude::*};
/// # use vsr_replica::doc_example::Counter;
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = Arc::new(Cluster::in_process(3, Counter::default).await?);
/// let supervisor = Supervisor::builder().start()?;
/// for id in cluster.ids().to_vec() {
///     let cluster = cluster.clone();
///     let start = move || {
///         let cluster = cluster.clone();
///         async move { cluster.running(id).await }
///     };
///     supervisor.start(id.to_string(), Restart::Permanent, start).await?;
/// }
/// cluster.crash(cluster.primary().await?).await?; // the supervisor restarts it
/// assert_eq!(cluster.client().request(5).await?, 5);
/// supervisor.shutdown().await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "dropping the supervisor aborts its children"]
pub struct Supervisor {
    config: SupervisorConfig,
    admissions: mpsc::Sender<Admission>,
    end: CancellationToken,
    task: Aborting,
}

/// A task that is aborted when this value is dropped.
struct Aborting(JoinHandle<Result<(), SupervisorError>>);

impl Drop for Aborting {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Configures and starts a [`Supervisor`].
#[derive(Debug, Default)]
#[must_use = "nothing runs before `start`"]
pub struct SupervisorBuilder {
    config: SupervisorConfig,
    until: CancellationToken,
}

impl SupervisorBuilder {
    /// Sets the restart delays and limits. Default: [`SupervisorConfig::default`].
    pub fn config(mut self, config: SupervisorConfig) -> Self {
        self.config = config;
        self
    }

    /// Makes the supervisor shut down gracefully when `token` is cancelled.
    pub fn until(mut self, token: CancellationToken) -> Self {
        self.until = token;
        self
    }

    /// Starts the supervisor on the current runtime, with no children.
    ///
    /// # Errors
    /// If the configuration is invalid.
    ///
    /// # Panics
    /// If called outside a tokio runtime.
    pub fn start(self) -> Result<Supervisor, ConfigError> {
        let Self { config, until } = self;
        config.validate()?;
        // A child token, so that shutting down this supervisor does not cancel the caller's token.
        let end = until.child_token();
        let (admissions, waiting) = mpsc::channel(ADMISSIONS_MAX);
        let task = Task::new(config, waiting, end.clone());
        let task = Aborting(tokio::spawn(task.run()));
        Ok(Supervisor { config, admissions, end, task })
    }
}

/// The capacity of the queue of new children.
const ADMISSIONS_MAX: usize = 16;

impl Supervisor {
    /// Returns a builder with the default settings.
    pub fn builder() -> SupervisorBuilder {
        SupervisorBuilder::default()
    }

    /// Adds a child and starts it in the background. Use [`Child::await_running`] to wait until it runs.
    ///
    /// `name` appears in errors and events. `factory` is called on a task of the supervisor for each start.
    /// The supervisor applies no timeout to it, so add one to any step that may hang.
    ///
    /// This method is cancel safe: if the future is dropped before it completes, no child is added.
    ///
    /// # Errors
    /// [`Ended`](SupervisorError::Ended) if the supervisor is shutting down or has stopped.
    /// [`join`](Self::join) returns the reason.
    pub async fn start<M, F, S, E>(
        &self,
        name: impl Into<String>,
        restart: Restart,
        factory: F,
    ) -> Result<Child<M>, SupervisorError>
    where
        M: StateMachine,
        F: FnMut() -> S + Send + 'static,
        S: Future<Output = Result<Handle<M>, E>> + Send + 'static,
        E: Into<ReplicaError> + Send + 'static,
    {
        let (name, stop): (Arc<str>, _) = (name.into().into(), CancellationToken::new());
        let (child, shown) = Child::new(name.clone());
        let history = History::new(self.config, &name);
        let runner =
            Runner { name: name.clone(), restart, factory, shown, stop: stop.clone(), history };
        let admission = Admission { name, stop, life: Box::pin(runner.run()) };
        self.admissions.send(admission).await.map_err(|_| SupervisorError::Ended)?;
        Ok(child)
    }

    /// Waits until the supervisor stops because its token was cancelled or a child exceeded the restart
    /// limit. Dropping the future aborts all children.
    ///
    /// # Errors
    /// [`GivenUp`](SupervisorError::GivenUp), or [`ShutdownTimedOut`](SupervisorError::ShutdownTimedOut) for
    /// the first child that had to be aborted.
    pub async fn join(mut self) -> Result<(), SupervisorError> {
        match (&mut self.task.0).await {
            Ok(ended) => ended,
            Err(error) => match error.try_into_panic() {
                Ok(panic) => resume_unwind(panic),
                // The runtime has shut down, and took the children with it.
                Err(_aborted) => Err(SupervisorError::Ended),
            },
        }
    }

    /// Shuts down all children gracefully, as [`Supervisor`] describes, and waits until they have stopped.
    /// Dropping the future aborts the remaining children.
    ///
    /// # Errors
    /// The same as for [`join`](Self::join).
    pub async fn shutdown(self) -> Result<(), SupervisorError> {
        self.end.cancel();
        self.join().await
    }

    /// Spawns [`join`](Self::join) into `tasks`. Aborting that task, or dropping the set, aborts all
    /// children.
    ///
    /// ```
    /// # use tokio::task::JoinSet;
    /// # use tokio_util::sync::CancellationToken;
    /// # use vsr_replica::Supervisor;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let (mut tasks, quit) = (JoinSet::new(), CancellationToken::new());
    /// let supervisor = Supervisor::builder().until(quit.clone()).start()?;
    /// supervisor.spawn_into(&mut tasks); // with the program's other tasks
    /// quit.cancel();
    /// while let Some(ended) = tasks.join_next().await {
    ///     ended??;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn spawn_into(self, tasks: &mut JoinSet<Result<(), SupervisorError>>) -> AbortHandle {
        tasks.spawn(self.join())
    }
}

impl fmt::Debug for Supervisor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Supervisor").field("config", &self.config).finish_non_exhaustive()
    }
}
