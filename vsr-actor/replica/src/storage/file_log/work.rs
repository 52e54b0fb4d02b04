//! What a log does in its turns on a writer thread. All queued writes become one frame with one fsync.

use super::{
    Durability,
    engine::{Engine, Fault},
    paused::Hold,
    pool::Next,
};
use crate::{Persisted, StorageError};
use std::{
    mem,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{Receiver, TryRecvError},
    },
    time::{Duration, Instant},
};
use vsr_core::{Entry, Write, WriteId};

/// How long to wait before a stalled write is retried.
pub(super) const LACK_RETRY: Duration = Duration::from_millis(200);

/// A frame takes no more writes once it has this many bytes.
const BATCH_BYTES: usize = 4 << 20;

/// The state of a log between its turns.
pub(super) struct Work {
    engine: Engine,
    pub(super) persisted: Persisted,
    /// Set when the `FileLog` is dropped.
    pub(super) abandoned: Arc<AtomicBool>,
    /// Set when the `FileLog` is closed.
    pub(super) closing: Arc<AtomicBool>,
    /// Writes that were taken from the queue and are not complete.
    batch: Vec<Write>,
    /// When `batch` is retried, while the storage is stalled.
    pub(super) retry_at: Option<Instant>,
    /// When the log counts as idle and shrinks. `None` once it has.
    pub(super) shrink_at: Option<Instant>,
    /// When the next fsync is due, with `Durability::Interval`.
    pub(super) flush_at: Option<Instant>,
    /// The last write that was reported.
    pub(super) last: Option<WriteId>,
    hold: Option<Hold>,
}

/// Releases a paused clock, however the log ends.
impl Drop for Work {
    fn drop(&mut self) {
        self.hold.iter().for_each(Hold::end);
    }
}

impl Work {
    pub(super) fn new(engine: Engine, persisted: Persisted, hold: Option<Hold>) -> Self {
        Self {
            shrink_at: Some(Instant::now() + engine.options.idle_after),
            engine,
            persisted,
            abandoned: Arc::default(),
            closing: Arc::default(),
            batch: Vec::new(),
            retry_at: None,
            flush_at: None,
            last: None,
            hold,
        }
    }

    /// Writes at most one batch, and does what is due. Ends the log when the channel is closed. Waits only
    /// for the disk, because other logs need the thread.
    pub(super) fn turn(&mut self, waiting: &Receiver<Write>) -> Result<Next, StorageError> {
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= Instant::now());
        // This comes before the writes, or a busy log would never reach its fsync.
        if self.retry_at.is_none() && is_due(self.flush_at) {
            self.flush()?;
        }
        if self.batch.is_empty() {
            match waiting.try_recv() {
                Ok(first) => self.batch = batch(first, waiting),
                Err(TryRecvError::Disconnected) => return self.close().map(|()| Next::Never),
                Err(TryRecvError::Empty) if is_due(self.shrink_at) => {
                    return self.shrink(waiting).map(|()| Next::Now);
                }
                Err(TryRecvError::Empty) => {
                    let next = self.flush_at.into_iter().chain(self.shrink_at).min();
                    return Ok(next.map_or(Next::WhenWoken, Next::At));
                }
            }
        }
        // Nothing depends on stalled writes, because they were never reported. The earlier ones need their fsync.
        if self.retry_at.is_some() && self.closing.load(Ordering::Acquire) {
            return self.close().map(|()| Next::Never);
        }
        if self.abandoned.load(Ordering::Acquire) {
            return Ok(Next::Never);
        }
        if self.retry_at.is_none() || is_due(self.retry_at) {
            let batch = mem::take(&mut self.batch);
            (self.batch, self.retry_at) = match self.write(&batch)? {
                true => (Vec::new(), None),
                false => (batch, Some(Instant::now() + LACK_RETRY)),
            };
        }
        Ok(self.retry_at.map_or(Next::Now, Next::At))
    }

    /// Frees unused disk space, unless a write or the end of the log interrupts that.
    fn shrink(&mut self, waiting: &Receiver<Write>) -> Result<(), StorageError> {
        self.shrink_at = None;
        let is_needed = || match waiting.try_recv() {
            Ok(write) => {
                self.batch.push(write);
                true
            }
            Err(error) => error == TryRecvError::Disconnected,
        };
        match self.engine.shrink(is_needed) {
            Ok(()) => self.report(),
            // No write waits for this, so it is not a stall.
            Err(Fault::Lack(_)) => {
                self.shrink_at = Some(Instant::now() + self.engine.options.idle_after)
            }
            Err(Fault::Failed(error)) => return Err(error),
        }
        Ok(())
    }

    /// Runs the fsync that is due.
    pub(super) fn flush(&mut self) -> Result<(), StorageError> {
        match self.engine.flush() {
            Ok(()) => {
                self.flush_at = None;
                self.report();
                if let Some(last) = self.last.filter(|_| self.persisted.why_stalled().is_some()) {
                    // Repeating the last report ends the stall.
                    self.persisted.advance(last);
                }
            }
            Err(Fault::Failed(error)) => return Err(error),
            Err(Fault::Lack(error)) => {
                self.persisted.stalled(error);
                self.flush_at = Some(Instant::now() + LACK_RETRY);
            }
        }
        Ok(())
    }

    pub(super) fn close(&mut self) -> Result<(), StorageError> {
        self.engine.close()?;
        self.report();
        Ok(())
    }

    /// Writes a batch. Returns false if the storage is stalled. The next call must then pass the same batch.
    pub(super) fn write(&mut self, batch: &[Write]) -> Result<bool, StorageError> {
        let written = self.engine.write(batch).and_then(|()| {
            let files = &*self.engine.files;
            files
                .check_place()
                .map_err(|error| Fault::Failed(super::files::failed(files, "write to", "", error)))
        });
        match written {
            Ok(()) => {
                let last = batch.last().expect("a batch has a first write").id;
                self.last = Some(last);
                self.report();
                self.persisted.advance(last);
                self.hold.iter().for_each(|hold| hold.done(last));
                self.shrink_at = Some(Instant::now() + self.engine.options.idle_after);
                if let Durability::Interval(interval) = self.engine.options.durability
                    && self.engine.unflushed > 0
                {
                    self.flush_at.get_or_insert_with(|| Instant::now() + interval);
                }
                Ok(true)
            }
            Err(Fault::Failed(error)) => Err(error),
            Err(Fault::Lack(error)) => {
                self.persisted.stalled(error);
                self.hold.iter().for_each(Hold::let_go);
                Ok(false)
            }
        }
    }

    fn report(&mut self) {
        for flush in self.engine.flushes.drain(..) {
            self.persisted.flushed(flush.bytes, flush.took);
        }
    }
}

/// Collects the queued writes that fit into one frame.
fn batch(first: Write, waiting: &Receiver<Write>) -> Vec<Write> {
    let bytes = |write: &Write| write.entries.iter().map(Entry::bytes).sum::<usize>();
    let mut held = bytes(&first);
    let mut batch = vec![first];
    while held < BATCH_BYTES
        && let Ok(write) = waiting.try_recv()
    {
        held += bytes(&write);
        batch.push(write);
    }
    batch
}
