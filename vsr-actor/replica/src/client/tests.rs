//! Client tests that need private access. Most use a replica whose limits are lower than the client's, which
//! the public API cannot set up.

use super::{
    queue::Released,
    queued_request::QueuedRequest,
    scratch::store,
    session::{Notified, Session},
    source::{Callers, FailedRequests, Rejection, Report, SessionReady, SessionRef},
};
use crate::{
    ClientConfig, Outcome, ReplyTo, RequestError,
    state_machine::replies::{ReplyReceiver, Waiting},
    util::timers::after,
};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};
use vsr_core::{OpNumber, Origin, Refusal, SessionId};

const WINDOW: usize = 5;
const BYTES_MAX: usize = 10;

pub(crate) type Reply = ReplyReceiver<u64>;

/// A session that is open, and the mailbox of its home.
pub(crate) struct Fixture {
    session: Arc<Session<u64>>,
    mailbox: mpsc::Receiver<SessionReady>,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        let session = Session::new(WINDOW, 1000);
        let (queue, mailbox) = mpsc::channel(16);
        assert!(session.state().set_notifications(Some(queue)).is_none());
        Self { session, mailbox }
    }

    pub(crate) fn submit(&self, bytes: usize) -> Reply {
        let (waiting, reply) = Waiting::caller();
        let now = Instant::now();
        let (operation, deadline) = (store(&vec![0; bytes]), now + Duration::from_secs(1));
        let request = QueuedRequest::new(operation, ReplyTo::Waiter(waiting), now, deadline, None);
        let place = self.session.try_claim().expect("the window has a free place");
        self.session.push(request, Some(place)).expect("the session is open");
        reply
    }

    /// Sends what may be sent, and takes it out of the mailbox: the requests' numbers (0 registers), and
    /// whose they are.
    fn sent(&mut self) -> (Vec<u64>, Option<SessionRef>) {
        let notified = self.session.state().notify(&self.session, None);
        assert_ne!(notified, Notified::Full);
        let number = |origin| match origin {
            Origin::Request { request, .. } => request.0,
            _ => 0,
        };
        let (mut requests, mut of) = (Vec::new(), None);
        while let Ok(mut ready) = self.mailbox.try_recv() {
            of = ready.take(16, &mut 1000, &mut requests);
            assert!(!ready.has_more(), "all of it");
        }
        (requests.iter().map(|request| number(request.origin)).collect(), of)
    }

    /// The same, where there is something to send.
    fn home_has(&mut self, numbers: &[u64]) -> SessionRef {
        let (sent, of) = self.sent();
        assert_eq!(sent, numbers);
        of.expect("somebody has sent them")
    }

    pub(crate) fn register(&mut self, number: u64) {
        self.home_has(&[0])
            .notify(Report::Registered(SessionId { slot: 0, number: OpNumber(number) }));
    }

    /// The same, whatever it is.
    pub(crate) fn taken(&mut self) -> SessionRef {
        self.sent().1.expect("there is something to send")
    }

    /// In the name of its session, as long as nothing was sent.
    pub(crate) fn session_ref(&self) -> SessionRef {
        SessionReady::new(self.session.clone(), 0)
            .take(0, &mut 1000, &mut Vec::new())
            .expect("the first time")
    }

    pub(crate) fn close(&self) {
        drop(self.session.close());
    }

    /// Whether the driver was woken since the last call.
    pub(crate) async fn is_nudged(&self) -> bool {
        timeout(Duration::ZERO, self.session.nudge.notified()).await.is_ok()
    }
}

fn tell(released: Released<u64>) {
    for (to, error) in released.errors {
        to.send(Err(error));
    }
}

fn fail(failed: Option<FailedRequests>) {
    for (to, error) in failed.into_iter().flat_map(FailedRequests::into_errors::<u64>) {
        to.send(Err(error));
    }
}

fn too_large(number: u64) -> Report {
    Report::Rejected(number, Rejection::TooLarge { bytes_max: BYTES_MAX })
}

/// A request was executed at `op`, and this is the reply.
fn complete(of: &SessionRef, number: u64, op: u64, reply: u64) {
    let mut callers = Callers::<u64>::new();
    of.complete(number..number + 1, OpNumber(op), &mut callers);
    callers.remove(0).expect("somebody waits").send(Ok(reply));
}

#[test]
fn a_request_that_is_too_large_for_the_replica_fails_and_the_session_continues() {
    let mut home = Fixture::new();
    let mut large = home.submit(20);
    home.register(1);
    fail(home.home_has(&[1]).report(too_large(1)));
    assert_eq!(
        large.try_recv(),
        Ok(Err(RequestError::TooLarge { bytes: 20, bytes_max: BYTES_MAX }))
    );
    assert!(home.session.state().queue.is_empty());
    let mut small = home.submit(5);
    // The session is the same, because no replica has seen the number.
    complete(&home.home_has(&[1]), 1, 3, 7);
    assert_eq!(small.try_recv(), Ok(Ok(7)));
}

