//! The clock that callbacks are timed by.
//!
//! The exact clock takes longer to read than a small callback takes to run. So while callbacks are quick it is read only when the system's coarse clock has
//! ticked. A callback that is longer than a tick is always noticed; shorter ones are noticed when a tick falls into one, and are timed exactly from then on.

use crate::{
    coarse_clock::{TICKS_APART_MAX, Tick, tick},
    hint::seldom,
};
use std::time::{Duration, Instant};

/// So many readings are exact at the start, and after a callback that was not quick.
const EXACT_READINGS: u8 = 64;

pub(crate) struct Stopwatch {
    /// The last exact reading, and the coarse clock just before it.
    read: Instant,
    tick: Option<Tick>,
    /// How many more readings are exact. Nothing: all are.
    exact: Option<u8>,
}

impl Stopwatch {
    /// One that notices every callback that takes longer than `threshold`.
    pub(crate) fn new(threshold: Duration) -> Self {
        let tick = tick();
        let exact = (threshold >= TICKS_APART_MAX && tick.is_some()).then_some(EXACT_READINGS);
        Self { read: Instant::now(), tick, exact }
    }

    /// Now, or up to one tick ago.
    #[inline(always)]
    pub(crate) fn now(&mut self) -> Instant {
        self.at(tick(), Instant::now)
    }

    #[inline]
    fn at(&mut self, tick: Option<Tick>, now: impl FnOnce() -> Instant) -> Instant {
        if self.exact != Some(0) || tick != self.tick {
            seldom(|| {
                *self = Self { read: now(), tick, exact: self.exact.map(|left| left.saturating_sub(1)) }
            });
        }
        self.read
    }

    /// A callback was not quick.
    pub(crate) fn be_exact(&mut self) {
        self.exact = self.exact.and(Some(EXACT_READINGS));
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// How many of 100 readings within one tick are exact.
    fn exact_readings(stopwatch: &mut Stopwatch, tick: Tick) -> usize {
        let is_exact = |_: &u8| {
            let now = stopwatch.read + Duration::from_nanos(1);
            stopwatch.at(Some(tick), || now) == now
        };
        (0..100).filter(is_exact).count()
    }

    #[test]
    fn it_is_exact_at_the_start_after_a_tick_and_after_a_slow_callback() {
        let mut stopwatch = Stopwatch::new(TICKS_APART_MAX);
        assert_eq!([1, 1, 2].map(|tick| exact_readings(&mut stopwatch, tick)), [EXACT_READINGS.into(), 0, 1]);
        stopwatch.be_exact();
        assert_eq!(exact_readings(&mut stopwatch, 2), usize::from(EXACT_READINGS));
    }

    #[test]
    fn it_is_always_exact_for_a_threshold_that_fits_between_two_ticks() {
        let mut stopwatch = Stopwatch::new(Duration::from_millis(9));
        stopwatch.be_exact();
        assert_eq!(exact_readings(&mut stopwatch, 1), 100);
    }
}
