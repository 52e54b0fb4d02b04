//! A clock that is paused, as tests of users' code do it, moves on by itself when its runtime has nothing to do. Only a blocking task
//! keeps it where it is, so there is one as long as the writer's thread has something to write: otherwise time-outs pass within a flush.

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc},
    time::Duration,
};
use vsr_core::WriteId;

/// Long enough for every clock to have moved.
const TICK: Duration = Duration::from_micros(10);

/// Whether the clock of the runtime that this is called on stands still.
pub(super) fn is_paused() -> bool {
    let (machine, runtime) = (std::time::Instant::now(), tokio::time::Instant::now());
    while machine.elapsed() < TICK {
        std::hint::spin_loop();
    }
    tokio::time::Instant::now() == runtime
}

/// Keeps the clock where it is while writes are under way. Clones are the same.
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
    /// Nobody would end it any more.
    Over,
}

impl Hold {
    fn state(&self) -> MutexGuard<'_, HoldState> {
        // Every change under it is a single assignment.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Until this write is done, or will not be for now. Must be called on the runtime.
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

    /// All up to this one is done.
    pub(super) fn done(&self, write: WriteId) {
        let mut state = self.state();
        if matches!(&*state, HoldState::Held { until, .. } if until.sequence <= write.sequence) {
            *state = HoldState::Free;
        }
    }

    /// Nobody knows when the disk will take more.
    pub(super) fn let_go(&self) {
        *self.state() = HoldState::Free;
    }

    /// Nothing will be written any more.
    pub(super) fn end(&self) {
        *self.state() = HoldState::Over;
    }
}

impl fmt::Debug for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Hold")
    }
}