#[test]
fn requests_behind_a_rejected_one_move_to_a_new_session_once_those_before_it_are_answered() {
    let mut home = Fixture::new();
    let (mut before, mut large, mut behind) = (home.submit(5), home.submit(20), home.submit(5));
    home.register(1);
    let of = home.home_has(&[1, 2, 3]);
    fail(of.report(too_large(2)));
    assert_eq!(
        large.try_recv(),
        Ok(Err(RequestError::TooLarge { bytes: 20, bytes_max: BYTES_MAX }))
    );
    home.session.state().resend();
    tell(home.session.state().leave_blocked_session());
    complete(&home.home_has(&[1]), 1, 3, 7);
    assert_eq!(before.try_recv(), Ok(Ok(7)));
    assert!(home.sent().0.is_empty(), "a replica may hold number 3, so it cannot become number 2");
    tell(home.session.state().leave_blocked_session());
    home.register(4);
    complete(&home.home_has(&[1]), 1, 5, 8);
    assert_eq!(behind.try_recv(), Ok(Ok(8)));
    assert!(home.session.state().queue.is_empty());
}

#[test]
fn requests_behind_a_rejected_one_keep_the_session_if_the_replica_returns_them() {
    let mut home = Fixture::new();
    let (_large, mut behind) = (home.submit(20), home.submit(5));
    home.register(1);
    let of = home.home_has(&[1, 2]);
    fail(of.report(too_large(1)));
    of.notify(Report::Refused(2, Refusal::Overloaded));
    complete(&home.home_has(&[1]), 1, 3, 7);
    assert_eq!(behind.try_recv(), Ok(Ok(7)));
}

#[test]
fn a_request_that_another_replica_may_have_accepted_has_an_unknown_outcome() {
    let mut home = Fixture::new();
    let mut large = home.submit(20);
    home.register(1);
    home.home_has(&[1]).notify(Report::Lost(vec![1]));
    home.session.state().resend();
    fail(home.home_has(&[1]).report(too_large(1)));
    assert!(large.try_recv().is_err(), "the other copy may still be answered");
    let released = home.session.state().leave_blocked_session();
    tell(released);
    assert_eq!(large.try_recv(), Ok(Err(RequestError::SessionEvicted)));
    assert!(home.session.state().queue.is_empty());
    assert!(home.sent().0.is_empty());
}

#[test]
fn deadlines_and_backoffs_saturate_instead_of_overflowing() {
    let now = Instant::now();
    assert!(after(now, Duration::MAX) > now + Duration::from_secs(86_400 * 365));
    let mut config = ClientConfig::default();
    (config.retry_min, config.retry_max) = (Duration::MAX, Duration::MAX);
    let mut backoff = config.backoff();
    backoff.grow();
    assert!(backoff.wait() >= Duration::MAX / 2);
}

#[tokio::test(start_paused = true)]
async fn a_client_knows_the_highest_op_of_its_replies() {
    let mut fixture = Fixture::new();
    let (first, second) = (fixture.submit(1), fixture.submit(1));
    fixture.register(1);
    let of = fixture.home_has(&[1, 2]);
    assert_eq!(fixture.session.seen(), OpNumber(0));
    // The second from the session table of a replica that has applied more.
    complete(&of, 2, 9, 2);
    complete(&of, 1, 4, 1);
    assert_eq!((first.await, second.await), (Ok(1), Ok(2)));
    assert_eq!(fixture.session.seen(), OpNumber(9));
}

#[test]
fn a_session_notifies_once_and_gives_out_what_there_is_room_for() {
    let mut home = Fixture::new();
    let _replies = [home.submit(1), home.submit(1), home.submit(1)];
    home.register(1);
    for _ in 0..2 {
        let notified = home.session.state().notify(&home.session, None);
        assert_eq!(notified, Notified::Done);
    }
    let mut notification = home.mailbox.try_recv().expect("it notifies");
    assert!(home.mailbox.try_recv().is_err(), "once");
    let mut requests = Vec::new();
    assert!(notification.take(2, &mut 1000, &mut requests).is_some() && notification.has_more());
    let _late = home.submit(1);
    assert!(home.mailbox.try_recv().is_err(), "somebody is there already");
    assert!(notification.take(2, &mut 1000, &mut requests).is_some() && !notification.has_more());
    assert_eq!(requests.len(), 4);
    assert!(notification.take(2, &mut 1000, &mut requests).is_none(), "that was all");
    drop(notification);
    let _another = home.submit(1);
    assert!(home.mailbox.try_recv().is_ok(), "so it notifies again");
}

