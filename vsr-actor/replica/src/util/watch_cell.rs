//! A watched value that changes often and is seldom read. A change notifies watchers only if one is waiting.

use parking_lot::{Mutex, MutexGuard};
use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::sync::Notify;

/// The value, and the means to wait for a change.
#[derive(Debug)]
pub(crate) struct WatchCell<T> {
    shown: Mutex<Versioned<T>>,
    /// Whether a watcher may be waiting for the next change.
    awaited: AtomicBool,
    changed: Notify,
    ended: Notify,
}

// Public types contain this, and programs may rely on this trait, which a lock of `parking_lot` lacks.
impl<T> std::panic::RefUnwindSafe for WatchCell<T> {}

#[derive(Debug)]
struct Versioned<T> {
    value: T,
    /// Counts changes.
    version: u64,
    /// Whether the value is final.
    ended: bool,
}

/// Reads a cell, and remembers the last change that it has seen.
#[derive(Debug)]
pub(crate) struct Watcher<T> {
    cell: Arc<WatchCell<T>>,
    seen: u64,
}

impl<T: Clone> WatchCell<T> {
    pub(crate) fn new(value: T) -> Arc<Self> {
        Arc::new(Self {
            shown: Mutex::new(Versioned { value, version: 0, ended: false }),
            awaited: AtomicBool::new(false),
            changed: Notify::new(),
            ended: Notify::new(),
        })
    }

    /// Changes the value. `change` returns whether it has changed anything.
    pub(crate) fn change(&self, change: impl FnOnce(&mut T) -> bool) -> bool {
        let changed = {
            let mut shown = self.shown();
            let changed = change(&mut shown.value);
            shown.version += u64::from(changed);
            changed
        };
        // A watcher sets the flag before it reads the value, so no wake-up is lost.
        if changed
            && self.awaited.load(Ordering::Acquire)
            && self.awaited.swap(false, Ordering::AcqRel)
        {
            self.changed.notify_waiters();
        }
        changed
    }

    /// Marks the value as final.
    pub(crate) fn end(&self) {
        self.shown().ended = true;
        self.changed.notify_waiters();
        self.ended.notify_waiters();
    }

    /// Reads the value. `see` must not run user code.
    pub(crate) fn see<U>(&self, see: impl FnOnce(&T) -> U) -> U {
        see(&self.shown().value)
    }

    /// Waits until the value is final. Cancel-safe.
    pub(crate) async fn wait_for_end(&self) {
        let mut ended = pin!(self.ended.notified());
        ended.as_mut().enable();
        if !self.shown().ended {
            ended.await;
        }
    }

    /// Returns a watcher that has seen only the initial value.
    pub(crate) fn watcher(self: &Arc<Self>) -> Watcher<T> {
        Watcher { cell: self.clone(), seen: 0 }
    }

    fn shown(&self) -> MutexGuard<'_, Versioned<T>> {
        // Every change under the lock is a single assignment, so a panic leaves nothing half changed.
        self.shown.lock()
    }
}

impl<T: Clone> Watcher<T> {
    /// See [`WatchCell::see`].
    pub(crate) fn see<U>(&self, see: impl FnOnce(&T) -> U) -> U {
        self.cell.see(see)
    }

    pub(crate) fn latest(&mut self) -> T {
        let shown = self.cell.shown();
        self.seen = shown.version;
        shown.value.clone()
    }

    /// Waits for a value that this watcher has not seen. Returns `None` after the final value. Cancel-safe.
    pub(crate) async fn next(&mut self) -> Option<T> {
        loop {
            let mut changed = pin!(self.cell.changed.notified());
            changed.as_mut().enable();
            self.cell.awaited.store(true, Ordering::Release);
            {
                let shown = self.cell.shown();
                if shown.version != self.seen {
                    self.seen = shown.version;
                    return Some(shown.value.clone());
                }
                if shown.ended {
                    return None;
                }
            }
            changed.await;
        }
    }
}

impl<T> Clone for Watcher<T> {
    fn clone(&self) -> Self {
        Self { cell: self.cell.clone(), seen: self.seen }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        sync::atomic::AtomicUsize,
        task::{Context, Poll, Wake, Waker},
    };

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn set(cell: &WatchCell<u32>, to: u32) -> bool {
        cell.change(|value| std::mem::replace(value, to) != to)
    }

    #[test]
    fn a_waiting_watcher_is_woken_once_by_a_change_and_when_the_cell_ends() {
        let cell = WatchCell::new(0);
        let (mut one, mut other) = (cell.watcher(), cell.watcher());
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(woken.clone());
        let mut context = Context::from_waker(&waker);
        let wakes = || woken.0.swap(0, Ordering::Relaxed);
        {
            let (mut first, mut second) = (pin!(one.next()), pin!(other.next()));
            assert!(first.as_mut().poll(&mut context).is_pending());
            assert!(second.as_mut().poll(&mut context).is_pending());
            assert!(!set(&cell, 0) && wakes() == 0, "it is the same");
            assert!(first.as_mut().poll(&mut context).is_pending());
            assert!(set(&cell, 1) && wakes() == 2);
            assert!(set(&cell, 2) && wakes() == 0, "they know already");
            assert_eq!(first.poll(&mut context), Poll::Ready(Some(2)));
            assert_eq!(second.poll(&mut context), Poll::Ready(Some(2)));
        }
        assert!(set(&cell, 3) && wakes() == 0, "nobody waits");
        {
            let mut end = pin!(cell.wait_for_end());
            assert!(end.as_mut().poll(&mut context).is_pending());
            assert!(set(&cell, 4) && wakes() == 0, "it waits for the end alone");
            let mut seen_all = cell.watcher();
            seen_all.latest();
            let mut more = pin!(seen_all.next());
            assert!(more.as_mut().poll(&mut context).is_pending());
            cell.end();
            assert_eq!((wakes(), end.poll(&mut context)), (2, Poll::Ready(())));
            assert_eq!(more.poll(&mut context), Poll::Ready(None));
        }
        assert_eq!(
            pin!(one.next()).poll(&mut context),
            Poll::Ready(Some(4)),
            "the last one is seen"
        );
        assert_eq!(pin!(one.next()).poll(&mut context), Poll::Ready(None));
        assert_eq!(other.latest(), 4);
        assert_eq!(pin!(other.next()).poll(&mut context), Poll::Ready(None));
        assert_eq!(pin!(cell.wait_for_end()).poll(&mut context), Poll::Ready(()));
    }

    #[test]
    fn a_cloned_watcher_inherits_the_last_seen_value() {
        let cell = WatchCell::new(0);
        let mut watcher = cell.watcher();
        set(&cell, 1);
        let mut before = watcher.clone();
        assert_eq!(watcher.latest(), 1);
        let (mut after, mut context) = (watcher.clone(), Context::from_waker(Waker::noop()));
        assert_eq!(pin!(before.next()).poll(&mut context), Poll::Ready(Some(1)));
        assert!(pin!(after.next()).poll(&mut context).is_pending());
    }
}
