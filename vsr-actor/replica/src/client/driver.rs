//! The background task of a session. It opens the session, sends to the chosen replica, resends requests and enforces
//! deadlines.
//!
//! A local client resends on a timer, because its replica drops a copy of what is still on its way.
//! A remote client's copy would race the original on the line. So it resends only what cannot be answered
//! otherwise: after a refusal, a view change or a broken connection, or when its
//! [patience](ClientConfig::patience) has run out.

use super::{
    choice::{Choice, Chosen, Preference},
    endpoints::{EndpointsView, explain, is_unconnected},
    queue::{Released, earlier},
    session::{Notifications, Notified, Session},
    source::{FailedRequests, SessionReady},
};
use crate::{
    ClientConfig, ReplyTo, RequestError,
    util::{backoff::Backoff, tasks::Work, timers::after},
};
use std::{future::pending, sync::Arc, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};
use vsr_core::ViewNumber;

/// Delivers errors for the requests that the user's `Replies` answers.
pub(crate) type CustomErrors = Box<dyn Fn(FailedRequests) -> Work + Send + Sync>;

pub(super) struct Driver<R> {
    session: Arc<Session<R>>,
    choice: Choice,
    /// The current replica's view when all requests were last sent to it. A later view triggers a resend.
    current_view: Option<ViewNumber>,
    backoff: Backoff,
    /// `None` for a local client.
    patience: Option<Duration>,
    /// The number of consecutive resends without any reply.
    fruitless: u32,
    /// The time of the last reply or resend.
    last_sign: Instant,
    /// When a remote client's connection last moved bytes that its requests may be waiting for.
    moved_at: Option<Instant>,
    custom: Option<CustomErrors>,
}

/// The number of unanswered attempts after which the next replica is tried.
const ATTEMPTS_PER_REPLICA: u32 = 2;

/// The session is closed with its driver, because nothing else would enforce its deadlines.
impl<R> Drop for Driver<R> {
    fn drop(&mut self) {
        for (to, error) in self.session.close().errors {
            // A replica that has crashed cannot answer its custom clients.
            if let ReplyTo::Waiter(caller) = to {
                caller.send(Err(error));
            }
        }
    }
}

