//! A thread whose runtime has nothing else to do writes and flushes the log itself, and saves waking the writer's thread and being woken by it.
//!
//! It does so between two calls of `block_on`, never within a task. So it holds neither the replica nor the runtime while it waits for the disk, and
//! a [`Standby`] can run both when the disk hangs.

use super::{standby::Standby, writer::SharedWork};
use std::{
    cell::RefCell,
    future::poll_fn,
    panic::resume_unwind,
    pin::Pin,
    task::{Poll, Waker},
    thread,
};
use tokio::runtime::{Runtime, RuntimeFlavor};

/// So many writes in a row must have come alone before the next one is flushed inline. Under load the writer's thread is better: the replica takes
/// requests and applies operations meanwhile.
const ALONE_MIN: u8 = 8;

thread_local! {
    /// Nothing outside of [`with_inline_flushes`].
    static FLUSHER: RefCell<Option<Flusher>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct Flusher {
    /// The log of the last write on this thread, and how many of its writes came alone in a row. Logs that take turns flush side by side.
    last: Option<(SharedWork, u8)>,
    /// The log that has a write for this thread.
    due: Option<SharedWork>,
    /// Ends the `block_on`.
    waker: Option<Waker>,
}

fn with_flusher<T>(act: impl FnOnce(&mut Flusher) -> T) -> Option<T> {
    FLUSHER.with_borrow_mut(|flusher| flusher.as_mut().map(act))
}

/// A replica on this thread has work that would have had to wait for a flush.
pub(crate) fn note_other_work() {
    with_flusher(|flusher| flusher.last = None);
}

/// Counts a write that came alone. Whether this thread would flush it.
pub(super) fn count_alone(work: &SharedWork) -> bool {
    let count = |flusher: &mut Flusher| {
        flusher.last.take_if(|(last, _)| !last.is(work));
        let (_, alone) = flusher.last.get_or_insert_with(|| (work.clone(), 0));
        *alone = alone.saturating_add(1);
        *alone > ALONE_MIN && flusher.due.is_none()
    };
    with_flusher(count) == Some(true)
}

/// Has this thread write what was deferred, once the runtime has polled the tasks in its queue: they send what the others have to write.
pub(super) fn schedule(work: &SharedWork) {
    let waker = with_flusher(|flusher| {
        flusher.due = Some(work.clone());
        flusher.waker.take()
    });
    waker.flatten().into_iter().for_each(Waker::wake);
}

/// Runs `future` as a task of `runtime` and waits for it. Meanwhile a replica with a [`FileLog`](super::FileLog) that has nothing else to do writes and
/// flushes on the calling thread, which shortens the latency of a client that is alone. `vsr-kv serve` runs this way.
///
/// That needs a runtime of one thread, [`Durability::Sync`](super::Durability::Sync), a disk that flushes within a millisecond, and writes that come one at a
/// time with no reads between them. In every other case the log's own thread writes, as it does without this function.
///
/// Other tasks of the runtime wait for such a flush. If it hangs, a second thread runs the runtime after 5 to 10 ms and until it ends, so heartbeats,
/// clients and `future` go on, without the calling thread's thread-locals. This function returns only when the flush has ended: a `future` that must end the
/// process whatever the disk does calls `std::process::exit`.
///
/// ```
/// use vsr_actor::{FileLog, ReplicaBuilder, ReplicaId, prelude::*, with_inline_flushes};
///
/// # use vsr_actor::doc_example::Counter;
/// # let directory = std::env::temp_dir().join(format!("vsr-doc-inline-{}", std::process::id()));
/// let (id, log) = (ReplicaId(0), FileLog::new(&directory));
/// let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
/// with_inline_flushes(&runtime, async move {
///     let replica = ReplicaBuilder::new(id, [id], Counter::default()).storage(log).start().await?;
///     assert_eq!(replica.client().request(5).await.ok(), Some(5));
///     replica.shutdown().await
/// })?;
/// # std::fs::remove_dir_all(&directory)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Panics
/// As `Runtime::block_on` does: if `future` panics, or if it is called from within a runtime.
pub fn with_inline_flushes<F>(runtime: &Runtime, future: F) -> F::Output
where
    F: Future<Output: Send> + Send + 'static,
{
    let mut task = runtime.spawn(future);
    let standby = Standby::default();
    let ended = thread::scope(|scope| {
        let stand_by =
            || thread::Builder::new().name("vsr-standby".into()).spawn_scoped(scope, || standby.run(runtime));
        if runtime.handle().runtime_flavor() != RuntimeFlavor::CurrentThread || stand_by().is_err() {
            return runtime.block_on(task);
        }
        let _entered = Entered { standby: &standby, outer: FLUSHER.replace(Some(Flusher::default())) };
        loop {
            let (due, ended) = runtime.block_on(poll_fn(|context| {
                let due = with_flusher(|flusher| {
                    flusher.waker = Some(context.waker().clone());
                    flusher.due.take()
                });
                match (due.flatten(), Pin::new(&mut task).poll(context)) {
                    (None, Poll::Pending) => Poll::Pending,
                    either => Poll::Ready(either),
                }
            }));
            if let Some(work) = due {
                standby.cover(|| work.write_deferred());
            }
            if let Poll::Ready(ended) = ended {
                return ended;
            }
        }
    });
    // Nobody can abort it, and its runtime is still there.
    ended.unwrap_or_else(|error| resume_unwind(error.into_panic()))
}

/// Leaves the thread as it was, also after a panic.
struct Entered<'a> {
    standby: &'a Standby,
    outer: Option<Flusher>,
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        FLUSHER.set(self.outer.take());
        self.standby.end();
    }
}
