//! Where the callers of a busy session leave their requests: each thread behind a lock of its own, so that they do not wait for each other.
//!
//! A shard takes requests only while it is open. It is opened, emptied and closed under the session's lock, which is taken first.

use super::reply_slots::{ReplySlots, SlotReceiver, SlotSenders};
use std::{
    array,
    collections::VecDeque,
    mem::{replace, swap},
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    task::Waker,
    time::Duration,
};
use tokio::time::Instant;

/// More threads share them.
pub(super) const SHARDS: usize = 16;

/// A request without a number.
#[derive(Clone, Copy)]
pub(super) struct Call {
    /// Higher than that of every call that was in a shard before this one began.
    pub(super) order: u64,
    /// The length of its operation.
    pub(super) bytes: usize,
    pub(super) checksum: u64,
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

/// Calls, their operations one behind the other, and who waits for them.
struct Calls<R> {
    calls: Vec<Call>,
    operations: Vec<u8>,
    callers: VecDeque<SlotSenders<R>>,
}

impl<R> Default for Calls<R> {
    fn default() -> Self {
        Self { calls: Vec::new(), operations: Vec::new(), callers: VecDeque::new() }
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
    fn push(&mut self, call: NewCall<'_>, waker: Waker) -> SlotReceiver<R> {
        let NewCall { order, operation, checksum, since, .. } = call;
        let reply = self.slots.next(waker, &mut self.content.callers);
        self.content.calls.push(Call { order, bytes: operation.len(), checksum, since });
        self.content.operations.extend_from_slice(operation);
        reply
    }

    /// Its content changes places with an empty one.
    fn empty(&mut self, into: &mut Calls<R>) {
        self.slots.seal(&mut self.content.callers);
        swap(&mut self.content, into);
    }
}

/// Processors fetch cache lines in pairs.
#[repr(align(128))]
pub(super) struct Padded<T>(pub(super) T);

/// The callers' side.
pub(super) struct Shards<R>(Box<[Padded<Mutex<Shard<R>>>; SHARDS]>);

/// The shard of this thread.
#[inline]
pub(super) fn own() -> usize {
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

    /// Leaves a call in this thread's shard, if that is open for it. Otherwise the waker comes back.
    #[inline(always)]
    pub(super) fn push(&self, call: NewCall<'_>, waker: Waker) -> Result<SlotReceiver<R>, Waker> {
        let mut shard = self.lock(own());
        let is_open = shard.open_for.is_some_and(|(of, since)| of == call.deadline && since <= call.since);
        if is_open { Ok(shard.push(call, waker)) } else { Err(waker) }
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
    pub(super) fn open(&mut self, shards: &Shards<R>, call: NewCall<'_>, waker: Waker) -> SlotReceiver<R> {
        let index = own();
        match self.used.iter_mut().find(|used| used.index == index) {
            Some(used) => used.is_open = true,
            None => self.used.push(Used { index, is_open: true, collected: Calls::default() }),
        }
        let mut shard = shards.lock(index);
        shard.open_for = Some((call.deadline, call.since));
        shard.push(call, waker)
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
            shard.empty(&mut used.collected);
        }
        Some((count, self.used.iter().map(|used| used.collected.operations.len()).sum()))
    }

    /// Gives out what was collected, in order: calls, and their operations one behind the other. Who waits for them is added to `callers`.
    #[inline]
    pub(super) fn merge(
        &mut self,
        callers: &mut VecDeque<SlotSenders<R>>,
        mut each: impl FnMut(&[Call], &[u8]),
    ) {
        let collected = self.used.iter_mut().map(|used| &mut used.collected);
        let mut left: Vec<_> = collected
            .filter(|it| !it.calls.is_empty())
            .map(|it| (it.calls.as_slice(), it.operations.as_slice(), &mut it.callers))
            .collect();
        while !left.is_empty() {
            // The shard with the first call, and the first call of the others.
            let (mut next, mut until) = (0, u64::MAX);
            for (at, (calls, ..)) in left.iter().enumerate().skip(1) {
                let (first, other) = (left[next].0[0].order, calls[0].order);
                next = if other < first { at } else { next };
                until = until.min(first.max(other));
            }
            let (calls, operations, senders) = &mut left[next];
            let in_a_row = calls.iter().take_while(|call| call.order <= until);
            let (count, bytes) =
                in_a_row.fold((0, 0), |(count, bytes), call| (count + 1, bytes + call.bytes));
            SlotSenders::split_off(senders, count, |senders| callers.push_back(senders));
            each(&calls[..count], &operations[..bytes]);
            (*calls, *operations) = (&calls[count..], &operations[bytes..]);
            if calls.is_empty() {
                left.swap_remove(next);
            }
        }
        for Used { collected, .. } in &mut self.used {
            collected.calls.clear();
            collected.operations.clear();
        }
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
    pub(super) fn close(
        &mut self,
        shards: &Shards<R>,
        callers: &mut VecDeque<SlotSenders<R>>,
        each: impl FnMut(&[Call], &[u8]),
    ) {
        for used in &mut self.used {
            replace(&mut *shards.lock(used.index), Shard::closed()).empty(&mut used.collected);
        }
        self.merge(callers, each);
        self.used.clear();
    }
}