impl<R: Send + 'static> Driver<R> {
    pub(super) fn new(
        session: Arc<Session<R>>,
        endpoints: EndpointsView,
        preference: Preference,
        config: ClientConfig,
        custom: Option<CustomErrors>,
    ) -> Self {
        let mut driver = Self {
            session,
            choice: Choice::new(endpoints, preference, &config),
            current_view: None,
            backoff: config.backoff(),
            patience: config.patience(),
            fruitless: 0,
            last_sign: Instant::now(),
            moved_at: None,
            custom,
        };
        // The first request need not wait for the task to be scheduled.
        driver.read_endpoints();
        driver
    }

    pub(super) async fn run(mut self) {
        let mut permit = None;
        loop {
            let (notified, released) = self.attend(permit.take());
            self.deliver_errors(released).await;
            let (wake_at, queue) = {
                let state = self.session.state();
                if state.is_closed() {
                    return;
                }
                (
                    state.wake_at,
                    (notified == Notified::Full).then(|| state.notifications().cloned()).flatten(),
                )
            };
            tokio::select! {
                biased;
                changed = self.choice.endpoints.changed() => {
                    if changed.is_err() {
                        return self.deliver_errors(self.session.close()).await;
                    }
                    self.read_endpoints();
                }
                () = self.session.nudge.notified() => {}
                reserved = reserve(queue) => permit = reserved,
                // `return_at` is kept out of `wake_at`, which callers use to check that the driver will wake
                // in time for their request.
                () = sleep(earlier(wake_at, self.choice.return_at)) => {}
            }
        }
    }

    /// Handles the deadlines and retries that are due.
    fn attend(
        &mut self,
        permit: Option<mpsc::OwnedPermit<SessionReady>>,
    ) -> (Notified, Released<R>) {
        let session = self.session.clone();
        let now = Instant::now();
        let dead = session.state().notifications().is_none_or(mpsc::Sender::is_closed);
        if dead {
            self.settle(self.choice.next());
        }
        let mut state = session.state();
        if std::mem::take(&mut state.progress) {
            self.fruitless = 0;
            self.backoff.reset();
            self.last_sign = now;
        }
        if self.choice.return_at.is_some_and(|at| at <= now) {
            drop(state);
            self.go_back(now);
            state = session.state();
        }
        let mut released = if state.queue.earliest_deadline().is_some_and(|at| at <= now) {
            drop(state);
            let hint = self.choice.hint();
            let failure = self.choice.failure();
            state = session.state();
            state.expire(now, hint, failure, self.fruitless < ATTEMPTS_PER_REPLICA)
        } else {
            Released::default()
        };
        let (revoked, revoke_at) = state.queue.check_reservations(now);
        // A request may enter the empty window without a nudge, and must still be resent in time.
        let mut due = earlier(revoke_at, state.queue.earliest_deadline())
            .map(|_| after(now, self.backoff.wait()));
        if let Some(oldest) = state.queue.oldest() {
            let at = after(self.last_sign.max(oldest), self.backoff.wait());
            due = Some(at);
            if at <= now {
                drop(state);
                released = released.and(self.retry(now, oldest));
                state = session.state();
                due = Some(after(now, self.backoff.wait()));
            }
        }
        // The permit may belong to a replica that is no longer the current one.
        let fits = permit
            .as_ref()
            .zip(state.notifications())
            .is_some_and(|(permit, queue)| permit.same_channel_as_sender(queue));
        let (permit, stale) = if fits { (permit, None) } else { (None, permit) };
        let notified = state.notify(&session, permit);
        state.wake_at = earlier(earlier(due, revoke_at), state.queue.earliest_deadline());
        drop(state);
        drop(stale);
        (notified, released.and(revoked))
    }

    /// Resends requests if that can help. The oldest of them was made at `oldest`.
    fn retry(&mut self, now: Instant, oldest: Instant) -> Released<R> {
        if is_unconnected(&self.choice.endpoints.borrow()) {
            return self.give_up(now);
        }

        let (mut is_returned, mut is_moving) = (false, false);
        if let Some(patience) = self.patience {
            let waits_since = self.last_sign.max(oldest);
            let activity = self.choice.endpoints.borrow()[self.choice.current].activity.clone();
            self.moved_at =
                self.moved_at.max(activity.and_then(|it| it.moved_for_requests(waits_since)));
            let quiet_since = self.moved_at.map_or(waits_since, |moved| moved.max(waits_since));
            let mut state = self.session.state();
            is_returned = state.resend_returned();
            // The upload of a request that was then refused is no progress.
            is_moving = quiet_since > waits_since && state.has_sent();
            if !is_returned {
                if now < after(quiet_since, patience) {
                    return Released::default();
                }

                // The replica has explained its silence, and only it can tell what was not executed. Resending
                // sooner would race the originals on a slow line.
                if state.is_asked_to_resend {
                    state.resend();
                    self.last_sign = now;
                    return Released::default();
                }

                (self.fruitless, is_moving) = (self.fruitless.max(ATTEMPTS_PER_REPLICA), false);
            }
        }
        self.fruitless += 1;
        self.backoff.grow();
        self.last_sign = now;
        if self.fruitless >= ATTEMPTS_PER_REPLICA && !is_moving {
            self.session.stalled.notify_one();
            self.settle(self.choice.next());
        }
        if is_returned {
            return Released::default();
        }
        let mut state = self.session.state();
        state.resend();
        state.leave_blocked_session()
    }

    /// Fails the requests to a replica without a transport now, because their callers' own timeouts would hide the cause.
    fn give_up(&mut self, now: Instant) -> Released<R> {
        let mut released = self.session.state().expire(after(now, Duration::MAX), None, None, true);
        for (_, error) in released.errors.iter_mut().filter(|(_, error)| error.is_retryable()) {
            *error = RequestError::NO_SEND_VSR;
        }
        released
    }

    fn read_endpoints(&mut self) {
        let group_changes = self.session.state().group_changes;
        let chosen = self.choice.after_change(group_changes);
        self.settle(chosen);
    }

    /// Retries the preferred replica, unless it is known to lag behind.
    fn go_back(&mut self, now: Instant) {
        let Some(chosen) = self.choice.go_back(now) else { return };
        self.settle(chosen);
        self.last_sign = now;
        // One attempt is enough to see that nothing has changed.
        self.fruitless = ATTEMPTS_PER_REPLICA - 1;
    }

    /// Sets the current replica. Resends all requests if the replica or its view has changed.
    fn settle(&mut self, Chosen { index, queue, view }: Chosen) {
        let _old = {
            let mut state = self.session.state();
            let same_queue = match (state.notifications(), &queue) {
                (Some(old), Some(new)) => old.same_channel(new),
                (None, None) => true,
                _ => false,
            };
            if !same_queue || (view.is_some() && view != self.current_view) {
                state.resend();
                if self.patience.is_some() {
                    self.last_sign = Instant::now();
                }
            }
            if same_queue { None } else { state.set_notifications(queue) }
        };
        self.session.set_replica(index);
        self.current_view = view;
        self.choice.settle(index);
    }

    async fn deliver_errors(&self, released: Released<R>) {
        released.warn_of_detached();
        for (to, error) in released.errors {
            let error = explain(error, &self.choice.endpoints);
            match (to, &self.custom) {
                (to @ ReplyTo::Custom(_), Some(deliver)) => {
                    if let Some(failed) = FailedRequests::new(vec![(to, error)]) {
                        deliver(failed).await;
                    }
                }
                (to, _) => to.send(Err(error)),
            }
        }
    }
}

async fn sleep(until: Option<Instant>) {
    match until {
        Some(at) => sleep_until(at).await,
        None => pending().await,
    }
}

async fn reserve(queue: Option<Notifications>) -> Option<mpsc::OwnedPermit<SessionReady>> {
    match queue {
        Some(queue) => queue.reserve_owned().await.ok(),
        None => pending().await,
    }
}
