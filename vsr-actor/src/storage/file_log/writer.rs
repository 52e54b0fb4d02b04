//! The thread that writes. Everything that waits becomes one frame, with one flush.
//!
//! A write that comes alone may be [left to the replica's own thread](super::inline).

use super::{
    inline,
    work::{Abandoned, Order, Work},
};
use crate::StorageError;
use std::{
    fmt, io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        mpsc::{self, Receiver, RecvTimeoutError, Sender},
    },
    thread,
    time::Instant,
};
use tokio::sync::oneshot;
use vsr_core::{Entry, Write, WriteId};

/// A frame takes no more writes when it has so many bytes.
const BATCH_BYTES: usize = 4 << 20;

/// The thread's owner. When it is dropped what waits is not written any more; the thread ends with the flush that is under way, and the
/// directory is locked until then.
pub(super) struct Writer {
    writes: Option<Arc<Sender<Order>>>,
    work: SharedWork,
    /// The last write that was handed over.
    last: Option<WriteId>,
    abandoned: Arc<Abandoned>,
    ended: Option<oneshot::Receiver<()>>,
}

impl Writer {
    /// `release` is called when the log is written no more.
    pub(super) fn start(mut work: Work, release: impl FnOnce() + Send + 'static) -> io::Result<Self> {
        let (writes, waiting) = mpsc::channel();
        let writes = Arc::new(writes);
        work.thread = Arc::downgrade(&writes);
        let (end, ended) = oneshot::channel();
        let (abandoned, persisted) = (work.abandoned.clone(), work.persisted.clone());
        let work = SharedWork::new(work);
        let own = work.clone();
        thread::Builder::new().name("vsr-log".into()).spawn(move || {
            if let Err(error) = without_panic(|| own.run(&waiting)) {
                persisted.fail(error);
            }
            *own.lock() = None;
            drop(waiting);
            release();
            drop(end);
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
        self.writes.as_ref().is_some_and(|writes| writes.send(Some(write)).is_ok())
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
    pub(super) fn run(&self, waiting: &Receiver<Order>) -> Result<(), StorageError> {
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
            // In a batch of its own: it may have been begun.
            let deferred = work.deferred.take().map(|write| vec![write]);
            for batch in deferred.into_iter().chain(next.ok().flatten().map(|first| batch(first, waiting))) {
                if !work.write(&batch)? {
                    return Ok(());
                }
            }
            if ends {
                return work.close();
            }
            flush_at = work.flush_at;
        }
    }

    /// Writes on this thread what was deferred. If the writer's thread has the lock, it writes that. It also does the waiting for room.
    pub(super) fn write_deferred(&self) {
        let Ok(mut locked) = self.0.try_lock() else { return };
        let Some(work) = &mut *locked else { return };
        let Some(write) = work.deferred.take() else { return };
        match without_panic(|| work.attempt(std::slice::from_ref(&write))) {
            Ok(true) => {}
            Ok(false) => {
                work.deferred = Some(write);
                // Without a sender the thread was woken already.
                drop(work.thread.upgrade().map(|thread| thread.send(None)));
            }
            Err(error) => {
                work.persisted.fail(error);
                *locked = None;
            }
        }
    }
}

/// What waits, as far as a frame has room for it.
fn batch(first: Write, waiting: &Receiver<Order>) -> Vec<Write> {
    let bytes = |write: &Write| write.entries.iter().map(Entry::bytes).sum::<usize>();
    let mut held = bytes(&first);
    let mut batch = vec![first];
    while held < BATCH_BYTES
        && let Ok(Some(write)) = waiting.try_recv()
    {
        held += bytes(&write);
        batch.push(write);
    }
    batch
}
