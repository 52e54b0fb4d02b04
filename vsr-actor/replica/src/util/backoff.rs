//! Exponential backoff for retries.

use crate::util::random::mix;
use std::time::Duration;

/// A delay that doubles with each attempt. Jitter shortens it by up to a quarter, so that retries spread out.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backoff {
    min: Duration,
    max: Duration,
    step: Duration,
    wait: Duration,
    random: u64,
}

impl Backoff {
    pub(crate) fn new(min: Duration, max: Duration, seed: u64) -> Self {
        let mut backoff = Self { min, max, step: min, wait: min, random: seed };
        backoff.set(min);
        backoff
    }

    /// Returns the delay before the next attempt.
    pub(crate) fn wait(&self) -> Duration {
        self.wait
    }

    /// Records a successful attempt.
    pub(crate) fn reset(&mut self) {
        self.set(self.min);
    }

    /// Records a failed attempt.
    pub(crate) fn grow(&mut self) {
        self.set(self.step.saturating_mul(2).min(self.max));
    }

    /// Records a failure that is expected to last.
    pub(crate) fn exhaust(&mut self) {
        self.set(self.max);
    }

    fn set(&mut self, step: Duration) {
        self.random = mix(self.random);
        self.step = step;
        self.wait = step - step.mul_f64((self.random % 1024) as f64 / 4096.0);
    }
}
