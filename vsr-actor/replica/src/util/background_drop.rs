//! Drops large values on a background thread, because dropping a million values can outlast the heartbeat
//! timeout.

use crate::util::panics::caught;
use std::{
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant},
};

/// Up to this many parts are dropped inline, which is no slower than starting a thread.
const FEW: usize = 256;
/// The most threads that drop values at a time. Further callers drop their parts inline, which provides
/// backpressure.
const THREADS_MAX: usize = 8;
/// A thread works for this long and then pauses, to leave the CPU and the allocator to other threads.
const SLICE: Duration = Duration::from_micros(500);
/// How many parts are dropped between two readings of the clock.
const PARTS_PER_LOOK: usize = 8;

/// The number of background threads that are running.
#[cfg(not(test))]
fn threads() -> &'static AtomicUsize {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    &THREADS
}

/// Unit tests share a process. Each has its own count, so that they do not use up each other's threads.
#[cfg(test)]
fn threads() -> &'static AtomicUsize {
    thread_local!(static THREADS: &'static AtomicUsize = Box::leak(Box::default()));
    THREADS.with(|threads| *threads)
}

/// Drops the parts of a large value on a background thread.
///
/// An operation that drops much data blocks all replicas at the same time, for about a second per million
/// heap values. Pass the data to this function instead. It drops the parts inline if there are only a few, or
/// if no thread is available.
///
/// ```
/// use std::{collections::HashMap, mem};
/// use vsr_replica::{Commit, StateMachine, free_aside};
/// # use serde::{Deserialize, Serialize};
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Names { by_number: HashMap<u64, String> }
///
/// impl StateMachine for Names {
///     type Operation = ();
///     type Reply = usize;
///     fn handle_commit(&mut self, _commit: &Commit, (): ()) -> usize {
///         let all = mem::take(&mut self.by_number);
///         let count = all.len();
///         free_aside(all);
///         count
///     }
/// }
/// # let names = Names { by_number: (0..1000).map(|number| (number, String::new())).collect() };
/// # free_aside(names.by_number);
/// ```
pub fn free_aside<P>(parts: P)
where
    P: IntoIterator<IntoIter: Send + 'static>,
{
    let parts = parts.into_iter();
    if parts.size_hint().0 <= FEW {
        return;
    }
    let place = ThreadSlot::take();
    if place.0 < THREADS_MAX {
        // Without a thread the closure is dropped here, and the parts with it.
        let _ = thread::Builder::new().name("vsr-free".into()).spawn(move || {
            let _place = place;
            drop_slowly(parts);
        });
    }
}

fn drop_slowly(parts: impl Iterator) {
    let mut began = Instant::now();
    for (index, part) in parts.enumerate() {
        // A panic in one value's `Drop` does not affect the other values.
        let _ = caught(|| drop(part));
        if index % PARTS_PER_LOOK == 0 && began.elapsed() >= SLICE {
            thread::sleep(SLICE);
            began = Instant::now();
        }
    }
}

/// A permit for one background thread, with the number of threads that were already running.
struct ThreadSlot(usize, &'static AtomicUsize);

impl ThreadSlot {
    fn take() -> Self {
        Self(threads().fetch_add(1, Ordering::Relaxed), threads())
    }
}

impl Drop for ThreadSlot {
    fn drop(&mut self) {
        self.1.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{sync::mpsc, thread::ThreadId};

    /// Tells where it was dropped.
    struct Value(mpsc::Sender<ThreadId>);

    impl Drop for Value {
        fn drop(&mut self) {
            // Nobody may listen any more.
            let _ = self.0.send(thread::current().id());
        }
    }

    #[test]
    fn many_parts_are_dropped_elsewhere_and_all_of_them() {
        for (count, here) in [(FEW, true), (FEW + 1, false), (10_000, false)] {
            let (tell, dropped) = mpsc::channel();
            free_aside((0..count).map(|_| Value(tell.clone())).collect::<Vec<_>>());
            drop(tell);
            let threads: Vec<_> = dropped.iter().collect();
            assert_eq!(threads.len(), count);
            assert!(
                threads.iter().all(|thread| (*thread == thread::current().id()) == here),
                "{count} parts"
            );
        }
    }
}
