//! Shows the progress of a command that reads or deletes an archive.

use crate::progress;
use indicatif::{HumanBytes, ProgressBar};
use parking_lot::Mutex;
use std::{
    io::{self, Write as _},
    sync::Arc,
    time::{Duration, Instant},
};
use vsr_actor::archive::Progress;

/// Without a terminal it prints a line this often, so that the log of a job shows how far that has got.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// Clones share one line of the terminal, which is cleared when the last is dropped.
#[derive(Clone)]
pub(crate) struct Meter(ProgressBar);

impl Meter {
    pub(crate) fn new() -> Self {
        Self(progress::spinner("reading the archive"))
    }

    /// Returns the function for an archive, which does not keep the meter alive.
    pub(crate) fn reporter(&self) -> Progress {
        let spinner = self.0.downgrade();
        let printed_at = Mutex::new(Instant::now());

        Arc::new(move |activity, done, total| {
            let Some(spinner) = spinner.upgrade() else { return };
            let text = match total {
                0 => format!("{activity}: {done}"),
                _ => format!("{activity}: {} of {}", HumanBytes(done), HumanBytes(total)),
            };

            let mut printed_at = printed_at.lock();
            if spinner.is_hidden() && printed_at.elapsed() >= LINE_INTERVAL {
                *printed_at = Instant::now();
                _ = writeln!(io::stderr(), "{text}");
            }
            spinner.set_message(text);
        })
    }

    /// Runs code that uses the terminal.
    pub(crate) fn suspend<T>(&self, code: impl FnOnce() -> T) -> T {
        self.0.suspend(code)
    }
}
