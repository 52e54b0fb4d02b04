//! What a client does without being asked: opens its session, finds a replica, sends again, keeps deadlines. One task a session.

use super::{
    PrimaryHint,
    queue::{Deferred, after},
    session::{Notifications, Pumped, Session, SessionReady},
};
use crate::{
    ClientConfig, ReplyTo,
    backoff::Backoff,
    client::endpoints::{EndpointsView, failure, latest},
    control::Control,
};
use std::{future::pending, sync::Arc, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};
use vsr_core::{ReplicaId, ViewNumber};

/// Which replica a client likes best.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preference {
    /// The primary: its clients are answered one hop earlier.
    Primary,
    /// The replica at this index, as long as it answers.
    Replica(usize),
    /// The replica at this index, and no other.
    Only(usize),
}

impl Preference {
    pub(super) fn only(self) -> Option<usize> {
        match self {
            Self::Only(index) => Some(index),
            Self::Primary | Self::Replica(_) => None,
        }
    }
}

pub(super) struct Driver<R> {
    session: Arc<Session<R>>,
    endpoints: EndpointsView<R>,
    preference: Preference,
    home: usize,
    /// The replica that the client likes best, as far as it knows.
    best: Option<usize>,
    /// The view it was in when its endpoint was read last; nothing while it was down, or coming up.
    best_seen: Option<ViewNumber>,
    /// When it is tried again, while another one is the home.
    return_at: Option<Instant>,
    return_after: Duration,
    /// The view in which the home was when everything was sent to it; a later one is a reason to send again.
    home_view: Option<ViewNumber>,
    /// The latest view whose primary was followed.
    followed: Option<ViewNumber>,
    backoff: Backoff,
    /// How often in a row everything was sent again without an answer to anything.
    fruitless: u32,
    /// When there was an answer, or everything was sent again.
    last_sign: Instant,
    /// Takes errors for clients that the user's `Replies` answers.
    custom: Option<mpsc::Sender<Control<R>>>,
}

/// After how many fruitless attempts another replica is tried.
const ATTEMPTS_AT_HOME: u32 = 2;

/// No endpoint tells that a network has healed, so the best replica is tried again after this many `retry_max`. In vain, that costs the requests
/// of that moment one attempt; two, if an earlier one was answered from elsewhere meanwhile.
const RETURN_AFTER: u32 = 10;

/// Whatever ends the driver ends the session: nobody would keep its deadlines.
impl<R> Drop for Driver<R> {
    fn drop(&mut self) {
        for (to, error) in self.session.close().told {
            to.send(Err(error));
        }
    }
}

impl<R> Driver<R> {
    pub(super) fn new(
        session: Arc<Session<R>>,
        endpoints: EndpointsView<R>,
        preference: Preference,
        config: ClientConfig,
        custom: Option<mpsc::Sender<Control<R>>>,
    ) -> Self {
        let best = match preference {
            Preference::Replica(index) | Preference::Only(index) => Some(index),
            Preference::Primary => None,
        };
        let mut driver = Self {
            session,
            endpoints,
            preference,
            home: best.unwrap_or(0),
            best,
            best_seen: None,
            return_at: None,
            return_after: config.retry_max.saturating_mul(RETURN_AFTER),
            home_view: None,
            followed: None,
            backoff: config.backoff(),
            fruitless: 0,
            last_sign: Instant::now(),
            custom,
        };
        // The first request need not wait for the task to be scheduled.
        driver.look_at_endpoints();
        driver
    }

    pub(super) async fn run(mut self) {
        let mut permit = None;
        loop {
            let (pumped, deferred) = self.attend(permit.take());
            self.tell(deferred).await;
            let (wake_at, queue) = {
                let state = self.session.state();
                (state.wake_at, (pumped == Pumped::Full).then(|| state.notifications().cloned()).flatten())
            };
            tokio::select! {
                biased;
                changed = self.endpoints.changed() => {
                    if changed.is_err() {
                        return self.tell(self.session.close()).await;
                    }
                    self.look_at_endpoints();
                }
                () = self.session.nudge.notified() => {}
                reserved = reserve(queue) => permit = reserved,
                // Going back is no business of `wake_at`, by which a caller knows whether the driver minds its request.
                () = sleep(earlier(wake_at, self.return_at)) => {}
            }
        }
    }

    /// Does what is due.
    fn attend(&mut self, permit: Option<mpsc::OwnedPermit<SessionReady<R>>>) -> (Pumped, Deferred<R>) {
        let session = self.session.clone();
        let now = Instant::now();
        let dead = session.state().notifications().is_none_or(mpsc::Sender::is_closed);
        if dead {
            self.rotate();
        }
        let mut state = session.state();
        if std::mem::take(&mut state.progress) {
            self.fruitless = 0;
            self.backoff.reset();
            self.last_sign = now;
        }
        if self.return_at.is_some_and(|at| at <= now) {
            drop(state);
            self.go_back(now);
            state = session.state();
        }
        let deferred = if state.queue.earliest_deadline().is_some_and(|at| at <= now) {
            drop(state);
            let (hint, failure) = (self.hint(), self.failure());
            state = session.state();
            state.expire(now, hint, failure)
        } else {
            Deferred::default()
        };
        let mut due = None;
        if let Some(oldest) = state.queue.oldest() {
            let at = after(self.last_sign.max(oldest), self.backoff.wait());
            due = Some(at);
            if at <= now {
                self.fruitless += 1;
                self.backoff.grow();
                self.last_sign = now;
                due = Some(after(now, self.backoff.wait()));
                if self.fruitless >= ATTEMPTS_AT_HOME {
                    drop(state);
                    self.rotate();
                    state = session.state();
                }
                state.resend();
            }
        }
        // The queue of the permit may not be the home's any more.
        let fits = permit
            .as_ref()
            .zip(state.notifications())
            .is_some_and(|(permit, queue)| permit.same_channel_as_sender(queue));
        let (permit, stale) = if fits { (permit, None) } else { (None, permit) };
        let pumped = state.pump(&session, permit);
        state.wake_at = earlier(due, state.queue.earliest_deadline());
        drop(state);
        drop(stale);
        (pumped, session.make_room(deferred))
    }

