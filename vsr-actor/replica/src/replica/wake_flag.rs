//! Wakes a task, and remembers which source woke it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
};
use tokio::sync::mpsc;

/// A waker that records whether it was woken. A source that has not woken it has nothing new and still holds
/// the waker, so the task can skip a poll, which costs as much as receiving a message.
pub(crate) struct WakeFlag {
    shared: Arc<FlagState>,
    waker: Waker,
}

struct FlagState {
    is_set: AtomicBool,
    task: Waker,
}

/// The flags of a replica's task: one for each queue that is used with every operation, and one for all other
/// sources.
pub(crate) struct WakeFlags {
    pub(crate) peers: WakeFlag,
    pub(crate) clients: WakeFlag,
    pub(crate) rest: WakeFlag,
}

impl WakeFlags {
    pub(crate) fn new(task: &Waker) -> Self {
        Self { peers: WakeFlag::new(task), clients: WakeFlag::new(task), rest: WakeFlag::new(task) }
    }

    /// Makes the flags wake the task that is polling.
    #[inline]
    pub(crate) fn belong_to(&mut self, context: &Context<'_>) {
        if !self.rest.shared.task.will_wake(context.waker()) {
            *self = Self::new(context.waker());
        }
    }
}

impl WakeFlag {
    /// Creates a flag that is set, because nothing was polled yet.
    fn new(task: &Waker) -> Self {
        let shared = Arc::new(FlagState { is_set: AtomicBool::new(true), task: task.clone() });
        Self { waker: Waker::from(shared.clone()), shared }
    }

    /// Returns the waker to register with a source.
    pub(crate) fn waker(&self) -> &Waker {
        &self.waker
    }

    /// Clears the flag, and returns whether it was set.
    pub(crate) fn take(&self) -> bool {
        self.is_set() && self.shared.is_set.swap(false, Ordering::AcqRel)
    }

    /// Returns whether the flag is set.
    pub(crate) fn is_set(&self) -> bool {
        self.shared.is_set.load(Ordering::Acquire)
    }

    /// Sets the flag without waking the task, so that its sources are polled next time.
    pub(crate) fn set(&self) {
        self.shared.set();
    }

    /// Takes up to `max` messages from a queue, if this flag is set.
    #[inline]
    pub(crate) fn poll_queue<T>(
        &self,
        queue: &mut mpsc::Receiver<T>,
        taken: &mut Vec<T>,
        max: usize,
    ) -> Poll<()> {
        if !self.take() {
            return Poll::Pending;
        }

        let polled =
            queue.poll_recv_many(&mut Context::from_waker(&self.waker), taken, max).map(|_| ());
        if polled.is_ready() {
            // A queue that was ready has not registered the waker, and may have more.
            self.set();
        }
        polled
    }
}

impl FlagState {
    fn set(&self) {
        self.is_set.store(true, Ordering::Release);
    }
}

impl Wake for FlagState {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.set();
        self.task.wake_by_ref();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicUsize;

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    impl Woken {
        fn times(&self) -> usize {
            self.0.swap(0, Ordering::Relaxed)
        }
    }

    #[test]
    fn wake_flags_wake_their_task_and_are_all_set_when_the_task_changes() {
        let woken = Arc::new(Woken::default());
        let first = Waker::from(woken.clone());
        let second = Waker::from(Arc::new(Woken::default()));
        let mut wake_flags = WakeFlags::new(&first);
        let WakeFlags { peers, clients, rest } = &wake_flags;
        for wake_flag in [peers, clients, rest] {
            assert!(wake_flag.take() && !wake_flag.take(), "at first every source is polled");
        }

        peers.waker().wake_by_ref();
        assert_eq!(woken.times(), 1);
        assert!(!clients.is_set() && !rest.is_set(), "each has a flag of its own");

        wake_flags.belong_to(&Context::from_waker(&first));
        assert!(wake_flags.peers.take() && !wake_flags.clients.take(), "they are the same");

        wake_flags.belong_to(&Context::from_waker(&second));
        let WakeFlags { peers, clients, rest } = &wake_flags;
        assert!([peers, clients, rest].into_iter().all(WakeFlag::take));
    }

    #[test]
    fn a_queue_is_polled_until_it_is_empty_and_again_when_it_woke_the_task() {
        let woken = Arc::new(Woken::default());
        let wake_flag = WakeFlag::new(&Waker::from(woken.clone()));
        let (sender, mut queue) = mpsc::channel(8);
        let mut taken = Vec::new();
        let send = |number| sender.try_send(number).expect("there is room");
        let mut ask = |max| {
            let ready = wake_flag.poll_queue(&mut queue, &mut taken, max).is_ready();
            (ready, taken.len())
        };

        (1..=3).for_each(send);
        assert_eq!(ask(2), (true, 2));
        assert_eq!(ask(2), (true, 3), "there was more");

        send(4);
        assert_eq!((woken.times(), ask(2)), (0, (true, 4)), "no wake-up for what is polled anyway");
        assert_eq!(ask(2), (false, 4));

        send(5);
        send(6);
        assert_eq!((woken.times(), ask(8)), (1, (true, 6)));
    }
}
