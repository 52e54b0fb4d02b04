//! Runs the application's code for actors: handlers, queries, index keys, `upgrade`, effects and workflows.
//!
//! All of it runs as [tasks](task) on [pools](pool) of threads with the same stack. A task calls [`run`] around each
//! piece of the application's code, and names its [`Site`]. That tells who is to blame:
//!
//! - A panic is caught.
//! - A watchdog gives up a thread that stays at one site for too long, and fails its task.
//! - After a crash, each site is written to a [file](mod@file) before it runs. The replicas share what they find there
//!   at their next start, and a site that several [crashes] have in common is their cause.
//!
//! From then on, [`run`] refuses such a [culprit](culprits), so its caller can fail one message or read.
//!
//! A paused clock would advance past every timeout while another thread works. Tasks then stay on the caller's runtime,
//! and only panics are caught.

mod crashes;
mod culprits;
mod file;
mod pool;
mod site;
mod task;
mod thread;

pub(crate) use culprits::Culprits;
pub use culprits::{REFUSAL_TIME, Refusal};
pub use site::{Class, Code, Enclosing, Fault, Site};
pub(crate) use task::Running;
pub use task::Stopped;
pub use thread::{
    Stopwatch, culprits_of, enclosed, has_crashed_with, is_culprit, note_progress, pardon,
    pardon_handlers, program, run, take_new_culprit, take_refusal, threads_lost_at, unwatched,
};

use crate::util::{clock::is_paused, tasks::Boxed};
use parking_lot::Mutex;
use pool::Pool;
use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::sync::Semaphore;

/// As much as the main thread has, on which the code may have been tested.
pub const STACK_BYTES: usize = 8 << 20;

/// The most threads that one culprit can take, such as one actor's query with different arguments.
const THREADS_PER_CULPRIT: usize = 4;

/// The threads and the culprits of one replica.
pub struct Guard {
    /// What has hung or crashed so far.
    pub culprits: Arc<Culprits>,
    pools: Mutex<HashMap<Class, Arc<Pool>>>,
    turns: Mutex<HashMap<Site, Weak<Semaphore>>>,
}

impl Guard {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self {
            culprits: Arc::new(Culprits::new(timeout)),
            pools: Mutex::default(),
            turns: Mutex::default(),
        }
    }

    /// Starts the library's code, which calls [`run`] for that of the application. Each class has its own threads.
    pub fn spawn<T: Send + 'static>(
        &self,
        class: Class,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Running<T> {
        task::spawn(self.pool(class), None, Box::pin(async move { work() }))
    }

    /// Starts a future of the application, on blocking threads of the current runtime, which need [`STACK_BYTES`].
    /// Each poll may take `timeout`.
    pub fn spawn_at<T: Send + 'static>(
        &self,
        site: Site,
        timeout: Duration,
        future: Boxed<'static, T>,
    ) -> Running<T> {
        task::spawn(self.pool(site.class), Some((site, timeout)), future)
    }

    fn pool(&self, class: Class) -> Option<Arc<Pool>> {
        let create = || Arc::new(Pool::new(class, self.culprits.clone()));
        (!is_paused()).then(|| self.pools.lock().entry(class).or_insert_with(create).clone())
    }

    /// Returns the permits for concurrent reads of one site. Without them, many callers could take all threads before
    /// the first one times out.
    pub fn turns_at(&self, site: Site) -> Arc<Semaphore> {
        let mut all = self.turns.lock();
        if let Some(turns) = all.get(&site).and_then(Weak::upgrade) {
            return turns;
        }

        if all.len() == all.capacity() {
            all.retain(|_, turns| turns.strong_count() > 0);
        }
        let turns = Arc::new(Semaphore::new(THREADS_PER_CULPRIT));
        all.insert(site, Arc::downgrade(&turns));
        turns
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.pools.lock().values().for_each(|pool| pool.close());
    }
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Guard").finish_non_exhaustive()
    }
}
