//! The load: beside each replica, a customer makes a few calls at once every few seconds.

use super::{SECOND, Subject};
use futures_util::future::join_all;
use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use vsr_actor::Client;
use vsr_test_support::Random;

/// Its clones are the same customers.
#[derive(Clone, Default)]
pub(crate) struct Customers(Arc<Mutex<Books>>);

#[derive(Default)]
struct Books {
    are_active: bool,
    calls: u64,
    slowest: Duration,
    has_retried: bool,
}

impl Customers {
    fn books(&self) -> MutexGuard<'_, Books> {
        self.0.lock().unwrap()
    }

    pub(crate) fn set_active(&self, are_active: bool) {
        self.books().are_active = are_active;
    }

    /// Returns the time of the slowest call. One that has failed counts as endless.
    pub(crate) fn slowest(&self) -> Duration {
        self.books().slowest
    }

    /// Returns whether a call was answered so late that its client must have sent it again.
    pub(crate) fn have_retried(&self) -> bool {
        self.books().has_retried
    }

    /// Returns the number of the last call.
    pub(crate) fn calls(&self) -> u64 {
        self.books().calls
    }

    pub(super) fn next_number(&self) -> u64 {
        let mut books = self.books();
        books.calls += 1;
        books.calls
    }

    /// It does not wait for answers, so a primary that is cut off gets several requests.
    pub(super) async fn visit<S: Subject>(self, client: Client<S>, mut random: Random) {
        let mut visits = JoinSet::new();
        loop {
            sleep(random.millis(4000)).await;
            if !self.books().are_active {
                continue;
            }

            let calls = (0..=random.below(3)).map(|_| self.clone().call(client.clone()));
            visits.spawn(join_all(calls));
        }
    }

    async fn call<S: Subject>(self, client: Client<S>) {
        let began = Instant::now();
        let is_answered = S::call(client, self.next_number()).await;

        let took = if is_answered { began.elapsed() } else { Duration::MAX };
        let mut books = self.books();
        books.slowest = books.slowest.max(took);
        books.has_retried |= is_answered && took > SECOND;
    }
}
