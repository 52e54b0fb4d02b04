//! Waits for other processes.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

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
