//! A replica's task, which two may poll: the runtime, and a caller who waits for the replica anyway.
//!
//! An operation of a lone client goes through three turns of replicas. The runtime may wake another thread for each of them, which takes longer than the
//! turn itself. Such a caller polls the replicas that its request wakes on its own thread: see [`Inline`].

use crate::tasks::Work;
use std::{
    cell::RefCell,
    future::{Future, poll_fn},
    mem::{replace, take},
    panic::{AssertUnwindSafe, catch_unwind},
    pin::{Pin, pin},
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicU8, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
};
use tokio::{
    runtime::{Handle as Runtime, Id as RuntimeId},
    task::unconstrained,
};
use tracing::Span;

/// One caller polls so often, and no more: others may keep the replicas busy.
const POLLS_MAX: usize = 16;

/// It is to be polled. Then it is claimed, or the runtime has it in a queue, or whoever woke it is about to see to one of the two.
const WOKEN: u8 = 1;
/// A caller or the runtime alone may poll it. Wake-ups schedule nothing meanwhile: [`Task::release`] does.
const CLAIMED: u8 = 2;
/// It has ended in a caller's hands, and the runtime is still to hear of that.
const ENDED: u8 = 4;

struct Task {
    /// Locked by whoever has claimed the task, and to drop it. Nothing after that.
    work: Mutex<Option<Work>>,
    state: AtomicU8,
    /// Wakes the runtime's task, from its first poll on.
    spawned: OnceLock<Waker>,
    runtime: RuntimeId,
}

/// What the runtime polls. Dropped, it drops the work.
pub(crate) struct Spawned {
    task: Arc<Task>,
    waker: Waker,
}

thread_local! {
    static CALLER: RefCell<Caller> = const { RefCell::new(Caller { runtime: None, woken: Vec::new(), had_turn: false }) };
}

/// A caller on this thread who polls replicas.
struct Caller {
    /// Whose replicas; nothing while there is no such caller.
    runtime: Option<RuntimeId>,
    /// What was woken on this thread since, the latest last, and whether this caller has claimed it.
    woken: Vec<(Arc<Task>, bool)>,
    /// The one that is polled has had the one turn that it gets.
    had_turn: bool,
}

/// Calls back with the caller of this thread. Nothing may be woken or dropped meanwhile. A thread that ends has none any more.
fn with_caller<T>(act: impl FnOnce(&mut Caller) -> T) -> Option<T> {
    CALLER.try_with(|caller| act(&mut caller.borrow_mut())).ok()
}

/// To be waited for before each turn of a replica: a caller polls it for one turn, however much there is to do. Whether it had to wait.
pub(crate) async fn one_turn() -> bool {
    let mut has_waited = false;
    poll_fn(|context| {
        let has_had_it =
            |caller: &mut Caller| caller.runtime.is_some() && replace(&mut caller.had_turn, true);
        if with_caller(has_had_it) == Some(true) && !has_waited {
            has_waited = true;
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(has_waited)
    })
    .await
}

impl Spawned {
    /// To be spawned on this runtime.
    pub(crate) fn new(work: Work, runtime: &Runtime) -> Self {
        let task = Arc::new(Task {
            work: Mutex::new(Some(work)),
            state: AtomicU8::new(WOKEN),
            spawned: OnceLock::new(),
            runtime: runtime.id(),
        });
        Self { waker: task.waker(), task }
    }
}

impl Future for Spawned {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Self { task, waker } = &*self;
        task.spawned.get_or_init(|| context.waker().clone());
        // A caller may have done what it was woken for.
        if !task.is(WOKEN | ENDED) || !task.claim() {
            return Poll::Pending;
        }
        // At its end it stays claimed: nobody polls it again.
        if task.poll(waker).is_ready() {
            return Poll::Ready(());
        }
        task.release();
        Poll::Pending
    }
}

impl Drop for Spawned {
    fn drop(&mut self) {
        // Waits for a caller who polls it now. That is another thread's: a task is dropped by its runtime, which the code of a task cannot do from within.
        let work = self.task.work().take();
        drop(work);
    }
}

impl Task {
    /// Made in one place: two wakers of a task are known to be the same by the code that they were compiled to.
    #[inline(never)]
    fn waker(self: &Arc<Self>) -> Waker {
        Waker::from(self.clone())
    }

    /// Leaves it to the runtime.
    fn schedule(&self) {
        if let Some(spawned) = self.spawned.get() {
            spawned.wake_by_ref();
        }
    }

