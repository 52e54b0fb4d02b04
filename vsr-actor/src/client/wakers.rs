//! Who wakes the callers of a batch, and on which thread.
//!
//! Tokio runs a task where it is woken, and an idle worker steals whichever tasks come next. So with many callers two in five move between
//! processors at each request, and their memory with them. Where replicas run on several workers, each wakes the callers that came from its own thread
//! instead: the replica that has the replies leaves their wakers in that thread's list.
//!
//! Nobody relies on that. Whoever adds to a list spawns a task that empties it if nobody else has.

use super::shards::{Padded, SHARDS, own};
use crate::{panics::caught, replica::inbox::to_the_end_of_the_queue};
use std::{
    mem::take,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    task::Waker,
};

/// Fewer callers are not worth a task.
const LEFT_FROM: usize = 32;
/// So often that task lets the others of its worker go first.
const ROUNDS: usize = 2;

/// One for each shard, and so for each thread. Of all groups and runtimes: where a task is woken changes nothing but its speed.
static LISTS: [Padded<List>; SHARDS] = [const { Padded(List::new()) }; SHARDS];

/// Callers that are left to a thread.
struct List {
    /// A replica has run on that thread since a fallback last had to empty the list.
    is_served: AtomicBool,
    left: Mutex<Left>,
}

struct Left {
    wakers: Vec<Waker>,
    /// How often they were taken.
    generation: u64,
}

