//! A bounded set of handshakes that are in progress.

use std::{collections::VecDeque, time::Duration};
use tokio::{
    task::{AbortHandle, JoinSet},
    time::{Instant, timeout_at},
};

/// The oldest is aborted first, because legitimate handshakes finish quickly.
pub(crate) struct PendingHandshakes {
    max: usize,
    tasks: JoinSet<()>,
    by_age: VecDeque<(Instant, AbortHandle)>,
}

impl PendingHandshakes {
    pub(crate) fn new(max: usize) -> Self {
        Self { max, tasks: JoinSet::new(), by_age: VecDeque::new() }
    }

    fn remove_finished(&mut self) {
        while self.tasks.try_join_next().is_some() {}
        self.by_age.retain(|(_, task)| !task.is_finished());
    }

    fn abort_oldest(&mut self) {
        self.by_age.pop_front().into_iter().for_each(|(_, task)| task.abort());
    }

    /// Waits until fewer than `max` are in progress, and aborts only those older than `grace`. Cancel-safe.
    pub(crate) async fn wait_for_room(&mut self, max: usize, grace: Duration) {
        loop {
            self.remove_finished();
            let Some((began, _)) = self.by_age.front().filter(|_| self.by_age.len() >= max) else { return };
            if timeout_at(*began + grace, self.tasks.join_next()).await.is_err() {
                self.abort_oldest();
            }
        }
    }

    pub(crate) fn add(&mut self, handshake: impl Future<Output = ()> + Send + 'static) {
        self.remove_finished();
        while self.by_age.len() >= self.max.max(1) {
            self.abort_oldest();
        }
        self.by_age.push_back((Instant::now(), self.tasks.spawn(handshake)));
    }
}