    fn work(&self) -> MutexGuard<'_, Option<Work>> {
        self.work.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is(&self, any_of: u8) -> bool {
        self.state.load(Ordering::Acquire) & any_of != 0
    }

    /// False: somebody has it already.
    fn claim(&self) -> bool {
        self.state.fetch_or(CLAIMED, Ordering::AcqRel) & CLAIMED == 0
    }

    fn release(&self) {
        if self.state.fetch_and(!CLAIMED, Ordering::AcqRel) & (WOKEN | ENDED) != 0 {
            self.schedule();
        }
    }

    fn release_if_idle(&self) -> bool {
        self.state.compare_exchange(CLAIMED, 0, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// For whoever has claimed it.
    fn poll(&self, waker: &Waker) -> Poll<()> {
        let has_ended = self.state.fetch_and(!WOKEN, Ordering::AcqRel) & ENDED != 0;
        match &mut *self.work() {
            Some(work) if !has_ended => work.as_mut().poll(&mut Context::from_waker(waker)),
            _ => Poll::Ready(()),
        }
    }

    /// For a caller who has claimed it.
    fn poll_inline(self: &Arc<Self>) {
        let waker = self.waker();
        // What a replica receives is no part of what its caller may receive before it has to let others go first. It has one turn.
        let turn = pin!(unconstrained(poll_fn(|context| self.poll(context.waker()))));
        let poll = || turn.poll(&mut Context::from_waker(&waker)).is_ready();
        // A replica's panic is not its caller's.
        if catch_unwind(AssertUnwindSafe(poll)).unwrap_or(true) {
            self.state.fetch_or(ENDED, Ordering::AcqRel);
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let before = self.state.fetch_or(WOKEN, Ordering::AcqRel);
        if with_caller(|caller| caller.take(self)) != Some(true) && before & (WOKEN | CLAIMED) == 0 {
            self.schedule();
        }
    }
}

impl Caller {
    /// Also one that the runtime has in a queue: it may be behind a long turn of another replica there, in the slot from which no worker steals.
    fn take(&mut self, task: &Arc<Task>) -> bool {
        if self.runtime != Some(task.runtime) {
            return false;
        }
        let known = self.woken.iter().position(|(woken, _)| Arc::ptr_eq(woken, task));
        let (task, is_claimed) = known.map_or_else(|| (task.clone(), false), |at| self.woken.remove(at));
        let is_claimed = is_claimed || task.claim();
        self.woken.push((task, is_claimed));
        true
    }

    /// The latest first: an acknowledgement goes before the next backup, which is not needed for the answer. None twice in a row: one that wakes
    /// itself wants others to go first.
    fn next(&mut self, last: Option<&Arc<Task>>) -> Option<Arc<Task>> {
        self.had_turn = false;
        let mut next = None;
        for (task, is_claimed) in self.woken.iter_mut().rev() {
            if last.is_some_and(|last| Arc::ptr_eq(last, task)) {
                // Its timers and other clients must not wait for the next one's turn, which may be long.
                *is_claimed = !task.release_if_idle();
            } else if next.is_none() && task.is(WOKEN) {
                *is_claimed = *is_claimed || task.claim();
                next = is_claimed.then(|| task.clone());
            }
        }
        next
    }
}

/// A caller who is about to wake a replica, and to wait for it. Until it is dropped, replicas that are woken on this thread wait for it; then those that are
/// left go to the runtime.
///
/// A replica runs only on threads that have entered its own runtime. As its code would be in the caller's span, a caller who is in one leaves all to the runtime.
pub(crate) struct Inline(());

impl Inline {
    /// Nothing if this thread is no place for it.
    pub(crate) fn begin() -> Option<Self> {
        let runtime = Runtime::try_current().ok()?.id();
        if !Span::current().is_none() {
            return None;
        }
        let begun = with_caller(|caller| {
            let is_free = caller.runtime.is_none();
            caller.runtime.get_or_insert(runtime);
            is_free
        });
        // Not made and dropped again for a caller within another: that would be the end of the outer one.
        if begun == Some(true) { Some(Self(())) } else { None }
    }

    /// Polls the replicas that were woken, and those that they wake, until the caller has its answer.
    pub(crate) fn run(self, is_answered: impl Fn() -> bool) {
        let mut last = None;
        for _ in 0..POLLS_MAX {
            last = with_caller(|caller| caller.next(last.as_ref())).flatten();
            let Some(task) = &last else { return };
            task.poll_inline();
            if is_answered() {
                return;
            }
        }
    }
}

impl Drop for Inline {
    fn drop(&mut self) {
        let left = with_caller(|caller| {
            caller.runtime = None;
            take(&mut caller.woken)
        });
        let Some(mut left) = left else { return };
        left.drain(..).filter(|(_, is_claimed)| *is_claimed).for_each(|(task, _)| task.release());
        // For its capacity.
        with_caller(|caller| caller.woken = left);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicUsize;
    use tokio::{
        runtime::Builder,
        sync::{Notify, mpsc, oneshot},
        task::yield_now,
    };

    fn spawn(work: impl Future<Output = ()> + Send + 'static) -> tokio::task::JoinHandle<()> {
        let runtime = Runtime::current();
        runtime.spawn(Spawned::new(Box::pin(work), &runtime))
    }

    /// A task that hands on whatever it gets.
    fn relay() -> (mpsc::UnboundedSender<u32>, mpsc::UnboundedReceiver<u32>) {
        let (into, mut from) = mpsc::unbounded_channel();
        let (to, out) = mpsc::unbounded_channel();
        spawn(async move {
            while let Some(message) = from.recv().await {
                if to.send(message).is_err() {
                    break;
                }
            }
        });
        (into, out)
    }

    #[tokio::test]
    async fn a_caller_polls_what_it_has_woken_until_it_has_its_answer() {
        let ((into, mut out), (late, mut later)) = (relay(), relay());
        yield_now().await;
        let inline = Inline::begin().expect("it is a task's thread");
        assert!(Inline::begin().is_none(), "one at a time");
        late.send(1).expect("the task runs");
        into.send(2).expect("the task runs");
        inline.run(|| !out.is_empty());
        assert_eq!(
            (out.try_recv(), later.is_empty()),
            (Ok(2), true),
            "the latest first, and no more than is needed"
        );
        assert_eq!(later.recv().await, Some(1), "the runtime has the rest");
        into.send(3).expect("the task runs");
        assert!(out.is_empty(), "nobody polls it here any more");
        assert_eq!(out.recv().await, Some(3));
    }

    #[tokio::test]
    async fn a_caller_polls_what_waits_for_the_runtime_already() {
        let (first, second) = (oneshot::channel::<()>(), oneshot::channel::<()>());
        let (tell, mut told) = oneshot::channel();
        spawn(async move {
            let _ = tokio::join!(first.1, second.1);
            let _ = tell.send(());
        });
        yield_now().await;
        drop(first.0);
        let inline = Inline::begin().expect("it is a task's thread");
        drop(second.0);
        inline.run(|| false);
        assert_eq!(told.try_recv(), Ok(()));
    }

    /// As a spare backup does, whose acknowledgement comes between the two turns of the primary.
    #[tokio::test]
    async fn a_caller_polls_again_what_another_thread_has_woken_meanwhile() {
        for answered_after in [2, 3] {
            let (primary, mut out) = relay();
            let (go, gone) = oneshot::channel::<()>();
            let from_afar = primary.clone();
            spawn(async move {
                let _ = gone.await;
                let _ = std::thread::spawn(move || from_afar.send(2)).join();
            });
            yield_now().await;
            let inline = Inline::begin().expect("it is a task's thread");
            drop(go);
            primary.send(1).expect("the task runs");
            let polls = AtomicUsize::new(1);
            inline.run(|| polls.fetch_add(1, Ordering::Relaxed) == answered_after);
            assert_eq!(out.len(), answered_after - 1);
            assert_eq!((out.recv().await, out.recv().await), (Some(1), Some(2)), "no wake-up is lost");
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_replica_that_has_had_its_turn_goes_on_while_the_caller_is_held_by_another() {
        let (tell, told) = std::sync::mpsc::channel();
        let (primary, mut from) = mpsc::unbounded_channel();
        let (go, gone) = oneshot::channel::<()>();
        let (end, ended) = oneshot::channel();
        let from_afar = primary.clone();
        let works: [Work; 2] = [
            Box::pin(async move {
                from.recv().await;
                drop(go);
                let _ = tell.send(from.recv().await);
            }),
            Box::pin(async move {
                let _ = gone.await;
                std::thread::spawn(move || from_afar.send(2));
                let _ = end.send(told.recv_timeout(std::time::Duration::from_secs(30)));
            }),
        ];
        for work in works {
            let spawned = Spawned::new(work, &Runtime::current());
            let task = spawned.task.clone();
            tokio::spawn(spawned);
            while task.is(WOKEN | CLAIMED) {
                yield_now().await;
            }
        }
        let inline = Inline::begin().expect("it is a thread of the runtime");
        primary.send(1).expect("the task runs");
        inline.run(|| false);
        assert_eq!(ended.await, Ok(Ok(Some(2))));
    }

    #[tokio::test]
    async fn tasks_that_wake_each_other_do_not_hold_a_caller() {
        let notifies: [Arc<Notify>; 2] = Default::default();
        for at in [0, 1] {
            let [own, other] = [at, 1 - at].map(|at| notifies[at].clone());
            spawn(async move {
                loop {
                    own.notified().await;
                    other.notify_one();
                }
            });
        }
        yield_now().await;
        let inline = Inline::begin().expect("it is a task's thread");
        notifies[0].notify_one();
        inline.run(|| false);
        assert!(Inline::begin().is_some(), "that was all");
    }

    #[tokio::test]
    async fn who_wakes_himself_lets_others_go_first() {
        let (go, gone) = oneshot::channel::<()>();
        let (tell, mut told) = oneshot::channel();
        spawn(async move {
            let _ = gone.await;
            let mut first = true;
            std::future::poll_fn(|context| {
                context.waker().wake_by_ref();
                if std::mem::take(&mut first) { Poll::Pending } else { Poll::Ready(()) }
            })
            .await;
            let _ = tell.send(());
        });
        yield_now().await;
        let inline = Inline::begin().expect("it is a task's thread");
        drop(go);
        inline.run(|| false);
        assert!(told.try_recv().is_err());
        told.await.expect("the runtime goes on with it");
    }

    #[tokio::test]
    async fn a_caller_polls_a_replica_for_one_turn() {
        let (go, gone) = oneshot::channel::<()>();
        let turns = Arc::new(AtomicUsize::new(0));
        let counted = turns.clone();
        spawn(async move {
            let _ = gone.await;
            for _ in 0..3 {
                one_turn().await;
                counted.fetch_add(1, Ordering::Relaxed);
            }
        });
        yield_now().await;
        let inline = Inline::begin().expect("it is a task's thread");
        drop(go);
        inline.run(|| false);
        assert_eq!(turns.load(Ordering::Relaxed), 1);
        yield_now().await;
        assert_eq!(turns.load(Ordering::Relaxed), 3, "the runtime bounds it otherwise");
    }

    #[tokio::test]
    async fn the_end_and_a_panic_are_the_tasks_own() {
        for panics in [false, true] {
            let (go, gone) = oneshot::channel::<()>();
            let task = spawn(async move {
                let _ = gone.await;
                assert!(!panics, "it was to panic");
            });
            yield_now().await;
            let inline = Inline::begin().expect("it is a task's thread");
            drop(go);
            inline.run(|| false);
            task.await.expect("the runtime hears of the end alone");
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn nothing_is_lost_where_a_caller_and_the_runtime_meet() {
        let (into, mut out) = relay();
        let other = into.clone();
        let sender = Runtime::current().spawn(async move {
            for _ in 0..20_000 {
                other.send(1).expect("the task runs");
                yield_now().await;
            }
        });
        let mut sum = 0;
        for _ in 0..20_000 {
            let inline = Inline::begin().expect("it is a thread of the runtime");
            into.send(1).expect("the task runs");
            inline.run(|| !out.is_empty());
            sum += out.recv().await.expect("the task runs");
        }
        sender.await.expect("it does not panic");
        while sum < 40_000 {
            sum += out.recv().await.expect("the task runs");
        }
    }

    #[test]
    fn a_task_runs_on_its_own_runtime() {
        let runtime = || Builder::new_current_thread().build().expect("a runtime needs nothing");
        let (its_own, other) = (runtime(), runtime());
        let (into, mut out) = its_own.block_on(async { relay() });
        its_own.block_on(yield_now());
        other.block_on(async {
            let inline = Inline::begin().expect("it is a task's thread");
            into.send(1).expect("the task runs");
            inline.run(|| !out.is_empty());
            assert!(out.is_empty());
        });
        assert_eq!(its_own.block_on(out.recv()), Some(1));
    }
}
