//! Blocking work that a replica repeats in the background.

use crate::replica::background::Job;
use std::{pin::pin, task::Context};
use vsr_core::Time;

/// At most one job runs at a time.
pub(super) struct BackgroundJob<T> {
    job: Option<Job<T>>,
    /// When the next job starts. If a job is still running then, the next one waits for it.
    pub(super) due: Option<Time>,
}

impl<T: Send + 'static> BackgroundJob<T> {
    pub(super) fn new() -> Self {
        Self { job: None, due: None }
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.due.filter(|_| self.job.is_none())
    }

    pub(super) fn is_running(&self) -> bool {
        self.job.is_some()
    }

    pub(super) fn is_due(&self, now: Time) -> bool {
        self.deadline().is_some_and(|due| due <= now)
    }

    pub(super) fn start(&mut self, work: impl FnOnce() -> T + Send + 'static) {
        self.job = Some(Job::start(work));
        self.due = None;
    }

    /// Returns whether a job has ended.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> bool {
        self.job.as_mut().is_some_and(|job| pin!(job.done()).poll(context).is_ready())
    }

    /// Returns the result of a job that has ended.
    pub(super) fn take(&mut self) -> Option<T> {
        let result = self.job.as_mut()?.take()?;
        self.job = None;
        result
    }

    /// Discards the result of a job that has ended, and plans no other.
    pub(super) fn pause(&mut self) {
        self.take();
        self.due = None;
    }

    pub(super) async fn finish(&mut self) {
        if let Some(mut job) = self.job.take() {
            job.done().await;
        }
    }
}
