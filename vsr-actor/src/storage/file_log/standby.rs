//! A thread that runs a runtime while the runtime's own thread is blocked for too long.

use std::{
    sync::{Condvar, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{runtime::Runtime, sync::oneshot};

/// A call that is under way at two looks in a row hangs. The standby looks by the clock: to wake it for each call would cost what the call saves.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct Standby {
    state: Mutex<State>,
    /// Told at the first call after a quiet interval, and at the end.
    woken: Condvar,
}

#[derive(Default)]
struct State {
    /// How many have begun.
    calls: u64,
    is_blocked: bool,
    /// There were calls lately. Otherwise the standby sleeps without a time-out.
    is_watching: bool,
    /// The standby runs the runtime until this is dropped.
    taken_over: Option<oneshot::Sender<()>>,
    has_ended: bool,
}

impl Standby {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a call that may block, on a thread that has left the runtime.
    pub(super) fn cover(&self, call: impl FnOnce()) {
        let mut state = self.state();
        state.calls += 1;
        state.is_blocked = true;
        let was_watching = std::mem::replace(&mut state.is_watching, true);
        drop(state);
        if !was_watching {
            self.woken.notify_one();
        }
        call();
        let mut state = self.state();
        (state.is_blocked, state.taken_over) = (false, None);
    }

    /// Makes [`run`](Self::run) return.
    pub(super) fn end(&self) {
        *self.state() = State { has_ended: true, ..State::default() };
        self.woken.notify_one();
    }

    /// What the standby's thread does.
    pub(super) fn run(&self, runtime: &Runtime) {
        loop {
            let asleep = self.woken.wait_while(self.state(), |state| !state.is_watching && !state.has_ended);
            let state = asleep.unwrap_or_else(PoisonError::into_inner);
            let seen = state.calls;
            let waited = self.woken.wait_timeout_while(state, LOOK_INTERVAL, |state| !state.has_ended);
            let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
            if state.has_ended {
                return;
            }
            state.is_watching = state.calls != seen;
            if state.is_blocked && state.calls == seen {
                let (taken_over, returned) = oneshot::channel();
                state.taken_over = Some(taken_over);
                drop(state);
                // It says nothing; it ends.
                let _ = runtime.block_on(returned);
            }
        }
    }
}
