//! Runs the [`Tasks`] of a subject, such as the effect runners and watchers of actors.

use super::Course;
use crate::{checkers::Violation, subject::Tasks};

#[derive(Debug)]
pub(super) struct Running {
    pub(super) tasks: Box<dyn Tasks>,
    /// Clients send only the operations of the tasks.
    pub(super) is_ending: bool,
    next_step_at: u64,
}

impl Running {
    pub(super) fn new(tasks: Box<dyn Tasks>) -> Self {
        Self { tasks, is_ending: false, next_step_at: 0 }
    }
}

impl Course {
    /// Steps the tasks at most twice per heartbeat, and drops them once they have finished.
    pub(super) fn step_tasks(&mut self) -> Result<(), Violation> {
        let Some(running) = self.tasks.as_mut().filter(|it| it.next_step_at <= self.now) else {
            return Ok(());
        };
        running.next_step_at = self.now + self.swarm.heartbeat_interval / 2;
        if running.tasks.step(&self.world.hosts, &mut self.world.trace, running.is_ending)? {
            self.tasks = None;
            self.workload.draining = true;
        }
        Ok(())
    }

    /// Stops the workload, and runs until the tasks have finished.
    pub(super) fn finish_tasks(&mut self) -> Result<(), Violation> {
        while let Some(running) = &mut self.tasks {
            running.is_ending = true;
            self.advance()?;
        }
        Ok(())
    }
}
