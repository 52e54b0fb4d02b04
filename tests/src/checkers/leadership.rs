//! J5: each view is started at most once, and only by its designated primary.

use super::Violation;
use std::collections::{HashMap, HashSet};
use vsr_core::{Event, ViewNumber};

#[derive(Debug)]
pub(super) struct Leadership {
    replicas: usize,
    started: HashMap<ViewNumber, (usize, u64)>,
    /// Those whose primary gave up. It may go on if nobody leaves (rule C18).
    given_up: HashSet<ViewNumber>,
}

impl Leadership {
    pub(super) fn new(replicas: usize) -> Self {
        Self { replicas, started: HashMap::new(), given_up: HashSet::new() }
    }

    /// How many of the replicas the group begins with.
    pub(super) fn begin_with(&mut self, founders: usize) {
        self.replicas = founders;
    }

    pub(super) fn on_event(
        &mut self,
        replica: usize,
        boot: u64,
        event: &Event,
    ) -> Result<(), Violation> {
        if let Event::LeadershipStopped { view } = *event {
            self.given_up.insert(view);
        }
        let Event::LeadershipStarted { view } = *event else { return Ok(()) };
        // Of later epochs the core knows whose turn it is, and its invariants say so.
        if view.epoch().0 == 0 && view.0 as usize % self.replicas != replica {
            let what = format!("replica {replica} leads {view}, but is not its primary");
            return Err(Violation::new("J5 one primary", what));
        }
        match self.started.insert(view, (replica, boot)) {
            None => Ok(()),
            Some(before) if before == (replica, boot) && self.given_up.remove(&view) => Ok(()),
            Some((_, before)) => {
                let what = format!(
                    "replica {replica} starts {view} in boot {boot}, but already started it in boot {before}"
                );
                Err(Violation::new("J5 one primary", what))
            }
        }
    }
}
