//! Decides whether `catch` returns independent work that ends after an abort.
//!
//! It does, but release 0.1.5 returned the abort, so the code took another path there. A saga can move between both
//! releases during an upgrade, and only the rest of its journal tells which rule it has followed.

use super::{LoadedWorkflow, Replay};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

#[derive(Default)]
pub(super) struct LateWork {
    has_occurred: AtomicBool,
    is_hidden: AtomicBool,
}

impl LateWork {
    pub(super) fn reset(&self) {
        self.has_occurred.store(false, Relaxed);
        self.is_hidden.store(false, Relaxed);
    }
}

impl LoadedWorkflow {
    /// Whether the code gets the value of a caught, independent operation that was just done.
    pub(in crate::actors::workflows) fn shows_lasting_work(&self) -> bool {
        if !self.lock().has_aborted() {
            return true;
        }

        let late_work = &self.origin.late_work;
        late_work.has_occurred.store(true, Relaxed);
        !late_work.is_hidden.load(Relaxed)
    }
}

impl Replay {
    /// After a mismatch, plays the whole journal again under the other rule, if that can make a difference.
    pub(super) fn try_other_rule(&mut self, mismatch: String) -> Result<(), String> {
        if !self.origin.late_work.has_occurred.load(Relaxed) {
            return Err(mismatch);
        }

        self.origin.late_work.is_hidden.fetch_not(Relaxed);
        let guessed_from = self.guessed_from;
        self.restart();
        self.guessed_from = guessed_from;
        self.play_all().map(drop).map_err(|_| mismatch)
    }
}
