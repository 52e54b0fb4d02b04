//! The threads of one class of code, and the watchdog that replaces those which block.

use super::{
    Class, Code, Culprits, Fault, STACK_BYTES, Stopped,
    task::Task,
    thread::{Activity, ROUND, attach, detach},
};
use parking_lot::{Condvar, Mutex};
use std::{
    collections::VecDeque,
    io,
    sync::Arc,
    thread::{self, available_parallelism},
    time::Duration,
};

/// A thread cannot be stopped, so one that has timed out keeps running. With this many, a pool takes no new task.
const LOST_THREADS_MAX: usize = 128;

/// The most threads of a pool, including the lost ones.
const THREADS_MAX: usize = 2 * LOST_THREADS_MAX;

/// Reads wait for the disk, so they need more threads than there are cores.
const READ_THREADS: usize = 16;

/// A thread without work ends after this long, because a process may host thousands of groups.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// The pools that have threads. The watchdog runs while there are any.
static WATCHED: Mutex<Vec<Arc<Pool>>> = Mutex::new(Vec::new());

pub(super) struct Pool {
    code: Code,
    /// How many threads it starts unless they block.
    width: usize,
    culprits: Arc<Culprits>,
    state: Mutex<State>,
    has_work: Condvar,
}

#[derive(Default)]
struct State {
    queue: VecDeque<Arc<Task>>,
    threads: Vec<Arc<Mutex<Activity>>>,
    idle: usize,
    lost: usize,
    is_closed: bool,
}

impl Pool {
    pub(super) fn new(Class { code, .. }: Class, culprits: Arc<Culprits>) -> Self {
        let width = match code {
            Code::Handler | Code::Load => 1,
            Code::Query => READ_THREADS,
            _ => available_parallelism().map_or(2, |cores| cores.get().clamp(2, 8)),
        };
        Self { code, width, culprits, state: Mutex::default(), has_work: Condvar::new() }
    }