#[test]
fn a_dropped_notification_is_repeated_and_an_old_endpoint_gets_no_requests() {
    let mut home = Fixture::new();
    let _reply = home.submit(1);
    drop(home.mailbox.try_recv().expect("it notifies"));
    assert_eq!(home.session.state().notify(&home.session, None), Notified::Done);
    let mut old = home.mailbox.try_recv().expect("it notifies again");
    let (queue, mut moved) = mpsc::channel(16);
    drop(home.session.state().set_notifications(Some(queue)));
    let mut requests = Vec::new();
    assert!(
        old.take(16, &mut 1000, &mut requests).is_some() && !old.has_more() && requests.is_empty()
    );
    assert_eq!(home.session.state().notify(&home.session, None), Notified::Done);
    let mut notification = moved.try_recv().expect("it notifies the new endpoint");
    assert!(notification.take(16, &mut 1000, &mut requests).is_some() && requests.len() == 1);
}

/// Two requests of a session that is open, both with the home.
fn two_under_way() -> (Fixture, [Reply; 2], SessionRef) {
    let mut home = Fixture::new();
    let replies = [home.submit(1), home.submit(1)];
    home.register(1);
    let of = home.home_has(&[1, 2]);
    (home, replies, of)
}

#[test]
fn unexecuted_requests_that_only_one_replica_received_move_to_the_next_session() {
    let (mut home, mut replies, of) = two_under_way();
    // The home has another copy of both, which changes nothing.
    home.session.state().resend();
    let copies = home.home_has(&[1, 2]);
    of.notify(Report::Lost(vec![1, 2]));
    assert!(
        copies.report(Report::Evicted { saw_all: true, returned: Vec::new() }).is_none(),
        "no request fails"
    );
    home.register(2);
    let of = home.home_has(&[1, 2]);
    copies.notify(Report::Lost(vec![1, 2]));
    for (number, reply) in (1..).zip(&mut replies) {
        complete(&of, number, number, number);
        assert_eq!(reply.try_recv(), Ok(Ok(number)));
    }
    assert!(home.session.state().queue.is_empty());
}

#[test]
fn an_eviction_gives_unknown_outcomes_if_the_replica_may_have_missed_commits() {
    let (home, mut replies, of) = two_under_way();
    fail(of.report(Report::Evicted { saw_all: false, returned: Vec::new() }));
    assert!(
        replies.iter_mut().all(|reply| reply.try_recv() == Ok(Err(RequestError::SessionEvicted)))
    );
    assert!(home.session.state().queue.is_empty());
}

#[test]
fn an_eviction_gives_unknown_outcomes_for_requests_also_sent_to_another_replica() {
    let (mut home, mut replies, at_the_first) = two_under_way();
    let (queue, mailbox) = mpsc::channel(16);
    drop(home.session.state().set_notifications(Some(queue)));
    home.mailbox = mailbox;
    home.session.state().resend();
    let mut third = home.submit(1);
    let of = home.home_has(&[1, 2, 3]);
    fail(of.report(Report::Evicted { saw_all: true, returned: Vec::new() }));
    assert!(
        replies.iter_mut().all(|reply| reply.try_recv() == Ok(Err(RequestError::SessionEvicted)))
    );
    assert!(third.try_recv().is_err(), "the second home alone had it: it is sent again");
    at_the_first.notify(Report::Lost(vec![1, 2]));
    home.register(2);
    home.home_has(&[1]);
}

#[test]
fn a_request_that_was_refused_before_an_eviction_moves_to_the_next_session() {
    let (mut home, mut replies, of) = two_under_way();
    of.notify(Report::Refused(2, Refusal::Overloaded));
    fail(of.report(Report::Evicted { saw_all: false, returned: Vec::new() }));
    assert_eq!(replies[0].try_recv(), Ok(Err(RequestError::SessionEvicted)));
    home.register(2);
    complete(&home.home_has(&[1]), 1, 3, 7);
    assert_eq!(replies[1].try_recv(), Ok(Ok(7)));
}

#[test]
fn a_client_that_ends_knows_what_was_not_executed() {
    let (home, [first, second], of) = two_under_way();
    let third = home.submit(1);
    of.notify(Report::Lost(vec![1]));
    of.notify(Report::Refused(2, Refusal::Overloaded));
    tell(home.session.close());
    let outcomes = [first, second, third].map(|mut reply| match reply.try_recv() {
        Ok(Err(RequestError::Stopped { outcome })) => outcome,
        other => panic!("{other:?}"),
    });
    assert_eq!(outcomes, [Outcome::Unknown, Outcome::NotExecuted, Outcome::NotExecuted]);
}

/// Otherwise each request to a group that does not answer would keep a block that requests to other groups
/// have filled.
#[test]
fn a_request_that_is_sent_again_shares_no_memory_with_others() {
    let mut home = Fixture::new();
    let _reply = home.submit(20);
    home.register(1);
    home.home_has(&[1]);
    home.session.state().resend();
    let operation = home.session.state().queue.at(0).operation.clone();
    home.close();
    assert_eq!(operation.try_into_mut().map(|own| own.capacity()), Ok(20));
}