    fn hint(&self) -> Option<PrimaryHint> {
        PrimaryHint::from_endpoints(&self.endpoints.borrow(), self.preference.only())
    }

    /// Why a replica that this client may have asked has stopped, if one has.
    fn failure(&self) -> Option<(ReplicaId, Arc<str>)> {
        let endpoints = self.endpoints.borrow();
        failure(self.preference.only().map_or(&endpoints[..], |index| &endpoints[index..=index]))
    }

    /// An endpoint has changed: a replica started, ended, or saw a view start.
    fn look_at_endpoints(&mut self) {
        let (home, queue, view) = {
            let endpoints = self.endpoints.borrow_and_update();
            let open = |index: usize| endpoints[index].queue.is_some();
            let mut home = self.home;
            let mut news = false;
            if self.preference == Preference::Primary
                && let Some((view, primary)) =
                    latest(&endpoints).filter(|(view, _)| self.followed < Some(*view))
            {
                self.followed = Some(view);
                self.best = endpoints.iter().position(|endpoint| endpoint.id == primary);
                news = true;
            }
            if let Some(best) = self.best {
                let seen = endpoints[best].started.map(|(view, _)| view);
                // Whoever sees a view start is in touch with the others: it is worth a try at once.
                news |= seen > self.best_seen;
                self.best_seen = seen;
                if news && open(best) {
                    home = best;
                }
            }
            if !open(home) && !matches!(self.preference, Preference::Only(_)) {
                home = next_open(home, endpoints.len(), open).unwrap_or(home);
            }
            (home, endpoints[home].queue.clone(), endpoints[home].started.map(|(view, _)| view))
        };
        self.settle(home, queue, view);
    }

    /// Tries the next replica that is open.
    fn rotate(&mut self) {
        let (home, queue, view) = {
            let endpoints = self.endpoints.borrow();
            let other = match self.preference {
                Preference::Only(_) => None,
                _ => next_open(self.home, endpoints.len(), |index| endpoints[index].queue.is_some()),
            };
            let home = other.unwrap_or(self.home);
            (home, endpoints[home].queue.clone(), endpoints[home].started.map(|(view, _)| view))
        };
        self.settle(home, queue, view);
    }

    /// Tries the best replica again, unless it is known to lag behind.
    fn go_back(&mut self, now: Instant) {
        self.return_at = None;
        let found = {
            let endpoints = self.endpoints.borrow();
            let up_to_date = |index: &usize| {
                let endpoint = &endpoints[*index];
                endpoint.queue.is_some()
                    && endpoint.started.is_some()
                    && endpoint.started == latest(&endpoints)
            };
            let view = |index: usize| endpoints[index].started.map(|(view, _)| view);
            self.best.filter(up_to_date).map(|index| (index, endpoints[index].queue.clone(), view(index)))
        };
        let Some((index, queue, view)) = found else {
            self.return_at = Some(after(now, self.return_after));
            return;
        };
        self.settle(index, queue, view);
        self.last_sign = now;
        // One attempt is enough to see that nothing has changed.
        self.fruitless = ATTEMPTS_AT_HOME - 1;
    }

    /// Makes a replica the home; sends everything again if it is another one, or saw a view start.
    fn settle(&mut self, home: usize, queue: Option<Notifications<R>>, view: Option<ViewNumber>) {
        let _old = {
            let mut state = self.session.state();
            let same_queue = match (state.notifications(), &queue) {
                (Some(old), Some(new)) => old.same_channel(new),
                (None, None) => true,
                _ => false,
            };
            if !same_queue || (view.is_some() && view != self.home_view) {
                state.resend();
            }
            if same_queue { None } else { state.set_notifications(queue) }
        };
        self.home = home;
        self.session.set_home(home);
        self.home_view = view;
        if self.best.is_none_or(|best| best == home) {
            self.return_at = None;
        } else if self.return_at.is_none() {
            self.return_at = Some(after(Instant::now(), self.return_after));
        }
    }

    async fn tell(&self, deferred: Deferred<R>) {
        for (to, error) in deferred.told {
            match (to, &self.custom) {
                // A replica that is gone has nobody left to answer.
                (to @ ReplyTo::Custom(_), Some(control)) => {
                    let _ = control.send(Control::Reply(to, Err(error))).await;
                }
                (to, _) => to.send(Err(error)),
            }
        }
    }
}

/// The next replica after `home` that is open; itself, if it is the only one.
pub(super) fn next_open(home: usize, replicas: usize, open: impl Fn(usize) -> bool) -> Option<usize> {
    (1..=replicas).map(|step| (home + step) % replicas).find(|index| open(*index))
}

fn earlier(a: Option<Instant>, b: Option<Instant>) -> Option<Instant> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}

async fn sleep(until: Option<Instant>) {
    match until {
        Some(at) => sleep_until(at).await,
        None => pending().await,
    }
}

async fn reserve<R>(queue: Option<Notifications<R>>) -> Option<mpsc::OwnedPermit<SessionReady<R>>> {
    match queue {
        Some(queue) => queue.reserve_owned().await.ok(),
        None => pending().await,
    }
}
