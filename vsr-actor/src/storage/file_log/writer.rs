//! Starts and stops the log's writer thread.

use super::work::{Abandoned, Work};
use crate::StorageError;
use std::{
    fmt, io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        mpsc::{self, Sender},
    },
    thread,
};
use tokio::sync::oneshot;
use vsr_core::Write;

/// Owns the writer thread. Dropping it discards the queued writes. The thread then exits after the fsync in
/// flight, and the directory stays locked until it has.
pub(super) struct Writer {
    writes: Option<Sender<Write>>,
    abandoned: Arc<Abandoned>,
    ended: Option<oneshot::Receiver<()>>,
}

impl Writer {
    /// Starts the thread. It calls `release` after its last write.
    pub(super) fn start(work: Work, release: impl FnOnce() + Send + 'static) -> io::Result<Self> {
        let (writes, waiting) = mpsc::channel();
        let (end, ended) = oneshot::channel();
        let (abandoned, persisted) = (work.abandoned.clone(), work.persisted.clone());
        thread::Builder::new().name("vsr-log".into()).spawn(move || {
            let mut work = work;
            let panicked = |_| Err(StorageError::new("the log's writer panicked: please report this bug"));
            if let Err(error) = catch_unwind(AssertUnwindSafe(|| work.run(&waiting))).unwrap_or_else(panicked)
            {
                persisted.fail(error);
            }
            drop((work, waiting));
            release();
            drop(end);
        })?;
        Ok(Self { writes: Some(writes), abandoned, ended: Some(ended) })
    }

    /// Queues a write. Returns false if the thread has exited.
    pub(super) fn append(&mut self, write: Write) -> bool {
        self.writes.as_ref().is_some_and(|writes| writes.send(write).is_ok())
    }

    /// Waits until all writes are durable. A paused clock does not advance meanwhile.
    pub(super) async fn close(&mut self, is_paused: bool) {
        self.writes = None;
        // The thread sends nothing on this channel; it only drops the sender.
        match self.ended.take() {
            Some(ended) if is_paused => drop(tokio::task::spawn_blocking(|| ended.blocking_recv()).await),
            Some(ended) => drop(ended.await),
            None => {}
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.abandoned.tell();
    }
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Writer")
    }
}