    /// Lets idle threads end at once.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.has_work.notify_all();
    }

    pub(super) fn check_room(&self) -> Result<(), Stopped> {
        if self.state.lock().lost < LOST_THREADS_MAX { Ok(()) } else { Err(exhausted()) }
    }

    pub(super) fn schedule(self: &Arc<Self>, task: Arc<Task>) {
        let mut state = self.state.lock();
        state.queue.push_back(task);
        if state.queue.len() <= state.idle {
            drop(state);
            self.has_work.notify_one();
            return;
        }
        if state.threads.len() - state.lost >= self.width {
            return;
        }

        self.grow(&mut state);
        drop(state);
        if let Err(error) = self.be_watched() {
            tracing::error!(target: "vsr::actors", %error, "cannot start the thread that watches for timeouts");
        }
    }

    /// Adds a thread. If the pool cannot have any that works, its waiting tasks fail.
    fn grow(self: &Arc<Self>, state: &mut State) {
        let started = if state.threads.len() < THREADS_MAX {
            self.start_thread(state)
        } else {
            Err(exhausted())
        };
        match started {
            Ok(activity) => state.threads.push(activity),
            Err(stopped) if state.threads.len() == state.lost => {
                state.queue.iter().for_each(|task| task.stop(stopped.clone()));
            }
            Err(_) => {}
        }
    }

    fn start_thread(self: &Arc<Self>, state: &State) -> Result<Arc<Mutex<Activity>>, Stopped> {
        let activity = Arc::<Mutex<Activity>>::default();
        let own_activity = activity.clone();
        let pool = self.clone();
        let work = move || pool.work(&own_activity);

        // The application's futures may ask tokio for their task.
        if let Some(runtime) = state.queue.front().and_then(|task| task.own_runtime()) {
            runtime.spawn_blocking(work);
            return Ok(activity);
        }
        let name = if self.code == Code::Handler { "vsr-handlers" } else { "vsr-reads" };
        let builder = thread::Builder::new().name(name.into()).stack_size(STACK_BYTES);
        let started = builder.spawn(work);
        started
            .map(|_| activity)
            .map_err(|error| Stopped::NoThread(format!("cannot start a thread: {error}")))
    }

    fn work(&self, activity: &Arc<Mutex<Activity>>) {
        // All replicas check the stored actors at about the same time, so the first crash must already tell why.
        attach(activity.clone(), self.culprits.clone(), self.code == Code::Load);
        while let Some(task) = self.next_task(activity) {
            activity.lock().task = Some(task.clone());
            task.run();

            let mut activity = activity.lock();
            activity.task = None;
            activity.rounds_in_task = 0;
        }

        detach();
        let lost_at = activity.lock().lost_at;
        if let Some(site) = lost_at {
            self.culprits.thread_ended(site);
        }
    }

    /// Returns `None` once the thread has left the pool.
    fn next_task(&self, activity: &Arc<Mutex<Activity>>) -> Option<Arc<Task>> {
        let mut state = self.state.lock();
        if activity.lock().lost_at.is_some() {
            state.lost -= 1;
        } else {
            state.idle += 1;
            let must_wait = |state: &mut State| state.queue.is_empty() && !state.is_closed;
            self.has_work.wait_while_for(&mut state, must_wait, IDLE_MAX);
            state.idle -= 1;
            if let Some(task) = state.queue.pop_front() {
                return Some(task);
            }
        }

        state.threads.retain(|other| !Arc::ptr_eq(other, activity));
        None
    }

    fn be_watched(self: &Arc<Self>) -> io::Result<()> {
        let mut watched = WATCHED.lock();
        if watched.is_empty() {
            thread::Builder::new().name("vsr-watchdog".into()).spawn(watch)?;
        }
        if !watched.iter().any(|pool| Arc::ptr_eq(pool, self)) {
            watched.push(self.clone());
        }
        Ok(())
    }

    /// Does one round of the watchdog. Returns whether the pool needs more.
    fn inspect(self: &Arc<Self>) -> bool {
        let state = &mut *self.state.lock();
        let mut blocked = 0;
        for activity in &state.threads {
            let mut activity = activity.lock();
            if activity.task.is_some() && activity.lost_at.is_none() {
                activity.rounds_in_task += 1;
                activity.rounds_at_site += 1;
                activity.rounds_at_any_site += u64::from(activity.site.is_some());
                if self.give_up_if_overdue(&mut activity) {
                    state.lost += 1;
                } else if activity.rounds_in_task > 1 {
                    blocked += 1;
                }
            }
        }

        // The threads double, so that a task behind many blocking ones does not wait long.
        if state.threads.len() - state.lost - blocked < self.width {
            for _ in 0..state.queue.len().saturating_sub(state.idle).min(blocked.max(1)) {
                self.grow(state);
            }
        }
        state.threads.len() > state.lost || !state.queue.is_empty()
    }

    fn give_up_if_overdue(&self, activity: &mut Activity) -> bool {
        let (Some((site, timeout)), Some(task)) = (activity.site, &activity.task) else {
            return false;
        };
        if ROUND * (activity.rounds_at_site - 1) < timeout {
            return false;
        }

        // These tasks run many sites, so they are repeated without the culprit.
        let is_repeated = matches!(self.code, Code::Handler | Code::Load | Code::Message);
        self.culprits.time_out(site, timeout, is_repeated, activity.enclosing.take());
        task.stop(Stopped::At(site.class.code, Fault::TimedOut(timeout)));
        activity.lost_at = Some(site);
        true
    }
}

fn watch() {
    loop {
        thread::sleep(ROUND);
        let mut watched = WATCHED.lock();
        watched.retain(Pool::inspect);
        if watched.is_empty() {
            return;
        }
    }
}

fn exhausted() -> Stopped {
    Stopped::NoThread(format!(
        "{LOST_THREADS_MAX} threads hang in this code of the application: fix it for the actors that the log names, and \
         restart the process"
    ))
}
