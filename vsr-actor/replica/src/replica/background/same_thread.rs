//! Runs jobs that allocate much memory on one thread.
//!
//! Allocators such as glibc's keep freed memory for the thread that allocated it. If such jobs took turns on the
//! threads of tokio's pool, the process would keep the memory of one job for each of those threads.

use super::Job;
use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::mpsc::{self, SendError, Sender},
    thread,
};

/// The thread starts with the first job, and ends when this is dropped and all jobs are done.
#[derive(Default)]
pub(super) struct SameThread(Option<Sender<Box<dyn FnOnce() + Send>>>);

impl SameThread {
    /// Starts a job once the earlier ones have ended.
    pub(super) fn start<T: Send + 'static>(
        &mut self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Job<T> {
        let jobs = self.0.get_or_insert_with(|| {
            let (jobs, queue) = mpsc::channel::<Box<dyn FnOnce() + Send>>();
            let run = move || queue.into_iter().for_each(|job| job());
            drop(thread::Builder::new().name("vsr-checkpoint".into()).spawn(run));
            jobs
        });

        let (sender, result) = mpsc::channel();
        let sent =
            jobs.send(Box::new(move || drop(sender.send(catch_unwind(AssertUnwindSafe(work))))));

        // A paused clock and the runtime's shutdown wait only for threads of the pool. This one also stands in if
        // the thread could not be created.
        Job::start(move || {
            sent.unwrap_or_else(|SendError(job)| job());
            result.recv().expect("each job is run").unwrap_or_else(|panic| resume_unwind(panic))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn jobs_share_one_thread_even_after_a_panic() {
        let mut same = SameThread::default();
        let (release, released) = mpsc::channel::<()>();
        let mut jobs = [
            same.start(move || released.recv().map(|()| thread::current().id()).unwrap()),
            same.start(|| panic!("on purpose")),
            same.start(|| thread::current().id()),
        ];
        release.send(()).unwrap();
        for job in &mut jobs {
            job.done().await;
        }
        let [first, second, third] = jobs.map(|mut job| job.take().unwrap());
        assert!(first.is_some());
        assert_eq!((second, third), (None, first));
    }
}
