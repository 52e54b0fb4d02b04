//! Where the callers of a busy session leave their requests: each thread behind a lock of its own, so that they do not wait for each other.
//!
//! A shard takes requests only while it is open. It is opened, emptied and closed under the session's lock, which is taken first.

use super::reply_slots::{ReplySlots, SlotReceiver, SlotSender};
use std::{
    array,
    iter::Take,
    mem::{replace, swap},
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
    vec,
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
    pub(super) caller: SlotSender<R>,
    pub(super) since: Instant,
}

/// A [`Call`] before it has its place in a shard, and one for its reply.
#[derive(Clone, Copy)]
pub(super) struct NewCall<'a> {
    pub(super) order: u64,
    pub(super) operation: &'a [u8],
    pub(super) checksum: u64,
    pub(super) since: Instant,
    pub(super) deadline: Duration,
}

/// Calls of one shard that follow each other. All must be taken.
pub(super) type InARow<'a, 'b, R> = Take<&'a mut vec::Drain<'b, Call<R>>>;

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

struct Shard<R> {
    /// It takes calls with this deadline that began no earlier than this: one that has waited for room may be due before the driver looks. Nothing: it
    /// is closed, and empty.
    open_for: Option<(Duration, Instant)>,
    content: Calls<R>,
    slots: ReplySlots<R>,
}

impl<R> Shard<R> {
    fn closed() -> Self {
        Self { open_for: None, content: Calls::default(), slots: ReplySlots::default() }
    }

    #[inline(always)]
    fn push(&mut self, call: NewCall<'_>) -> SlotReceiver<R> {
        let NewCall { order, operation, checksum, since, .. } = call;
        let (caller, reply) = self.slots.next();
        self.content.calls.push(Call { order, bytes: operation.len(), checksum, caller, since });
        self.content.operations.extend_from_slice(operation);
        reply
    }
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
        Self(Box::new(array::from_fn(|_| Padded(Mutex::new(Shard::closed())))))
    }

    #[inline]
    fn lock(&self, index: usize) -> MutexGuard<'_, Shard<R>> {
        self.0[index].0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Leaves a call in this thread's shard, if that is open for it.
    #[inline]
    pub(super) fn push(&self, call: NewCall<'_>) -> Option<SlotReceiver<R>> {
        let mut shard = self.lock(own());
        let is_open = shard.open_for.is_some_and(|(of, since)| of == call.deadline && since <= call.since);
        is_open.then(|| shard.push(call))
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
    pub(super) fn open(&mut self, shards: &Shards<R>, call: NewCall<'_>) -> SlotReceiver<R> {
        let index = own();
        match self.used.iter_mut().find(|used| used.index == index) {
            Some(used) => used.is_open = true,
            None => self.used.push(Used { index, is_open: true, collected: Calls::default() }),
        }
        let mut shard = shards.lock(index);
        shard.open_for = Some((call.deadline, call.since));
        shard.push(call)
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

    /// Gives out what was collected, in order: calls, and their operations one behind the other.
    #[inline]
    pub(super) fn merge(&mut self, mut each: impl FnMut(InARow<'_, '_, R>, &[u8])) {
        let collected = self.used.iter_mut().map(|used| &mut used.collected);
        let mut left: Vec<_> = collected
            .filter(|it| !it.calls.is_empty())
            .map(|it| (it.calls.drain(..), it.operations.as_slice()))
            .collect();
        let first = |calls: &vec::Drain<'_, Call<R>>| calls.as_slice()[0].order;
        while !left.is_empty() {
            left.sort_unstable_by_key(|(calls, _)| first(calls));
            let until = left.get(1).map_or(u64::MAX, |(calls, _)| first(calls));
            let (calls, operations) = &mut left[0];
            let in_a_row = calls.as_slice().iter().take_while(|call| call.order <= until);
            let (count, bytes) =
                in_a_row.fold((0, 0), |(count, bytes), call| (count + 1, bytes + call.bytes));
            each(calls.take(count), operations.split_off(..bytes).expect("each call has its operation"));
            if calls.len() == 0 {
                left.swap_remove(0);
            }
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
    pub(super) fn close(&mut self, shards: &Shards<R>, each: impl FnMut(InARow<'_, '_, R>, &[u8])) {
        for used in &mut self.used {
            used.collected = replace(&mut *shards.lock(used.index), Shard::closed()).content;
        }
        self.merge(each);
        self.used.clear();
    }
}
