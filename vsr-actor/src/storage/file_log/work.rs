//! The writer thread's loop. All queued writes become one frame with one fsync.

use super::{
    Durability,
    engine::{Engine, Fault},
    paused::Hold,
};
use crate::{Persisted, StorageError};
use std::{
    sync::{
        Arc, Condvar, Mutex, PoisonError,
        mpsc::{Receiver, RecvTimeoutError},
    },
    time::{Duration, Instant},
};
use vsr_core::{Entry, Write, WriteId};

/// How long to wait before a stalled write is retried.
pub(super) const LACK_RETRY: Duration = Duration::from_millis(200);

/// A frame takes no more writes once it has this many bytes.
const BATCH_BYTES: usize = 4 << 20;

/// Set when the `FileLog` is dropped.
#[derive(Default)]
pub(super) struct Abandoned {
    is: Mutex<bool>,
    told: Condvar,
}

impl Abandoned {
    pub(super) fn tell(&self) {
        *self.is.lock().unwrap_or_else(PoisonError::into_inner) = true;
        self.told.notify_all();
    }

    /// Waits for at most `time`, and returns whether the log was dropped.
    fn wait(&self, time: Duration) -> bool {
        let guard = self.is.lock().unwrap_or_else(PoisonError::into_inner);
        *self.told.wait_timeout_while(guard, time, |is| !*is).unwrap_or_else(PoisonError::into_inner).0
    }
}

/// The state of the writer thread.
pub(super) struct Work {
    engine: Engine,
    pub(super) persisted: Persisted,
    pub(super) abandoned: Arc<Abandoned>,
    /// When the next fsync is due, with `Durability::Interval`.
    pub(super) flush_at: Option<Instant>,
    /// The last write that was reported.
    pub(super) last: Option<WriteId>,
    hold: Option<Hold>,
}

/// Releases a paused clock, however the thread exits.
impl Drop for Work {
    fn drop(&mut self) {
        self.hold.iter().for_each(Hold::end);
    }
}

impl Work {
    pub(super) fn new(engine: Engine, persisted: Persisted, hold: Option<Hold>) -> Self {
        Self { engine, persisted, abandoned: Arc::default(), flush_at: None, last: None, hold }
    }

    /// Writes batches and fsyncs at each interval, until the channel is closed.
    pub(super) fn run(&mut self, waiting: &Receiver<Write>) -> Result<(), StorageError> {
        loop {
            let next = match self.flush_at {
                // `recv_timeout` prefers a queued write, so a busy log would never reach its fsync.
                Some(at) if at <= Instant::now() => Err(RecvTimeoutError::Timeout),
                Some(at) => waiting.recv_timeout(at.saturating_duration_since(Instant::now())),
                None => waiting.recv().map_err(Into::into),
            };
            match next {
                Ok(first) => {
                    if !self.write(&batch(first, waiting))? {
                        return Ok(());
                    }
                }
                Err(RecvTimeoutError::Timeout) => self.flush()?,
                Err(RecvTimeoutError::Disconnected) => return self.close(),
            }
        }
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

    /// Writes a batch, retrying while the storage is stalled. Returns false if the log was dropped first.
    pub(super) fn write(&mut self, batch: &[Write]) -> Result<bool, StorageError> {
        while !self.abandoned.wait(Duration::ZERO) {
            if self.attempt(batch)? {
                return Ok(true);
            }
            self.abandoned.wait(LACK_RETRY);
        }
        Ok(false)
    }

    /// Returns false if the storage is stalled. The next attempt must then pass the same batch.
    fn attempt(&mut self, batch: &[Write]) -> Result<bool, StorageError> {
        match self.engine.write(batch) {
            Ok(()) => {
                let last = batch.last().expect("a batch has a first write").id;
                self.last = Some(last);
                self.report();
                self.persisted.advance(last);
                self.hold.iter().for_each(|hold| hold.done(last));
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
