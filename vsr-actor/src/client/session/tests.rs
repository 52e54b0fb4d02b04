//! A session that makes batches is not to be told from one that does not.

use super::*;
use crate::{
    client::{
        Wakers,
        reply_slots::{SlotReceiver, single},
    },
    replies::Compact,
};
use std::{
    collections::VecDeque,
    fmt::Write,
    pin::Pin,
    task::{Context, Poll, Waker},
    thread,
};

const WINDOW: usize = 64;
const DEADLINE: Duration = Duration::from_secs(1);

/// A session with its callers, its driver and its home.
struct World {
    session: Arc<Session<u64>>,
    mailbox: mpsc::Receiver<SessionReady<u64>>,
    ready: Option<SessionReady<u64>>,
    /// The copies that the home has.
    copies: VecDeque<(Arc<SessionRef<u64>>, Range<u64>)>,
    /// Nothing where the reply has come.
    replies: Vec<Option<SlotReceiver<u64>>>,
    runs: usize,
}

impl World {
    fn new(now: Instant) -> Self {
        let (session, mailbox) = (Session::new(WINDOW, 10_000), mpsc::channel(1).1);
        session.state().wake_at = Some(now);
        let mut world =
            Self { session, mailbox, ready: None, copies: VecDeque::new(), replies: Vec::new(), runs: 0 };
        world.change_home();
        world
    }

    fn busy(now: Instant) -> Self {
        let mut world = Self::new(now);
        world.replies.extend((0..20).map(|_| call(&world.session, &[], now, DEADLINE, false)));
        assert_eq!((world.take(WINDOW).len(), world.take(WINDOW).len()), (0, 20), "after the registration");
        assert!(world.session.is_busy());
        world
    }

    fn change_home(&mut self) {
        let (sender, mailbox) = mpsc::channel(4);
        let _old = self.session.state().set_notifications(Some(sender));
        (self.mailbox, self.ready) = (mailbox, None);
        self.session.state().resend();
        self.pump();
    }

    /// As the driver does when it is nudged.
    fn pump(&self) {
        assert_eq!(self.session.state().pump(&self.session, None), Pumped::All);
    }

    fn take(&mut self, max: usize) -> Vec<Request> {
        let mut requests = Vec::new();
        let Some(mut ready) = self.ready.take().or_else(|| self.mailbox.try_recv().ok()) else {
            return requests;
        };
        let (of, run) = ready.take(max, &mut requests).expect("it has more");
        self.ready = Some(ready).filter(SessionReady::has_more);
        if let Some(run) = run {
            assert!(requests.is_empty());
            requests.extend(run.requests());
            self.runs += 1;
        }
        let of = Arc::new(of);
        for request in &requests {
            let Origin::Request { request: RequestNumber(number), .. } = request.origin else {
                of.registered(SessionId { slot: 0, number: OpNumber(1) });
                self.pump();
                return Vec::new();
            };
            match self.copies.back_mut() {
                Some((last, numbers)) if numbers.end == number => {
                    (*last, numbers.end) = (of.clone(), number + 1)
                }
                _ => self.copies.push_back((of.clone(), number..number + 1)),
            }
        }
        requests
    }

    /// The home is done with up to `count` of its oldest copies.
    fn settle(&mut self, count: u64, how: impl FnOnce(&SessionRef<u64>, Range<u64>)) {
        let Some((of, numbers)) = self.copies.pop_front() else { return };
        let end = numbers.end.min(numbers.start + count);
        how(&of, numbers.start..end);
        if end < numbers.end {
            self.copies.push_front((of, end..numbers.end));
        }
    }
}

/// As `Client::request`, if the window has room.
fn call(
    session: &Arc<Session<u64>>,
    operation: &[u8],
    now: Instant,
    deadline: Duration,
    may_batch: bool,
) -> Option<SlotReceiver<u64>> {
    session.room.try_acquire().ok()?.forget();
    let added =
        may_batch.then(|| session.add_to_batch(session.next_call(), operation, now, deadline, waker()));
    let mut added = added.flatten();
    assert_eq!(received(&mut added), None, "it has to be polled at once");
    added.or_else(|| {
        let (caller, reply) = single();
        session.submit(operation, caller.into(), now, deadline, None).expect("the session is open");
        Some(reply)
    })
}

fn waker() -> Waker {
    Waker::noop().clone()
}

fn received(from: &mut Option<SlotReceiver<u64>>) -> Option<Compact<u64>> {
    let Poll::Ready(reply) = Pin::new(from.as_mut()?).poll(&mut Context::from_waker(Waker::noop())) else {
        return None;
    };
    *from = None;
    Some(reply)
}

fn answer(of: &SessionRef<u64>, numbers: Range<u64>) {
    let mut callers = Vec::new();
    of.complete(numbers.clone(), OpNumber(1), false, &mut callers);
    let mut replies = numbers.map(Ok);
    callers.into_iter().for_each(|to| to.send(&mut replies, &mut Wakers::default()));
    assert_eq!(replies.next(), None);
}

