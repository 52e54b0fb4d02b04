//! The supervisor's task. It watches the children, and stops the remaining ones at shutdown.

use super::{SupervisorConfig, SupervisorError, events, runner::ChildExit};
use std::{future::Future, panic::resume_unwind, pin::Pin, sync::Arc};
use tokio::{
    sync::mpsc,
    task::{JoinError, JoinSet},
};
use tokio_util::sync::CancellationToken;

/// A new child.
pub(super) struct Admission {
    pub(super) name: Arc<str>,
    pub(super) stop: CancellationToken,
    pub(super) life: Pin<Box<dyn Future<Output = ChildExit> + Send>>,
}

/// Each child runs as a task in `lives`, so dropping this aborts all children.
pub(super) struct Task {
    config: SupervisorConfig,
    admissions: mpsc::Receiver<Admission>,
    /// Cancelled when everything is to be shut down.
    end: CancellationToken,
    lives: JoinSet<(u64, ChildExit)>,
    /// In the order in which they were started.
    children: Vec<ChildEntry>,
    started: u64,
}

struct ChildEntry {
    number: u64,
    name: Arc<str>,
    stop: CancellationToken,
}

impl Task {
    pub(super) fn new(
        config: SupervisorConfig,
        admissions: mpsc::Receiver<Admission>,
        end: CancellationToken,
    ) -> Self {
        Self { config, admissions, end, lives: JoinSet::new(), children: Vec::new(), started: 0 }
    }

    pub(super) async fn run(mut self) -> Result<(), SupervisorError> {
        let reason = self.watch().await;
        self.admissions.close();
        reason.and(self.stop_all().await)
    }

    /// Runs until the supervisor must stop. Returns an error if a child exceeded the restart limit.
    async fn watch(&mut self) -> Result<(), SupervisorError> {
        loop {
            tokio::select! {
                biased;
                () = self.end.cancelled() => return Ok(()),
                Some(ended) = self.lives.join_next() => {
                    let (child, end) = self.forget(ended);
                    if let ChildExit::GivenUp { restarts, error } = end {
                        events::given_up(&child, restarts, error.as_ref());
                        let period = self.config.period;
                        return Err(SupervisorError::GivenUp { child, restarts, period, error });
                    }
                }
                // The channel closes only when the supervisor is dropped, which aborts this task.
                Some(admission) = self.admissions.recv() => self.admit(admission),
            }
        }
    }

    fn admit(&mut self, Admission { name, stop, life }: Admission) {
        let number = self.started;
        self.started += 1;
        self.children.push(ChildEntry { number, name, stop });
        self.lives.spawn(async move { (number, life.await) });
    }

    /// Shuts down one child after the other, the last one that was started first.
    async fn stop_all(&mut self) -> Result<(), SupervisorError> {
        let mut result = Ok(());
        while let Some(last) = self.children.last() {
            last.stop.cancel();
            let Some(ended) = self.lives.join_next().await else { break };
            let (child, end) = self.forget(ended);
            if let ChildExit::ShutDown { in_time: false } = end {
                let timeout = self.config.shutdown_timeout;
                events::aborted(&child, timeout);
                result = result.and(Err(SupervisorError::ShutdownTimedOut { child, timeout }));
            }
        }
        result
    }

    /// Removes a child that has stopped permanently.
    fn forget(&mut self, ended: Result<(u64, ChildExit), JoinError>) -> (Arc<str>, ChildExit) {
        // The runner catches panics of user code and is never aborted alone, so an error here is a panic of
        // this library.
        let (number, end) = ended.unwrap_or_else(|error| resume_unwind(error.into_panic()));
        let index = self.children.binary_search_by_key(&number, |child| child.number);
        let child =
            self.children.remove(index.expect("each task of the set is a child's, and ends once"));
        (child.name, end)
    }
}
