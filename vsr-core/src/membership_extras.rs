//! The parts of a membership that have no field of their own in it.

use crate::history::History;

/// The parts of a membership that are kept in its limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extras {
    /// With an `Option`, the errors that contain limits would be so large that Clippy warns their users.
    history: History,
    has_history: bool,
    pub(crate) logs_results: bool,
}

impl Extras {
    pub(crate) const NONE: Self =
        Self { history: History::new(0), has_history: false, logs_results: false };

    pub(crate) fn history(&self) -> Option<History> {
        self.has_history.then_some(self.history)
    }

    pub(crate) fn set_history(&mut self, history: Option<History>) {
        self.history = history.unwrap_or(Self::NONE.history);
        self.has_history = history.is_some();
    }
}

impl Default for Extras {
    fn default() -> Self {
        Self::NONE
    }
}
