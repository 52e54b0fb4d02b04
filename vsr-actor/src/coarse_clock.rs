//! The system's coarse clock, which ticks every 1 to 10 ms and is read in a fifth of the time of the exact one. It says when that is worth reading again.

use crate::hint::seldom;
use std::{
    cell::Cell,
    time::{Duration, Instant},
};

/// Twice the longest tick that Linux has.
pub(crate) const TICKS_APART_MAX: Duration = Duration::from_millis(20);

/// A reading of it, only to be compared with another.
pub(crate) type Tick = u64;

#[cfg(any(target_os = "linux", target_os = "android"))]
#[inline]
pub(crate) fn tick() -> Option<Tick> {
    let time = nix::time::ClockId::CLOCK_MONOTONIC_COARSE.now().ok()?;
    Some(((time.tv_sec() as u64) << 32) | time.tv_nsec() as u64)
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
pub(crate) fn tick() -> Option<Tick> {
    None
}

/// Now, or up to one tick ago. Real time, whatever tokio's clock says.
#[inline]
pub(crate) fn lately() -> Instant {
    lately_at(tick(), Instant::now)
}

#[inline]
fn lately_at(tick: Option<Tick>, now: impl FnOnce() -> Instant) -> Instant {
    thread_local! {
        /// This thread's last exact reading, and the coarse clock just before it.
        static READ: Cell<Option<(Tick, Instant)>> = const { Cell::new(None) };
    }
    match READ.get() {
        Some((at, read)) if tick == Some(at) => read,
        _ => seldom(|| {
            let read = now();
            READ.set(tick.map(|tick| (tick, read)));
            read
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exact_clock_is_read_once_a_tick_and_always_where_there_is_no_other() {
        let start = Instant::now();
        let read =
            |(tick, second)| (lately_at(tick, || start + Duration::from_secs(second)) - start).as_secs();
        let readings = [(Some(7), 1), (Some(7), 2), (Some(8), 3), (Some(8), 4), (None, 5), (None, 6)];
        assert_eq!(readings.map(read), [1, 1, 3, 3, 5, 6]);
    }
}
