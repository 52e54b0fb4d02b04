//! The channels into a replica's task, and how the task waits for them. This module depends on
//! neither the protocol's logic nor the state machine.

use super::wake_flag::WakeFlags;
use crate::{Persisted, util::clock::Clock};
use std::{
    future::{Future, poll_fn},
    pin::Pin,
    task::{Context, Poll, Waker},
};
use tokio::{
    sync::{futures::OwnedNotified, mpsc},
    task::yield_now,
    time::{Sleep, sleep_until},
};
use vsr_core::{Message, Time};

/// The receiving ends of the task's channels.
pub(crate) struct Mailbox<Command, Session, Read> {
    /// Commands from the replica's handles.
    pub(crate) control: mpsc::Receiver<Command>,
    /// Protocol messages from the other replicas.
    pub(crate) peers: mpsc::Receiver<Message>,
    /// Client sessions that have requests to take.
    pub(crate) clients: mpsc::Receiver<Session>,
    /// Reads, which bypass the log.
    pub(crate) reads: mpsc::Receiver<Read>,
}

/// The most items that one turn takes from each queue. This bounds how long the more important queues wait.
const CONTROL_MAX: usize = 16;
const PEERS_MAX: usize = 256;
pub(crate) const CLIENTS_MAX: usize = 1024;
const READS_MAX: usize = 1024;

/// The queues, and the items that were taken from them for the next turn.
pub(crate) struct Inbox<Command, Session, Read> {
    pub(crate) mailbox: Mailbox<Command, Session, Read>,
    pub(crate) control: Vec<Command>,
    pub(crate) peers: Vec<Message>,
    /// Unlike the other items, a session stays for several turns while the protocol has no capacity
    /// for its requests.
    pub(crate) clients: Vec<Session>,
    pub(crate) reads: Vec<Read>,
    /// Only queues whose flag is set are polled. The others were empty, and hold the flag's waker.
    wake_flags: WakeFlags,
    persisted: Persisted,
    /// Ready once the storage has reported something. It is then replaced.
    storage: Pin<Box<OwnedNotified>>,
    /// The time that the timer is set to, and the timer. It never fires after the deadline. It may
    /// fire earlier, because a spurious turn costs less than resetting the timer in every turn.
    timer: Option<(Time, Pin<Box<Sleep>>)>,
    clock: Clock,
    /// When the last turn began. A deadline that is not after it is due.
    pub(crate) now: Time,
}

impl<Command, Session, Read> Inbox<Command, Session, Read> {
    pub(crate) fn new(
        mailbox: Mailbox<Command, Session, Read>,
        persisted: &Persisted,
        clock: Clock,
    ) -> Self {
        Self {
            mailbox,
            control: Vec::new(),
            peers: Vec::new(),
            clients: Vec::new(),
            reads: Vec::new(),
            // The first poll supplies the task's waker.
            wake_flags: WakeFlags::new(Waker::noop()),
            persisted: persisted.clone(),
            storage: Box::pin(persisted.next_change()),
            timer: None,
            clock,
            now: Time(0),
        }
    }

