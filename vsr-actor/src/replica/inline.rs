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
        Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak,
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
    /// Locked by whoever has claimed the task, and to drop it. Nothing after that. The waker refers to this task: a cycle, which dropping
    /// [`Spawned`] breaks.
    work: Mutex<Option<(Work, Waker)>>,
    state: AtomicU8,
    /// Wakes the runtime's task, from its first poll on.
    spawned: OnceLock<Waker>,
    runtime: RuntimeId,
}

/// What the runtime polls. Dropped, it drops the work.
pub(crate) struct Spawned {
    task: Arc<Task>,
}

thread_local! {
    static CALLER: RefCell<Caller> = const { RefCell::new(Caller { runtime: None, woken: Vec::new(), had_turn: false, is_undisputed: false }) };
}

/// A caller on this thread who polls replicas.
struct Caller {
    /// Whose replicas; nothing while there is no such caller.
    runtime: Option<RuntimeId>,
    /// What was woken on this thread since, the latest last, and whether this caller has claimed it.
    woken: Vec<(Arc<Task>, bool)>,
    /// The one that is polled has had the one turn that it gets.
    had_turn: bool,
    /// No other caller takes turns with it, so another worker may be idle.
    is_undisputed: bool,
}

/// Calls back with the caller of this thread. Nothing may be woken or dropped meanwhile. A thread that ends has none any more.
#[inline(always)]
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

/// Whether a caller polls the replica that asks.
#[inline]
pub(crate) fn is_inline() -> bool {
    with_caller(|caller| caller.runtime.is_some()) == Some(true)
}

/// The same, and another worker may be idle.
#[inline]
pub(crate) fn is_inline_undisputed() -> bool {
    with_caller(|caller| caller.runtime.is_some() && caller.is_undisputed) == Some(true)
}

/// A yield that no caller ends: what follows it is left to the runtime.
pub(crate) async fn leave_the_caller(yielded: impl Future<Output = ()>) {
    let mut yielded = pin!(yielded);
    poll_fn(|context| {
        if is_inline() {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        yielded.as_mut().poll(context)
    })
    .await;
}

impl Spawned {
    /// To be spawned on this runtime.
    pub(crate) fn new(work: Work, runtime: &Runtime) -> Self {
        let task = Arc::new(Task {
            work: Mutex::new(None),
            state: AtomicU8::new(WOKEN),
            spawned: OnceLock::new(),
            runtime: runtime.id(),
        });
        *task.work() = Some((work, Waker::from(task.clone())));
        Self { task }
    }
}

impl Future for Spawned {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let task = &self.task;
        task.spawned.get_or_init(|| context.waker().clone());
        // A caller may have done what it was woken for.
        if !task.is(WOKEN | ENDED) || !task.claim() {
            return Poll::Pending;
        }
        // At its end it stays claimed: nobody polls it again.
        if task.poll().is_ready() {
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
    /// Leaves it to the runtime.
    #[cold]
    fn schedule(&self) {
        if let Some(spawned) = self.spawned.get() {
            spawned.wake_by_ref();
        }
    }

    fn work(&self) -> MutexGuard<'_, Option<(Work, Waker)>> {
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
    #[inline(always)]
    fn poll(&self) -> Poll<()> {
        let has_ended = self.state.fetch_and(!WOKEN, Ordering::AcqRel) & ENDED != 0;
        match &mut *self.work() {
            Some((work, waker)) if !has_ended => work.as_mut().poll(&mut Context::from_waker(waker)),
            _ => Poll::Ready(()),
        }
    }

    /// For a caller who has claimed it.
    fn poll_inline(&self) {
        // What a replica receives is no part of what its caller may receive before it has to let others go first. It has one turn.
        let turn = pin!(unconstrained(poll_fn(|_| self.poll())));
        let poll = || turn.poll(&mut Context::from_waker(Waker::noop())).is_ready();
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
        match known {
            None => self.woken.push((task.clone(), false)),
            Some(at) => (at + 1..self.woken.len()).for_each(|at| self.woken.swap(at - 1, at)),
        }
        if let Some((task, is_claimed)) = self.woken.last_mut() {
            *is_claimed = *is_claimed || task.claim();
        }
        true
    }

    /// The latest first: an acknowledgement goes before the next backup, which is not needed for the answer. None twice in a row: one that wakes
    /// itself wants others to go first.
    #[inline(always)]
    fn next(&mut self, last: Option<&Arc<Task>>) -> Option<Arc<Task>> {
        self.had_turn = false;
        let mut next = None;
        for (task, is_claimed) in self.woken.iter_mut().rev() {
            if last.is_some_and(|last| Arc::ptr_eq(last, task)) {
                // Its timers and other clients must not wait for the next one's turn, which may be long.
                *is_claimed = *is_claimed && !task.release_if_idle();
            } else if next.is_none() && task.is(WOKEN) {
                *is_claimed = *is_claimed || task.claim();
                next = is_claimed.then(|| task.clone());
            }
        }
        next
    }
}

/// Replicas that a client's requests have woken and did without. Until such a one is polled no further message wakes it, so a caller who needs it after all
/// would not learn of it.
#[derive(Default)]
pub(crate) struct Spares(Mutex<Vec<Weak<Task>>>);

impl Spares {
    fn known(&self) -> MutexGuard<'_, Vec<Weak<Task>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[cold]
    fn note(&self, task: &Arc<Task>) {
        let mut known = self.known();
        known.retain(|it| it.strong_count() > 0 && it.as_ptr() != Arc::as_ptr(task));
        known.push(Arc::downgrade(task));
    }

    /// As if those that have work were woken now.
    #[cold]
    fn wake(&self) {
        let known: Vec<_> = self.known().iter().filter_map(Weak::upgrade).collect();
        known.iter().filter(|task| task.is(WOKEN)).for_each(Wake::wake_by_ref);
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

    /// Polls the replicas that were woken, and those that they wake, until the caller has its answer. Where they are not enough, the `spares`.
    pub(crate) fn run(self, spares: &Spares, is_undisputed: bool, is_answered: impl Fn() -> bool) {
        with_caller(|caller| caller.is_undisputed = is_undisputed);
        let (mut last, mut untried) = (None, Some(spares));
        for _ in 0..POLLS_MAX {
            let Some(task) = with_caller(|caller| caller.next(last.as_ref())).flatten() else {
                let Some(spares) = untried.take() else { return };
                spares.wake();
                continue;
            };
            last.insert(task).poll_inline();
            if is_answered() {
                with_caller(|caller| {
                    caller
                        .woken
                        .iter()
                        .filter(|(task, _)| task.is(WOKEN))
                        .for_each(|(task, _)| spares.note(task));
                });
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
        left.iter().filter(|(_, is_claimed)| *is_claimed).for_each(|(task, _)| task.release());
        left.clear();
        // For its capacity.
        with_caller(|caller| caller.woken = left);
    }
}

#[cfg(test)]
mod tests;
