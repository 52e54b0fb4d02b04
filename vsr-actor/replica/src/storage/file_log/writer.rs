//! Passes a log's writes to the shared writer threads, and ends the log.

use super::{
    pool::{Next, Pool, Task},
    work::Work,
};
use crate::StorageError;
use std::{
    fmt, io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{self, Sender},
    },
};
use tokio::sync::oneshot;
use vsr_core::Write;

/// The handle to a log's task. Dropping it discards the queued writes. The task then ends after the fsync in
/// flight, and the directory stays locked until it has.
pub(super) struct Writer {
    writes: Option<Sender<Write>>,
    task: Arc<Task>,
    abandoned: Arc<AtomicBool>,
    closing: Arc<AtomicBool>,
    ended: Option<oneshot::Receiver<()>>,
}

impl Writer {
    /// Starts the task. It calls `release` after its last write.
    pub(super) fn start(
        pool: &'static Pool,
        work: Work,
        release: impl FnOnce() + Send + 'static,
    ) -> io::Result<Self> {
        let (writes, waiting) = mpsc::channel();
        let (end, ended) = oneshot::channel();
        let (abandoned, closing) = (work.abandoned.clone(), work.closing.clone());
        let mut running = Some((work, waiting, release, end));
        let task = pool.task(move || {
            let Some((work, waiting, ..)) = &mut running else { return Next::Never };
            let panicked =
                |_| Err(StorageError::new("the log's writer panicked: please report this bug"));
            match catch_unwind(AssertUnwindSafe(|| work.turn(waiting))).unwrap_or_else(panicked) {
                Ok(Next::Never) => {}
                Ok(next) => return next,
                Err(error) => work.persisted.fail(error),
            }
            if let Some((work, waiting, release, end)) = running.take() {
                drop((work, waiting));
                release();
                drop(end);
            }
            Next::Never
        })?;
        // The first turn sets the timer for a log that stays idle.
        task.wake();
        Ok(Self { writes: Some(writes), task, abandoned, closing, ended: Some(ended) })
    }

    /// Queues a write. Returns false if the task has ended.
    pub(super) fn append(&mut self, write: Write) -> bool {
        let is_queued = self.writes.as_ref().is_some_and(|writes| writes.send(write).is_ok());
        self.task.wake();
        is_queued
    }

    /// Waits until all writes are durable, or one is stalled. A paused clock does not advance meanwhile.
    pub(super) async fn close(&mut self, is_paused: bool) {
        self.closing.store(true, Ordering::Release);
        self.writes = None;
        self.task.wake();
        // The task sends nothing on this channel; it only drops the sender.
        match self.ended.take() {
            Some(ended) if is_paused => {
                drop(tokio::task::spawn_blocking(|| ended.blocking_recv()).await)
            }
            Some(ended) => drop(ended.await),
            None => {}
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.abandoned.store(true, Ordering::Release);
        self.writes = None;
        self.task.wake();
    }
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Writer")
    }
}
