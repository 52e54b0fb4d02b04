//! The thread that writes. Everything that waits becomes one frame, with one flush.
//!
//! A write that comes alone may be [left to the replica's own thread](super::inline).

use super::{
    Durability,
    engine::{Engine, Fault},
    inline,
    paused::Hold,
};
use crate::{Persisted, StorageError};
use std::{
    fmt, io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, Condvar, Mutex, MutexGuard, PoisonError,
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

/// After a slower write the next one is not deferred: other tasks would wait long for it, and the wake-ups are little beside it.
pub(super) const QUICK: Duration = Duration::from_millis(1);

/// The thread's owner. When it is dropped what waits is not written any more; the thread ends with the flush that is under way, and the
/// directory is locked until then.
pub(super) struct Writer {
    writes: Option<Sender<Write>>,
    work: SharedWork,
    /// The last write that was handed over.
    last: Option<WriteId>,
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
    /// `lock` is dropped when nobody writes to the directory any more.
    pub(super) fn start(work: Work, lock: impl Send + 'static) -> io::Result<Self> {
        let (writes, waiting) = mpsc::channel();
        let (end, ended) = oneshot::channel();
        let (abandoned, persisted) = (work.abandoned.clone(), work.persisted.clone());
        let work = SharedWork::new(work);
        let own = work.clone();
        thread::Builder::new().name("vsr-log".into()).spawn(move || {
            if let Err(error) = without_panic(|| own.run(&waiting)) {
                persisted.fail(error);
            }
            *own.lock() = None;
            drop((waiting, lock, end));
        })?;
        Ok(Self { writes: Some(writes), work, last: None, abandoned, ended: Some(ended) })
    }

    /// Hands a write over. False if the thread has ended.
    pub(super) fn append(&mut self, write: Write) -> bool {
        let before = self.last.replace(write.id);
        if !comes_alone(&write) {
            inline::note_other_work();
        } else if inline::count_alone(&self.work)
            && let Ok(mut work) = self.work.0.try_lock()
            && let Some(work) = work.as_mut().filter(|work| work.last == before && work.may_defer())
        {
            work.deferred = Some(write);
            inline::schedule(&self.work);
            return true;
        }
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

/// Whether it is one operation and nothing else, and all before it are committed.
fn comes_alone(write: &Write) -> bool {
    matches!(&write.entries[..], [entry] if entry.len() == 1 && entry.last() <= write.commit.next())
        && write.record.is_none()
        && write.snapshot.is_none()
}

fn without_panic<T>(write: impl FnOnce() -> Result<T, StorageError>) -> Result<T, StorageError> {
    catch_unwind(AssertUnwindSafe(write))
        .unwrap_or_else(|_| Err(StorageError::new("the log's writer panicked: please report it")))
}

/// Locked by the thread that writes; no task ever waits for it. Nothing after an error, and after the end. Clones are the same.
#[derive(Clone)]
pub(super) struct SharedWork(Arc<Mutex<Option<Work>>>);

impl SharedWork {
    pub(super) fn new(work: Work) -> Self {
        Self(Arc::new(Mutex::new(Some(work))))
    }

    pub(super) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Work>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes what is handed over, and flushes meanwhile when it is time, until there will be no more.
    pub(super) fn run(&self, waiting: &Receiver<Write>) -> Result<(), StorageError> {
        let mut flush_at = self.lock().as_ref().and_then(|work| work.flush_at);
        loop {
            let next = match flush_at {
                Some(at) => waiting.recv_timeout(at.saturating_duration_since(Instant::now())),
                None => waiting.recv().map_err(Into::into),
            };
            let Some(work) = &mut *self.lock() else { return Ok(()) };
            let ends = matches!(next, Err(RecvTimeoutError::Disconnected));
            if matches!(next, Err(RecvTimeoutError::Timeout)) {
                work.flush()?;
            }
            let batch = batch(work.deferred.take().into_iter().chain(next).collect(), waiting);
            if !batch.is_empty() && !work.write(&batch)? {
                return Ok(());
            }
            if ends {
                return work.close();
            }
            flush_at = work.flush_at;
        }
    }

    /// Writes on this thread what was deferred. If the writer's thread has the lock, it writes that.
    pub(super) fn write_deferred(&self) {
        let Ok(mut locked) = self.0.try_lock() else { return };
        let Some(work) = &mut *locked else { return };
        let Some(write) = work.deferred.take() else { return };
        match without_panic(|| work.write(&[write])) {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => work.persisted.fail(error),
        }
        *locked = None;
    }
}

/// Adds what waits, as far as a frame has room for it.
fn batch(mut batch: Vec<Write>, waiting: &Receiver<Write>) -> Vec<Write> {
    let bytes = |write: &Write| write.entries.iter().map(Entry::bytes).sum::<usize>();
    let mut held: usize = batch.iter().map(bytes).sum();
    while held < BATCH_BYTES
        && let Ok(write) = waiting.try_recv()
    {
        held += bytes(&write);
        batch.push(write);
    }
    batch
}

/// What is done with writes, on whichever thread.
pub(super) struct Work {
    engine: Engine,
    persisted: Persisted,
    /// Left for the replica's thread, when all before it were reported. The thread that writes next writes this first.
    deferred: Option<Write>,
    /// How long the last batch took.
    took: Duration,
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
    pub(super) fn new(engine: Engine, persisted: Persisted, hold: Option<Hold>) -> Self {
        let (took, abandoned) = (Duration::ZERO, Arc::default());
        Self { engine, persisted, deferred: None, took, abandoned, flush_at: None, last: None, hold }
    }

    /// Not with a paused clock: what happens then must not depend on the speed of the disk.
    fn may_defer(&self) -> bool {
        self.took < QUICK && self.engine.options.durability == Durability::Sync && self.hold.is_none()
    }

    /// The interval is over.
    fn flush(&mut self) -> Result<(), StorageError> {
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

    fn close(&mut self) -> Result<(), StorageError> {
        self.engine.close()?;
        self.report();
        Ok(())
    }

    /// Writes a batch; waits as long as something is missing for it. False if nobody wants it any more.
    pub(super) fn write(&mut self, batch: &[Write]) -> Result<bool, StorageError> {
        let began = Instant::now();
        while !self.abandoned.wait(Duration::ZERO) {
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