impl List {
    const fn new() -> Self {
        Self {
            is_served: AtomicBool::new(false),
            left: Mutex::new(Left { wakers: Vec::new(), generation: 0 }),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Left> {
        self.left.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes all `wakers`, if that is likely to pay.
    fn leave(&'static self, wakers: &mut Vec<Waker>) {
        if wakers.len() < LEFT_FROM || !self.is_served.load(Ordering::Relaxed) {
            return;
        }
        let mut left = self.lock();
        // Also if the list has one: that may be on another runtime.
        let fallback = Fallback { list: self, generation: left.generation };
        left.wakers.append(wakers);
        drop(left);
        tokio::spawn(fallback.wait());
        let_the_last_task_be_stolen();
    }

    fn serve(&self) {
        self.is_served.store(true, Ordering::Relaxed);
        let left = self.lock();
        if !left.wakers.is_empty() {
            wake_left(left);
            let_the_last_task_be_stolen();
        }
    }
}

/// The task that a worker was given last waits where no other steals it: for as long as the replica keeps this worker.
fn let_the_last_task_be_stolen() {
    tokio::spawn(async {});
}

/// They may be callers of another group: a waker that panics is no failure of whoever is here.
fn wake_left(mut left: MutexGuard<'_, Left>) {
    left.generation += 1;
    let mut wakers = take(&mut left.wakers);
    drop(left);
    drop(wake(&mut wakers));
}

/// Empties a list when it is dropped, as by a runtime that ends, unless somebody has since it was made.
struct Fallback {
    list: &'static List,
    generation: u64,
}

impl Fallback {
    async fn wait(self) {
        for _ in 0..ROUNDS {
            to_the_end_of_the_queue().await;
        }
    }
}

impl Drop for Fallback {
    fn drop(&mut self) {
        let left = self.list.lock();
        if left.generation == self.generation {
            self.list.is_served.store(false, Ordering::Relaxed);
            wake_left(left);
        }
    }
}

/// For a replica that has applied a batch, on a runtime with several workers.
#[inline(never)]
pub(crate) fn wake_callers_of_this_thread() {
    LISTS[own()].0.serve();
}

/// Wakes all, also those behind one that panics. What the first panic said.
fn wake(wakers: &mut Vec<Waker>) -> Result<(), String> {
    // A clone is the only way to read a task. In so short a loop the processor fetches many at once; to wake one takes too long for that.
    let mut result = caught(|| wakers.iter().for_each(|waker| drop(waker.clone())));
    let mut left = wakers.drain(..);
    while left.len() > 0 {
        result = result.and(caught(|| left.by_ref().for_each(Waker::wake)));
    }
    result
}

/// Callers that have their replies, and are still to be woken: at the latest when this is dropped.
#[derive(Default)]
pub(crate) struct Wakers {
    /// By the shard that they came from.
    by_shard: Vec<Vec<Waker>>,
    has_any: bool,
}

impl Wakers {
    #[inline]
    pub(super) fn of_shard(&mut self, shard: usize) -> &mut Vec<Waker> {
        self.has_any = true;
        if self.by_shard.len() <= shard {
            self.by_shard.resize_with(shard + 1, Vec::new);
        }
        &mut self.by_shard[shard]
    }

    /// Wakes them, or leaves them to their own threads if the runtime `has_other_workers`. Fails with what a waker said that panicked.
    #[inline]
    pub(crate) fn wake(&mut self, has_other_workers: bool) -> Result<(), String> {
        if self.has_any { self.wake_all(if has_other_workers { &LISTS } else { &[] }) } else { Ok(()) }
    }

    #[inline(never)]
    fn wake_all(&mut self, lists: &'static [Padded<List>]) -> Result<(), String> {
        self.has_any = false;
        for (shard, (wakers, Padded(list))) in self.by_shard.iter_mut().zip(lists).enumerate() {
            if shard != own() {
                list.leave(wakers);
            }
        }
        self.by_shard.iter_mut().map(wake).fold(Ok(()), Result::and)
    }
}

impl Drop for Wakers {
    fn drop(&mut self) {
        drop(self.wake(false));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        array,
        sync::{Arc, atomic::AtomicUsize, mpsc},
        task::Wake,
        time::Duration,
    };
    use tokio::runtime::Builder;

    const MANY: usize = 100;

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Lists that no other test has, all of them served, and callers.
    struct Threads {
        lists: &'static [Padded<List>; SHARDS],
        woken: Arc<Woken>,
    }

    fn other() -> usize {
        (own() + 1) % SHARDS
    }

    impl Threads {
        fn new() -> Self {
            let lists = &*Box::leak(Box::new(array::from_fn(|_| Padded(List::new()))));
            lists.iter().for_each(|list| list.0.serve());
            Self { lists, woken: Arc::default() }
        }

        /// So many callers of a shard have their replies. How many were woken since that was asked last.
        fn answer(&self, shard: usize, count: usize) -> usize {
            let mut wakers = Wakers::default();
            wakers.of_shard(shard).resize(count, self.woken.clone().into());
            assert_eq!(wakers.wake_all(self.lists), Ok(()));
            self.woken()
        }

        fn woken(&self) -> usize {
            self.woken.0.swap(0, Ordering::Relaxed)
        }

        async fn woken_after_the_fallback(&self) -> usize {
            for _ in 0..=ROUNDS + 1 {
                to_the_end_of_the_queue().await;
            }
            self.woken()
        }
    }

    #[tokio::test]
    async fn many_callers_of_another_thread_are_woken_there() {
        let threads = Threads::new();
        assert_eq!(
            (threads.answer(own(), MANY), threads.answer(other(), LEFT_FROM - 1)),
            (MANY, LEFT_FROM - 1)
        );
        for _ in 0..2 {
            assert_eq!((threads.answer(other(), MANY), threads.answer(other(), MANY)), (0, 0));
            threads.lists[other()].0.serve();
            assert_eq!((threads.woken(), threads.woken_after_the_fallback().await), (2 * MANY, 0));
        }
    }

    #[tokio::test]
    async fn a_thread_that_does_not_come_delays_its_callers_once() {
        let threads = Threads::new();
        for _ in 0..2 {
            assert_eq!((threads.answer(other(), MANY), threads.woken_after_the_fallback().await), (0, MANY));
            assert_eq!(threads.answer(other(), MANY), MANY);
            threads.lists[other()].0.serve();
        }
    }

    #[test]
    fn callers_wait_neither_for_a_runtime_that_ends_nor_for_another_that_stands_still() {
        let [first, second] =
            [(); 2].map(|()| Builder::new_current_thread().build().expect("it needs nothing"));
        let threads = Threads::new();
        for runtime in [&first, &second] {
            assert_eq!(runtime.block_on(async { threads.answer(other(), MANY) }), 0);
        }
        drop(second);
        assert_eq!(threads.woken(), 2 * MANY);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn callers_do_not_wait_for_a_replica_that_keeps_its_worker() {
        /// As the waker of a task does, it gives the worker something to run.
        struct Caller(mpsc::Sender<()>);

        impl Wake for Caller {
            fn wake(self: Arc<Self>) {
                tokio::spawn(async move { self.0.send(()) });
            }
        }

        for serves in [false, true] {
            let replica = tokio::spawn(async move {
                let (list, (tell, told)) = (&Threads::new().lists[0].0, mpsc::channel());
                let mut wakers = vec![Arc::new(Caller(tell)).into(); MANY];
                if serves {
                    list.lock().wakers = wakers;
                    list.serve();
                } else {
                    list.leave(&mut wakers);
                }
                // The bound only ends a test that has failed.
                (0..MANY).all(|_| told.recv_timeout(Duration::from_secs(60)).is_ok())
            });
            assert!(replica.await.expect("it does not panic"), "serves: {serves}");
        }
    }

    #[tokio::test]
    async fn a_waker_that_panics_leaves_nobody_waiting_and_fails_only_whoever_answers_it() {
        struct Panics;

        impl Wake for Panics {
            fn wake(self: Arc<Self>) {
                panic!("asked to");
            }
        }

        for (shard, result) in [(own(), Err("asked to".to_owned())), (other(), Ok(()))] {
            let (threads, mut wakers) = (Threads::new(), Wakers::default());
            wakers.of_shard(shard).resize(MANY, threads.woken.clone().into());
            wakers.of_shard(shard).insert(MANY / 2, Arc::new(Panics).into());
            assert_eq!(wakers.wake_all(threads.lists), result);
            threads.lists[shard].0.serve();
            assert_eq!(threads.woken(), MANY);
        }
    }
}
