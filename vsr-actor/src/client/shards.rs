//! Where the callers of a busy session leave their requests: each thread behind a lock of its own, so that they do not wait for each other.
//!
//! A shard takes requests only while it is open. It is opened, emptied and closed under the session's lock, which is taken first.

use crate::replies::Caller;
use std::{
    array,
    mem::{swap, take},
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::time::Instant;

/// More threads share them.
const SHARDS: usize = 16;

/// A request without a number.
pub(super) struct Call<R> {
    /// Higher than that of every call that was in a shard before this one began.
    pub(super) order: u64,
    /// The length of its operation.
    pub(super) bytes: usize,
    pub(super) checksum: u64,
    pub(super) caller: Caller<R>,
    pub(super) since: Instant,
}

/// Calls, and their operations one behind the other.
struct Calls<R> {
    calls: Vec<Call<R>>,
    operations: Vec<u8>,
}

impl<R> Default for Calls<R> {
    fn default() -> Self {
        Self { calls: Vec::new(), operations: Vec::new() }
    }
}

impl<R> Calls<R> {
    #[inline]
    fn push(&mut self, call: Call<R>, operation: &[u8]) {
        self.calls.push(call);
        self.operations.extend_from_slice(operation);
    }
}

struct Shard<R> {
    /// It takes calls with this deadline that began no earlier than this: one that has waited for room may be due before the driver looks. Nothing: it
    /// is closed, and empty.
    open_for: Option<(Duration, Instant)>,
    content: Calls<R>,
}

/// Processors fetch cache lines in pairs.
#[repr(align(128))]
struct Padded<T>(T);

/// The callers' side.
pub(super) struct Shards<R>(Box<[Padded<Mutex<Shard<R>>>; SHARDS]>);

/// The shard of this thread.
#[inline]
fn own() -> usize {
    static THREADS: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static OWN: usize = THREADS.fetch_add(1, Ordering::Relaxed) % SHARDS;
    }
    OWN.with(|own| *own)
}

impl<R> Shards<R> {
    pub(super) fn new() -> Self {
        let closed = |_| Padded(Mutex::new(Shard { open_for: None, content: Calls::default() }));
        Self(Box::new(array::from_fn(closed)))
    }

    #[inline]
    fn lock(&self, index: usize) -> MutexGuard<'_, Shard<R>> {
        self.0[index].0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Leaves a call in this thread's shard, if that is open for it.
    #[inline]
    pub(super) fn push(&self, call: Call<R>, operation: &[u8], deadline: Duration) -> Result<(), Call<R>> {
        let mut shard = self.lock(own());
        if shard.open_for.is_none_or(|(of, since)| of != deadline || call.since < since) {
            return Err(call);
        }
        shard.content.push(call, operation);
        Ok(())
    }
}

/// The session's side.
pub(super) struct Collector<R> {
    /// Each shard that was opened since all were [closed](Self::close).
    used: Vec<Used<R>>,
}

struct Used<R> {
    index: usize,
    is_open: bool,
    /// Changes places with the content of the shard. Empty except between that and [`Collector::merge`].
    collected: Calls<R>,
}

impl<R> Collector<R> {
    pub(super) fn new() -> Self {
        Self { used: Vec::new() }
    }

    pub(super) fn is_unused(&self) -> bool {
        self.used.is_empty()
    }

    pub(super) fn has_open(&self) -> bool {
        self.used.iter().any(|used| used.is_open)
    }

    /// Opens this thread's shard with a call.
    pub(super) fn open(&mut self, shards: &Shards<R>, call: Call<R>, operation: &[u8], deadline: Duration) {
        let index = own();
        match self.used.iter_mut().find(|used| used.index == index) {
            Some(used) => used.is_open = true,
            None => self.used.push(Used { index, is_open: true, collected: Calls::default() }),
        }
        let mut shard = shards.lock(index);
        shard.open_for = Some((deadline, call.since));
        shard.content.push(call, operation);
    }

    /// Empties the shards, unless they have more than `max` calls. How many calls and bytes there are to [`merge`](Self::merge).
    ///
    /// All are locked at once: a call must not be collected without one that came before it on another thread. They stay open, or their callers would
    /// wait for the session's lock until all is merged.
    pub(super) fn collect(&mut self, shards: &Shards<R>, max: usize) -> Option<(usize, usize)> {
        let mut locked: [_; SHARDS] =
            array::from_fn(|at| self.used.get(at).map(|used| shards.lock(used.index)));
        let count = locked.iter().flatten().map(|shard| shard.content.calls.len()).sum();
        if count > max {
            return None;
        }
        for (shard, used) in locked.iter_mut().flatten().zip(&mut self.used) {
            swap(&mut shard.content, &mut used.collected);
        }
        Some((count, self.used.iter().map(|used| used.collected.operations.len()).sum()))
    }

    /// Gives out what was collected, in order.
    #[inline]
    pub(super) fn merge(&mut self, mut each: impl FnMut(Call<R>, &[u8])) {
        let collected = self.used.iter_mut().map(|used| &mut used.collected);
        let mut left: Vec<_> = collected
            .filter(|it| !it.calls.is_empty())
            .map(|it| (it.calls.drain(..), it.operations.as_slice()))
            .collect();
        let first = |calls: &[Call<R>]| calls.first().map_or(u64::MAX, |call| call.order);
        while let Some((calls, operations)) = left.iter_mut().min_by_key(|(calls, _)| first(calls.as_slice()))
            && let Some(call) = calls.next()
        {
            let (operation, rest) = operations.split_at(call.bytes);
            *operations = rest;
            each(call, operation);
        }
        drop(left);
        self.used.iter_mut().for_each(|used| used.collected.operations.clear());
    }

    /// Closes the shards that have no calls: whoever opens one again notifies the home.
    pub(super) fn close_empty(&mut self, shards: &Shards<R>) {
        for used in self.used.iter_mut().filter(|used| used.is_open) {
            let mut shard = shards.lock(used.index);
            if shard.content.calls.is_empty() {
                (shard.open_for, used.is_open) = (None, false);
            }
        }
    }

    /// Closes all shards, gives out their calls in order, and frees their memory. One by one will do: who finds a shard closed waits for the session.
    pub(super) fn close(&mut self, shards: &Shards<R>, each: impl FnMut(Call<R>, &[u8])) {
        for used in &mut self.used {
            let mut shard = shards.lock(used.index);
            (shard.open_for, used.collected) = (None, take(&mut shard.content));
        }
        self.merge(each);
        self.used.clear();
    }
}