fn tell(deferred: Deferred<u64>) {
    deferred.told.into_iter().for_each(|(to, error)| to.send(Err(error)));
}

/// What the home and the callers see at each step of a seed, and how many runs there were.
fn history(mut seed: u64, may_batch: bool) -> (Vec<String>, usize) {
    let mut below = |bound: u64| {
        seed = checksum(&seed.to_le_bytes());
        seed % bound
    };
    let (mut now, mut seen) = (Instant::now(), Vec::new());
    let mut world = World::busy(now);
    let session = world.session.clone();
    for left in (0..100).rev() {
        let mut line = String::new();
        now += Duration::from_millis(below(200));
        match below(60) {
            _ if left == 0 => tell(session.close()),
            0 => world.change_home(),
            1 => world.settle(3, |of, numbers| of.lose(numbers)),
            2 => world.settle(1, |of, numbers| of.refuse(numbers.start, Refusal::Overloaded)),
            // A reply that is overtaken.
            3 => world.settle(1, |_, _| {}),
            kind @ 4..8 => {
                match kind {
                    4 => world.settle(1, |of, _| tell(of.evict(below(2) == 0, [].into_iter()))),
                    5 => session.state().resend(),
                    _ => {
                        let expired = session.state().expire(now, None, None);
                        tell(session.make_room(expired));
                    }
                }
                world.pump();
            }
            8..24 => line = format!("{:?}", world.take(if below(8) == 0 { 5 } else { WINDOW })),
            24..38 => world.settle(1 + below(30), answer),
            _ => {
                for _ in 0..below(16) {
                    let operation =
                        vec![below(256) as u8; if below(200) == 0 { 3000 } else { below(4) as usize }];
                    let deadline = if below(100) == 0 { DEADLINE / 4 } else { DEADLINE };
                    world.replies.push(call(
                        &session,
                        &operation,
                        now,
                        deadline,
                        below(200) > 0 && may_batch,
                    ));
                }
            }
        }
        for (caller, reply) in world.replies.iter_mut().enumerate() {
            let Some(reply) = received(reply) else { continue };
            let _ = match reply.map_err(|error| *error) {
                // Names differ.
                Err(RequestError::Deadline { waited, .. }) => write!(line, " {caller}: {waited:?}"),
                reply => write!(line, " {caller}: {reply:?}"),
            };
        }
        seen.push(format!("{line}, room for {}", session.room.available_permits()));
    }
    (seen, world.runs)
}

#[test]
fn requests_replies_and_errors_are_the_same_with_batches() {
    let mut runs = 0;
    for seed in 0..200 {
        let (with, without) = (history(seed, true), history(seed, false));
        for (step, (with, without)) in with.0.iter().zip(&without.0).enumerate() {
            assert_eq!(with, without, "seed {seed}, step {step}");
        }
        runs += with.1;
    }
    assert!(runs > 500, "too few batches: {runs}");
}

#[test]
fn calls_from_one_thread_after_another_keep_their_order() {
    for is_unpacked in [false, true] {
        let now = Instant::now();
        let mut world = World::busy(now);
        // More threads than shards.
        for byte in 0..40 {
            let call = || drop(call(&world.session, &[byte], now, DEADLINE, true));
            if byte % 3 == 0 { call() } else { thread::scope(|scope| drop(scope.spawn(call))) }
        }
        if is_unpacked {
            world.pump();
        }
        assert!(world.take(WINDOW).iter().map(|request| request.operation[0]).eq(0..40));
        assert_eq!(world.runs, usize::from(!is_unpacked));
    }
}

#[test]
fn replies_to_the_queue_and_to_a_batch_at_once_leave_the_session_busy() {
    let now = Instant::now();
    let mut world = World::busy(now);
    let mut reply = call(&world.session, &[], now, DEADLINE, true);
    world.take(WINDOW);
    world.settle(21, answer);
    assert_eq!((received(&mut reply), world.session.is_busy()), (Some(Ok(21)), true));
    for _ in 0..4 {
        call(&world.session, &[], now, DEADLINE, true);
        world.take(WINDOW);
    }
    assert!(!world.session.is_busy(), "few are under way");
}

#[test]
fn a_deadline_that_the_driver_would_miss_is_kept_in_the_queue() {
    let now = Instant::now();
    for wake_at in [None, Some(now + DEADLINE * 2)] {
        let world = World::busy(now);
        world.session.state_with_batches().wake_at = wake_at;
        assert!(world.session.add_to_batch(0, &[], now, DEADLINE, waker()).is_none());
    }
}

#[test]
fn an_open_shard_does_not_hide_the_deadline_of_a_caller_who_has_waited_for_room() {
    let began = Instant::now();
    let now = began + DEADLINE / 2;
    let session = World::busy(now + DEADLINE).session;
    assert!(session.add_to_batch(0, &[], now, DEADLINE, waker()).is_some());
    assert!(session.add_to_batch(1, &[], began, DEADLINE, waker()).is_none());
}
