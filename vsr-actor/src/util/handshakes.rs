//! A bounded set of handshakes that are in progress.

use std::collections::VecDeque;
use tokio::task::{AbortHandle, JoinSet};

/// The oldest is aborted first, because legitimate handshakes finish quickly.
pub(crate) struct PendingHandshakes {
    max: usize,
    tasks: JoinSet<()>,
    by_age: VecDeque<AbortHandle>,
}

impl PendingHandshakes {
    pub(crate) fn new(max: usize) -> Self {
        Self { max, tasks: JoinSet::new(), by_age: VecDeque::new() }
    }

    pub(crate) fn add(&mut self, handshake: impl Future<Output = ()> + Send + 'static) {
        while self.tasks.try_join_next().is_some() {}
        self.by_age.retain(|task| !task.is_finished());
        while self.by_age.len() >= self.max {
            if let Some(oldest) = self.by_age.pop_front() {
                oldest.abort();
            }
        }
        self.by_age.push_back(self.tasks.spawn(handshake));
    }
}
