//! Chooses the size of the batches of `actors send --from`.
//!
//! Other callers wait behind a whole batch, and only a trial shows how long its handlers take. So the size doubles while
//! a batch adds little to the time of the fastest one, which stands for the network and the disks.

use crate::actors::protocol::send::BATCH_LINES_MAX;
use std::time::Duration;

const DELAY_MAX: Duration = Duration::from_millis(100);

pub(super) struct Pace {
    pub(super) lines: usize,
    fastest: Duration,
}

impl Pace {
    pub(super) fn new() -> Self {
        Self { lines: 1, fastest: Duration::MAX }
    }

    pub(super) fn observe(&mut self, took: Duration) {
        self.fastest = self.fastest.min(took);
        let delay = took - self.fastest;

        if delay > DELAY_MAX {
            let share = DELAY_MAX.div_duration_f64(delay);
            self.lines = ((self.lines as f64 * share) as usize).max(1);
        } else if delay < DELAY_MAX / 2 {
            self.lines = BATCH_LINES_MAX.min(self.lines * 2);
        } else {
            self.lines = BATCH_LINES_MAX.min(self.lines + 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the size of each batch.
    fn sizes(round_trip: Duration, handler: Duration) -> Vec<usize> {
        let mut pace = Pace::new();
        let next = |_| {
            let lines = pace.lines;
            pace.observe(round_trip + handler * lines as u32);
            lines
        };
        (0..100).map(next).collect()
    }

    #[test]
    fn fast_handlers_get_full_batches_also_over_a_slow_link() {
        for round_trip in [1, 500].map(Duration::from_millis) {
            assert_eq!(sizes(round_trip, Duration::from_micros(20))[10..], [BATCH_LINES_MAX; 90]);
        }
    }

    #[test]
    fn slow_handlers_never_hold_up_other_callers_for_long() {
        for handler in [1, 15, 400].map(Duration::from_millis) {
            let largest = sizes(Duration::from_millis(5), handler).into_iter().max().expect("100");
            assert!(
                handler * largest as u32 <= 2 * (DELAY_MAX + handler),
                "{handler:?}: {largest}"
            );
        }
    }
}
