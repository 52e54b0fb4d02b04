//! Runs one blocking job on a background thread.

use parking_lot::Mutex;
use std::{sync::Arc, thread};
use tokio::{
    sync::oneshot::{self, error::TryRecvError},
    task::spawn_blocking,
};

/// A handle to a job's result. If it is dropped, the job still runs to its end, and its thread drops the
/// result.
pub(crate) struct Job<T> {
    result: oneshot::Receiver<T>,
    /// A result that `done` has received, and `take` has not returned yet.
    arrived: Option<Option<T>>,
}

impl<T: Send + 'static> Job<T> {
    pub(crate) fn start(work: impl FnOnce() -> T + Send + 'static) -> Self {
        let (sender, result) = oneshot::channel();
        // Boxed, so that tokio's task code is compiled only once.
        let work: Box<dyn FnOnce() + Send> = Box::new(move || drop(sender.send(work())));
        spawn_blocking(work);
        Self { result, arrived: None }
    }

    /// Like [`start`](Self::start), for a job that callers wait for. It gets a thread of its own, because
    /// those callers may occupy the whole blocking pool.
    pub(crate) fn start_now(work: impl FnOnce() -> T + Send + 'static) -> Self {
        let (sender, result) = oneshot::channel();
        run_now(Box::new(move || drop(sender.send(work()))));
        Self { result, arrived: None }
    }

    /// Waits until [`take`](Self::take) has something. Cancel-safe.
    pub(crate) async fn done(&mut self) {
        if self.arrived.is_none() {
            self.arrived = Some((&mut self.result).await.ok());
        }
    }

    /// Returns `None` while the job runs, and `Some(None)` if it was cancelled by the runtime's shutdown.
    pub(crate) fn take(&mut self) -> Option<Option<T>> {
        self.arrived.take().or_else(|| match self.result.try_recv() {
            Ok(result) => Some(Some(result)),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Closed) => Some(None),
        })
    }
}

/// Runs `work` on a new thread or on the blocking pool, whichever starts first, while the other
/// waits. The pool's thread keeps a paused clock from advancing meanwhile, and does the work if no
/// thread can be created.
fn run_now(work: Box<dyn FnOnce() + Send>) {
    let work = Arc::new(Mutex::new(Some(work)));
    let run = move || {
        let mut slot = work.lock();
        if let Some(work) = slot.take() {
            work();
        }
    };
    drop(thread::Builder::new().name("vsr-snapshot".into()).spawn(run.clone()));
    spawn_blocking(run);
}
