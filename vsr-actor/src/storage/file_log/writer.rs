//! The thread that writes. Everything that waits becomes one frame, with one flush.
//!
//! Deliberately absent: a flush on the replica's own thread. It would save waking this one, which gains less than a tenth (docs/performance.md), and a
//! disk that hangs would stop heartbeats, clients and probes. So would a task beside the replica's: the thread that it blocks may be the only one that
//! waits for the runtime's sockets and timers.

use super::{
    Durability,
    engine::{Engine, Fault},
    lock::Lock,
    paused::Hold,
};
use crate::{Persisted, StorageError};
use std::{
    fmt, io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, Condvar, Mutex, PoisonError,
        mpsc::{self, Receiver, RecvTimeoutError, Sender},
    },
    thread,
    time::{Duration, Instant},
};
use tokio::sync::oneshot;
use vsr_core::{Entry, Write, WriteId};

/// A frame takes no more writes when it has so many bytes.
const BATCH_BYTES: usize = 4 << 20;

/// How long to wait for what is missing before the next attempt.
pub(super) const LACK_RETRY: Duration = Duration::from_millis(200);

/// The thread's owner. When it is dropped what waits is not written any more; the thread ends with the flush that is under way, and the
/// directory is locked until then.
pub(super) struct Writer {
    writes: Option<Sender<Write>>,
    abandoned: Arc<Abandoned>,
    ended: Option<oneshot::Receiver<()>>,
}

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

impl Writer {
    pub(super) fn start(
        engine: Engine,
        lock: Lock,
        persisted: Persisted,
        hold: Option<Hold>,
    ) -> io::Result<Self> {
        let (mut work, writes) = Work::new(engine, persisted);
        work.hold = hold;
        let (end, ended) = oneshot::channel();
        let abandoned = work.abandoned.clone();
        thread::Builder::new().name("vsr-log".into()).spawn(move || {
            let ended = catch_unwind(AssertUnwindSafe(|| work.run()));
            let error = ended
                .unwrap_or_else(|_| Err(StorageError::new("the log's writer panicked: please report it")));
            if let Err(error) = error {
                work.persisted.fail(error);
            }
            // The directory is free when nobody writes to it any more.
            drop(work);
            drop(lock);
            drop(end);
        })?;
        Ok(Self { writes: Some(writes), abandoned, ended: Some(ended) })
    }

    /// Hands a write over. False if the thread has ended.
    pub(super) fn append(&self, write: Write) -> bool {
        self.writes.as_ref().is_some_and(|writes| writes.send(write).is_ok())
    }

    /// Waits until all is written and flushed; on a clock that is paused, without moving it.
    pub(super) async fn close(&mut self, is_paused: bool) {
        self.writes = None;
        // It says nothing; it ends.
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

/// What the thread does.
pub(super) struct Work {
    engine: Engine,
    persisted: Persisted,
    waiting: Receiver<Write>,
    pub(super) abandoned: Arc<Abandoned>,
    /// When the log is flushed, if it is neither at once nor never.
    pub(super) flush_at: Option<Instant>,
    /// The last write that was reported.
    last: Option<WriteId>,
    hold: Option<Hold>,
}

/// Nothing will be written any more, whatever ended it.
impl Drop for Work {
    fn drop(&mut self) {
        self.hold.iter().for_each(Hold::end);
    }
}

impl Work {
    pub(super) fn new(engine: Engine, persisted: Persisted) -> (Self, Sender<Write>) {
        let (writes, waiting) = mpsc::channel();
        (
            Self {
                engine,
                persisted,
                waiting,
                abandoned: Arc::default(),
                flush_at: None,
                last: None,
                hold: None,
            },
            writes,
        )
    }

    /// Writes what is handed over, until there will be no more.
    pub(super) fn run(&mut self) -> Result<(), StorageError> {
        while let Some(first) = self.next()? {
            let batch = self.batch(first);
            if !self.write(&batch)? {
                return Ok(());
            }
        }
        self.engine.close()?;
        self.report();
        Ok(())
    }

    /// Waits for a write, and flushes meanwhile when it is time. None: there will be no more.
    fn next(&mut self) -> Result<Option<Write>, StorageError> {
        loop {
            let Some(at) = self.flush_at else { return Ok(self.waiting.recv().ok()) };
            match self.waiting.recv_timeout(at.saturating_duration_since(Instant::now())) {
                Ok(write) => return Ok(Some(write)),
                Err(RecvTimeoutError::Disconnected) => return Ok(None),
                Err(RecvTimeoutError::Timeout) => match self.engine.flush() {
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
                },
            }
        }
    }

    /// What waits, as far as a frame has room for it.
    fn batch(&self, first: Write) -> Vec<Write> {
        let bytes = |write: &Write| write.entries.iter().map(Entry::bytes).sum::<usize>();
        let mut held = bytes(&first);
        let mut batch = vec![first];
        while held < BATCH_BYTES
            && let Ok(write) = self.waiting.try_recv()
        {
            held += bytes(&write);
            batch.push(write);
        }
        batch
    }

    /// Writes a batch; waits as long as something is missing for it. False if nobody wants it any more.
    pub(super) fn write(&mut self, batch: &[Write]) -> Result<bool, StorageError> {
        while !self.abandoned.wait(Duration::ZERO) {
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
                    return Ok(true);
                }
                Err(Fault::Failed(error)) => return Err(error),
                Err(Fault::Lack(error)) => {
                    self.persisted.stalled(error);
                    self.hold.iter().for_each(Hold::let_go);
                    self.abandoned.wait(LACK_RETRY);
                }
            }
        }
        Ok(false)
    }

    fn report(&mut self) {
        for flush in self.engine.flushes.drain(..) {
            self.persisted.flushed(flush.bytes, flush.took);
        }
    }
}
