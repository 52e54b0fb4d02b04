//! A batch is written, tried again while there is no room for it, and reported.

use super::{
    Durability,
    engine::{Engine, Fault},
    paused::Hold,
};
use crate::{Persisted, StorageError};
use std::{
    sync::{Arc, Condvar, Mutex, PoisonError, Weak, mpsc::Sender},
    time::{Duration, Instant},
};
use vsr_core::{Write, WriteId};

/// How long to wait for what is missing before the next attempt.
pub(super) const LACK_RETRY: Duration = Duration::from_millis(200);

/// After a slower write the next one is not deferred: other tasks would wait long for it, and the wake-ups are little beside it.
const QUICK: Duration = Duration::from_millis(1);

/// A write for the writer's thread. Nothing: it is to look for one that was deferred.
pub(super) type Order = Option<Write>;

/// Whether the owner is gone.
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

    /// Waits, but not for longer than `time`.
    fn wait(&self, time: Duration) -> bool {
        let guard = self.is.lock().unwrap_or_else(PoisonError::into_inner);
        *self.told.wait_timeout_while(guard, time, |is| !*is).unwrap_or_else(PoisonError::into_inner).0
    }
}

/// What is done with writes, on whichever thread.
pub(super) struct Work {
    engine: Engine,
    pub(super) persisted: Persisted,
    /// Left for the replica's thread, when all before it were reported. The thread that writes next writes this first.
    pub(super) deferred: Option<Write>,
    /// Wakes the writer's thread.
    pub(super) thread: Weak<Sender<Order>>,
    /// How long the last batch took.
    took: Duration,
    /// [`QUICK`], but in tests.
    pub(super) quick: Duration,
    pub(super) abandoned: Arc<Abandoned>,
    /// When the log is flushed, if it is neither at once nor never.
    pub(super) flush_at: Option<Instant>,
    /// The last write that was reported.
    pub(super) last: Option<WriteId>,
    hold: Option<Hold>,
}

/// Nothing will be written any more, whatever ended it.
impl Drop for Work {
    fn drop(&mut self) {
        self.hold.iter().for_each(Hold::end);
    }
}

impl Work {
    pub(super) fn new(engine: Engine, persisted: Persisted, hold: Option<Hold>) -> Self {
        let (took, abandoned) = (Duration::ZERO, Arc::default());
        Self {
            engine,
            persisted,
            deferred: None,
            thread: Weak::new(),
            took,
            quick: QUICK,
            abandoned,
            flush_at: None,
            last: None,
            hold,
        }
    }

    /// Not with a paused clock: what happens then must not depend on the speed of the disk.
    pub(super) fn may_defer(&self) -> bool {
        self.took < self.quick && self.engine.options.durability == Durability::Sync && self.hold.is_none()
    }

    /// The interval is over.
    pub(super) fn flush(&mut self) -> Result<(), StorageError> {
        match self.engine.flush() {
            Ok(()) => {
                self.flush_at = None;
                self.report();
                if let Some(last) = self.last.filter(|_| self.persisted.why_stalled().is_some()) {
                    // Nothing new: it says that the log goes on.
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

    /// Writes a batch; waits as long as something is missing for it. False if nobody wants it any more.
    pub(super) fn write(&mut self, batch: &[Write]) -> Result<bool, StorageError> {
        while !self.abandoned.wait(Duration::ZERO) {
            if self.attempt(batch)? {
                return Ok(true);
            }
            self.abandoned.wait(LACK_RETRY);
        }
        Ok(false)
    }

    /// False if something is missing: then the same batch must be the next one.
    pub(super) fn attempt(&mut self, batch: &[Write]) -> Result<bool, StorageError> {
        let began = Instant::now();
        match self.engine.write(batch) {
            Ok(()) => {
                let last = batch.last().expect("a batch has a first write").id;
                (self.last, self.took) = (Some(last), began.elapsed());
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
