//! Waits for a condition by polling: [`until`] blocks the thread, and [`Wait`] is its async form.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};

/// How long anything may take on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Repeats `attempt` until it returns a value, and panics with `explain` if that takes too long.
#[track_caller]
pub fn until_some<T>(mut attempt: impl FnMut() -> Option<T>, explain: impl Fn() -> String) -> T {
    let began = Instant::now();
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        assert!(began.elapsed() < PATIENCE, "{}", explain());
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Repeats `attempt` until it succeeds, and panics with its last error if that takes too long.
#[track_caller]
pub fn until<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let last = Cell::default();
    until_some(|| attempt().map_err(|error| last.set(error)).ok(), || last.take())
}

/// How often an async test checks a condition, and for how long. Both follow tokio's clock, which may be paused.
#[derive(Clone, Copy)]
pub struct Wait {
    interval: Duration,
    patience: Duration,
}

impl Wait {
    /// Checks at once and then after each `interval`, for at most [`PATIENCE`].
    pub const fn every(interval: Duration) -> Self {
        Self { interval, patience: PATIENCE }
    }

    /// Sets another time limit. It includes the time that the checks take.
    pub const fn at_most(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }

    /// Waits until `condition` holds. Panics with "timed out waiting until {goal}" after the time limit.
    pub async fn until(self, goal: &str, mut condition: impl AsyncFnMut() -> bool) {
        self.until_some(goal, async || condition().await.then_some(())).await;
    }

    /// Like [`until`](Self::until), but returns the first value of `attempt`.
    pub async fn until_some<T>(self, goal: &str, attempt: impl AsyncFnMut() -> Option<T>) -> T {
        let value = self.try_until_some(attempt).await;
        value.unwrap_or_else(|| panic!("timed out waiting until {goal}"))
    }

    /// Returns `None` after the time limit, so that the caller can report the state at that time.
    pub async fn try_until_some<T>(self, mut attempt: impl AsyncFnMut() -> Option<T>) -> Option<T> {
        let polling = async {
            loop {
                if let Some(value) = attempt().await {
                    return value;
                }
                sleep(self.interval).await;
            }
        };
        timeout(self.patience, polling).await.ok()
    }
}