    /// Waits until a queue has an item, the storage reports something, `deadline` passes, or `others` returns
    /// true. Sessions are taken only if `has_room`. Cancel-safe: items that were taken from a queue stay
    /// here.
    pub(crate) async fn ready(
        &mut self,
        deadline: Time,
        has_room: bool,
        mut others: impl FnMut(&mut Context<'_>) -> bool,
    ) {
        if deadline <= self.now || (has_room && !self.clients.is_empty()) {
            // There is work already, but other tasks must get to run between turns.
            yield_now().await;
            return self.top_up();
        }

        self.arm(deadline);
        poll_fn(|context| self.poll(context, has_room, &mut others)).await;
    }

    /// Makes sure that the timer fires at `deadline` or earlier.
    #[inline]
    fn arm(&mut self, deadline: Time) {
        if !matches!(&self.timer, Some((armed, sleep)) if *armed <= deadline && !sleep.is_elapsed())
        {
            self.reset_timer(deadline);
        }
    }

    fn reset_timer(&mut self, deadline: Time) {
        match &mut self.timer {
            Some((armed, sleep)) => {
                *armed = deadline;
                sleep.as_mut().reset(self.clock.instant(deadline));
            }
            None => {
                self.timer = Some((deadline, Box::pin(sleep_until(self.clock.instant(deadline)))))
            }
        }

        // The timer must be polled again, to register the waker.
        self.wake_flags.rest.set();
    }

    /// Adds the items that have arrived since the queues were polled.
    pub(crate) fn top_up(&mut self) {
        let Self { mailbox, wake_flags, .. } = self;
        if wake_flags.rest.is_set() {
            top_up(&mut mailbox.control, &mut self.control, CONTROL_MAX);
            top_up(&mut mailbox.reads, &mut self.reads, READS_MAX);
        }
        if wake_flags.peers.is_set() {
            top_up(&mut mailbox.peers, &mut self.peers, PEERS_MAX);
        }
        if wake_flags.clients.is_set() {
            top_up(&mut mailbox.clients, &mut self.clients, CLIENTS_MAX);
        }
    }

    /// Polls the queues whose flag is set.
    #[inline]
    fn poll(
        &mut self,
        context: &mut Context<'_>,
        has_room: bool,
        others: &mut impl FnMut(&mut Context<'_>) -> bool,
    ) -> Poll<()> {
        self.wake_flags.belong_to(context);

        let mut ready = self.wake_flags.rest.take() && self.poll_rest();
        ready |= others(context);

        let Self { mailbox, wake_flags, .. } = self;
        ready |=
            wake_flags.peers.poll_queue(&mut mailbox.peers, &mut self.peers, PEERS_MAX).is_ready();
        if has_room {
            let clients = &mut self.clients;
            ready |= wake_flags
                .clients
                .poll_queue(&mut mailbox.clients, clients, CLIENTS_MAX)
                .is_ready();
        }

        if ready { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Polls the sources that share the flag `rest`: commands, the storage, the timer and reads.
    fn poll_rest(&mut self) -> bool {
        let Self { mailbox, wake_flags, storage, timer, .. } = self;
        let context = &mut Context::from_waker(wake_flags.rest.waker());

        let mut ready =
            mailbox.control.poll_recv_many(context, &mut self.control, CONTROL_MAX).is_ready();
        if storage.as_mut().poll(context).is_ready() {
            *storage = Box::pin(self.persisted.next_change());
            ready = true;
        }
        ready |= timer.as_mut().is_some_and(|(_, timer)| timer.as_mut().poll(context).is_ready());
        ready |= mailbox.reads.poll_recv_many(context, &mut self.reads, READS_MAX).is_ready();

        if ready {
            // A source that was ready has not registered the waker, and may have more.
            wake_flags.rest.set();
        }
        ready
    }
}

/// Lets other ready tasks run. Unlike tokio's `yield_now`, it does not make the runtime poll for I/O, which
/// costs a system call.
pub(crate) async fn yield_once() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Moves items from `queue` to `taken`, until the queue is empty or `taken` has `max` items.
fn top_up<T>(queue: &mut mpsc::Receiver<T>, taken: &mut Vec<T>, max: usize) {
    while taken.len() < max {
        match queue.try_recv() {
            Ok(message) => taken.push(message),
            Err(_) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        iter::repeat_n,
        pin::pin,
        sync::{
            Arc,
            atomic::{AtomicBool, Ordering},
        },
        task::Wake,
    };
    use vsr_core::WriteId;

    const FAR: Time = Time(1_000_000_000);

    /// The senders of an inbox whose commands, sessions and reads are numbers.
    struct Senders {
        control: mpsc::Sender<u32>,
        clients: mpsc::Sender<u32>,
        reads: mpsc::Sender<u32>,
        persisted: Persisted,
        _peers: mpsc::Sender<Message>,
    }

    fn inbox() -> (Senders, Inbox<u32, u32, u32>) {
        let (control, controls) = mpsc::channel(10_000);
        let (_peers, peers) = mpsc::channel(1);
        let (clients, sessions) = mpsc::channel(10_000);
        let (reads, jobs) = mpsc::channel(10_000);
        let mailbox = Mailbox { control: controls, peers, clients: sessions, reads: jobs };
        let persisted = Persisted::default();
        let inbox = Inbox::new(mailbox, &persisted, Clock::new());
        (Senders { control, clients, reads, persisted, _peers }, inbox)
    }

    #[derive(Default)]
    struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether `act` ends a wait that is pending, and checks that it does so by waking the
    /// task.
    fn ends_wait<T>(
        inbox: &mut Inbox<u32, u32, u32>,
        has_room: bool,
        act: impl FnOnce() -> T,
    ) -> bool {
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(woken.clone());
        let context = &mut Context::from_waker(&waker);
        let mut ready = pin!(inbox.ready(Time(u64::MAX), has_room, |_| false));
        assert!(ready.as_mut().poll(context).is_pending(), "there is nothing yet");

        act();
        let woken = woken.0.load(Ordering::Relaxed);
        assert_eq!(ready.poll(context).is_ready(), woken);
        woken
    }

    #[tokio::test(start_paused = true)]
    async fn each_queue_and_the_storage_wake_the_task() {
        let (senders, mut inbox) = inbox();
        assert!(ends_wait(&mut inbox, true, || senders.control.try_send(1)));
        assert!(ends_wait(&mut inbox, true, || senders.clients.try_send(2)));
        inbox.clients.clear();
        assert!(ends_wait(&mut inbox, true, || senders.reads.try_send(3)));
        assert!(ends_wait(&mut inbox, true, || senders
            .persisted
            .advance(WriteId { boot: 0, sequence: 1 })));
        assert_eq!((&inbox.control[..], &inbox.reads[..]), (&[1][..], &[3][..]));
    }

    #[tokio::test(start_paused = true)]
    async fn the_deadline_and_others_end_the_wait() {
        let (_senders, mut inbox) = inbox();
        inbox.ready(FAR, true, |_| false).await;
        assert_eq!(inbox.clock.monotonic(), FAR, "not before");
        inbox.now = FAR;
        inbox.ready(FAR, true, |_| panic!("a deadline that has passed is work already")).await;
        inbox.ready(Time(u64::MAX), true, |_| true).await;
        assert_eq!(inbox.clock.monotonic(), FAR, "at once");
    }

    #[tokio::test(start_paused = true)]
    async fn sessions_stay_in_their_queue_while_there_is_no_room() {
        let (senders, mut inbox) = inbox();
        assert!(!ends_wait(&mut inbox, false, || ()));
        senders.clients.try_send(1).expect("the queue has room");
        inbox.ready(FAR, false, |_| false).await;
        assert_eq!(
            (inbox.clock.monotonic(), inbox.mailbox.clients.len()),
            (FAR, 1),
            "nobody looked"
        );
        inbox.ready(Time(u64::MAX), true, |_| false).await;
        assert_eq!(inbox.clients, [1]);
        // A session that still has requests stays in the inbox, but ends no wait until there is
        // room.
        assert!(!ends_wait(&mut inbox, false, || ()));
        inbox.ready(Time(u64::MAX), true, |_| false).await;
        assert_eq!(inbox.clients, [1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_turn_takes_no_more_than_the_bound_of_each_queue() {
        let (senders, mut inbox) = inbox();
        for (sender, max) in [
            (&senders.control, CONTROL_MAX),
            (&senders.clients, CLIENTS_MAX),
            (&senders.reads, READS_MAX),
        ] {
            repeat_n(7, max + 1)
                .for_each(|item| sender.try_send(item).expect("the queue has room"));
        }
        let taken = |inbox: &Inbox<u32, u32, u32>| {
            [&inbox.control, &inbox.clients, &inbox.reads].map(Vec::len)
        };
        inbox.ready(FAR, true, |_| false).await;
        assert_eq!(taken(&inbox), [CONTROL_MAX, CLIENTS_MAX, READS_MAX]);
        inbox.top_up();
        assert_eq!(taken(&inbox), [CONTROL_MAX, CLIENTS_MAX, READS_MAX]);
        (inbox.control, inbox.clients, inbox.reads) = (Vec::new(), vec![7; 3], Vec::new());
        inbox.top_up();
        assert_eq!(taken(&inbox), [1, 4, 1], "the rest");
    }

    #[tokio::test(start_paused = true)]
    async fn sessions_that_were_left_count_towards_the_bound() {
        let (senders, mut inbox) = inbox();
        repeat_n(7, CLIENTS_MAX)
            .for_each(|session| senders.clients.try_send(session).expect("there is room"));
        inbox.clients.push(1);
        inbox.ready(FAR, true, |_| false).await;
        assert_eq!(inbox.clients.len(), CLIENTS_MAX);
    }
}
