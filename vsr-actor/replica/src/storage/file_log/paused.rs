//! Keeps tokio's paused clock from advancing during a write.
//!
//! In tests, a paused clock jumps to the next timer whenever the runtime is idle, so timeouts would expire
//! during each fsync. Only a blocking task prevents that, so one runs while the log has writes in flight.

use parking_lot::{Mutex, MutexGuard};
use std::{
    fmt,
    sync::{Arc, mpsc},
};
use vsr_core::WriteId;

/// Holds the clock while writes are in flight. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct Hold(Arc<Mutex<HoldState>>);

#[derive(Default)]
enum HoldState {
    #[default]
    Free,
    Held {
        until: WriteId,
        /// The task ends when this is dropped.
        _task: mpsc::Sender<()>,
    },
    /// The log has ended, so a new hold would never be released.
    Over,
}

impl Hold {
    fn state(&self) -> MutexGuard<'_, HoldState> {
        // Every change under the lock is a single assignment, so a panic leaves nothing half changed.
        self.0.lock()
    }

    /// Holds the clock until this write completes or stalls. Must be called on the runtime.
    pub(super) fn until(&self, write: WriteId) {
        let mut state = self.state();
        match &mut *state {
            HoldState::Free => {
                let (task, ended) = mpsc::channel::<()>();
                tokio::task::spawn_blocking(move || ended.recv());
                *state = HoldState::Held { until: write, _task: task };
            }
            HoldState::Held { until, .. } => *until = write,
            HoldState::Over => {}
        }
    }

    /// Reports that all writes up to this one are complete.
    pub(super) fn done(&self, write: WriteId) {
        let mut state = self.state();
        if matches!(&*state, HoldState::Held { until, .. } if until.sequence <= write.sequence) {
            *state = HoldState::Free;
        }
    }

    /// Releases the clock, because a stall may last indefinitely.
    pub(super) fn let_go(&self) {
        *self.state() = HoldState::Free;
    }

    /// Releases the clock permanently.
    pub(super) fn end(&self) {
        *self.state() = HoldState::Over;
    }
}

impl fmt::Debug for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hold")
    }
}
