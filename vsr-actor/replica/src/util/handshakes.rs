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

    /// Scans the list only when it seems full or half of it has finished, because a scan for each of thousands of handshakes is slow.
    fn is_full(&mut self, max: usize) -> bool {
        while self.tasks.try_join_next().is_some() {}
        if self.by_age.len() >= max.min(2 * self.tasks.len()) {
            self.by_age.retain(|(_, task)| !task.is_finished());
        }
        self.by_age.len() >= max
    }

    fn abort_oldest(&mut self) {
        self.by_age.pop_front().into_iter().for_each(|(_, task)| task.abort());
    }

    /// Waits until fewer than `max` are in progress, and aborts only those older than `grace`. Cancel-safe.
    pub(crate) async fn wait_for_room(&mut self, max: usize, grace: Duration) {
        while self.is_full(max) {
            let Some((began, _)) = self.by_age.front() else { return };
            if timeout_at(*began + grace, self.tasks.join_next()).await.is_err() {
                self.abort_oldest();
            }
        }
    }

    pub(crate) fn add(&mut self, handshake: impl Future<Output = ()> + Send + 'static) {
        while self.is_full(self.max.max(1)) {
            self.abort_oldest();
        }
        self.by_age.push_back((Instant::now(), self.tasks.spawn(handshake)));
    }
}
