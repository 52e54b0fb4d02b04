//! The writer threads, which all logs of the process share.
//!
//! A log is a [`Task`] that occupies a thread only during a turn. Threads start on demand and exit when they
//! are not needed. One more thread keeps the timers. None of them belongs to a tokio runtime, so writes do
//! not depend on its blocking pool, its clock or its lifetime.

use parking_lot::{Condvar, Mutex, MutexGuard};
use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::Arc,
    thread::{self, Thread},
    time::{Duration, Instant},
};

pub(super) static POOL: Pool = Pool::new(Limits {
    threads: 64,
    stuck_after: Duration::from_secs(1),
    linger: Duration::from_secs(2),
});

/// How often the timer thread tries to find threads for queued tasks.
const BACKLOG_CHECK: Duration = Duration::from_millis(50);

#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// No thread is started while this many are in a turn.
    pub(super) threads: usize,
    /// A turn that takes longer does not count, so that a disk that hangs cannot block the other disks.
    pub(super) stuck_after: Duration,
    /// How long a thread waits for a task before it exits.
    pub(super) linger: Duration,
}

/// When a task needs its next turn, unless it is woken earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    Now,
    At(Instant),
    WhenWoken,
    /// The task is finished, and its function is dropped.
    Never,
}

pub(super) struct Pool {
    limits: Limits,
    state: Mutex<State>,
    /// Wakes the timer thread.
    alarm: Condvar,
}

struct State {
    queue: VecDeque<Arc<Task>>,
    /// The threads that are not parked, each with the start of its turn.
    awake: BTreeMap<u64, Instant>,
    /// The last thread is woken first, so that a busy log keeps its thread and surplus threads exit.
    parked: Vec<(u64, Thread)>,
    timers: BTreeMap<Timer, Arc<Task>>,
    /// The last id that was given to a thread or a timer.
    last_id: u64,
    has_timer_thread: bool,
    /// Whether the timer thread checks the queue periodically.
    is_watched: bool,
}

type Timer = (Instant, u64);

/// A function that is called in turns, never by two threads at once.
pub(super) struct Task {
    pool: &'static Pool,
    schedule: Mutex<Schedule>,
    /// `None` once the task is finished.
    body: Mutex<Option<Body>>,
}

struct Body {
    turn: Box<dyn FnMut() -> Next + Send>,
    timer: Option<Timer>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Schedule {
    Asleep,
    /// In the queue, or woken during a turn.
    Due,
    Running,
}

impl Task {
    /// Ensures that a turn starts after this call. Does not wait for a running turn.
    pub(super) fn wake(self: &Arc<Self>) {
        let before = std::mem::replace(&mut *self.schedule.lock(), Schedule::Due);
        if before == Schedule::Asleep {
            let mut state = self.pool.state.lock();
            state.queue.push_back(self.clone());
            self.pool.call_thread(state);
        }
    }

    /// Runs one turn. Returns whether the caller must queue the task again.
    fn run(self: &Arc<Self>) -> bool {
        *self.schedule.lock() = Schedule::Running;
        let mut slot = self.body.lock();
        let Some(body) = &mut *slot else { return false };
        let next = (body.turn)();
        match next {
            // A later deadline leaves the timer as it is, so that a busy task rarely touches the timers.
            Next::At(at) if body.timer.is_none_or(|(set, _)| at < set || set <= Instant::now()) => {
                body.timer = Some(self.pool.set_timer(body.timer, at, self.clone()));
            }
            Next::Never => {
                drop(body.timer.and_then(|timer| self.pool.state.lock().timers.remove(&timer)));
                *slot = None;
                return false;
            }
            _ => {}
        }
        drop(slot);
        let mut schedule = self.schedule.lock();
        let is_due = next == Next::Now || *schedule == Schedule::Due;
        *schedule = if is_due { Schedule::Due } else { Schedule::Asleep };
        is_due
    }
}

impl Pool {
    pub(super) const fn new(limits: Limits) -> Self {
        let state = State {
            queue: VecDeque::new(),
            awake: BTreeMap::new(),
            parked: Vec::new(),
            timers: BTreeMap::new(),
            last_id: 0,
            has_timer_thread: false,
            is_watched: false,
        };
        Self { limits, state: Mutex::new(state), alarm: Condvar::new() }
    }

    /// Creates a task that sleeps until it is woken. `turn` must not panic, and may be called earlier than it
    /// asked for.
    ///
    /// # Errors
    /// Returns an error if the timer thread cannot be started.
    pub(super) fn task(
        &'static self,
        turn: impl FnMut() -> Next + Send + 'static,
    ) -> io::Result<Arc<Task>> {
        let mut state = self.state.lock();
        if !state.has_timer_thread {
            thread::Builder::new().name("vsr-log-timer".into()).spawn(|| self.keep_time())?;
            state.has_timer_thread = true;
        }
        let body = Mutex::new(Some(Body { turn: Box::new(turn), timer: None }));
        Ok(Arc::new(Task { pool: self, schedule: Mutex::new(Schedule::Asleep), body }))
    }

    /// Wakes or starts a thread for a queued task. If that is not possible, the timer thread tries again.
    fn call_thread(&'static self, mut state: MutexGuard<'static, State>) -> bool {
        let now = Instant::now();
        if let Some((id, thread)) = state.parked.pop() {
            state.awake.insert(id, now);
            drop(state);
            thread.unpark();
            return true;
        }
        let counts = |since: &&Instant| now.duration_since(**since) < self.limits.stuck_after;
        if state.awake.values().filter(counts).count() < self.limits.threads {
            state.last_id += 1;
            let id = state.last_id;
            state.awake.insert(id, now);
            drop(state);
            if thread::Builder::new().name("vsr-log".into()).spawn(move || self.serve(id)).is_ok() {
                return true;
            }
            state = self.state.lock();
            state.awake.remove(&id);
        }
        if !std::mem::replace(&mut state.is_watched, true) {
            self.alarm.notify_one();
        }
        false
    }

    /// The loop of a writer thread.
    fn serve(&self, id: u64) {
        let mut state = self.state.lock();
        loop {
            while let Some(task) = state.queue.pop_front() {
                state.awake.insert(id, Instant::now());
                drop(state);
                let again = task.run().then_some(task);
                state = self.state.lock();
                state.queue.extend(again);
            }
            state.awake.remove(&id);
            state.parked.push((id, thread::current()));
            let until = Instant::now() + self.limits.linger;
            while !state.awake.contains_key(&id) {
                let Some(left) = until.checked_duration_since(Instant::now()) else {
                    state.parked.retain(|(other, _)| *other != id);
                    return;
                };
                drop(state);
                thread::park_timeout(left);
                state = self.state.lock();
            }
        }
    }

    fn set_timer(&self, replaced: Option<Timer>, at: Instant, task: Arc<Task>) -> Timer {
        let mut state = self.state.lock();
        if state.timers.first_key_value().is_none_or(|((first, _), _)| at < *first) {
            self.alarm.notify_one();
        }
        drop(replaced.and_then(|timer| state.timers.remove(&timer)));
        state.last_id += 1;
        let timer = (at, state.last_id);
        state.timers.insert(timer, task);
        timer
    }

    /// The loop of the timer thread.
    fn keep_time(&'static self) {
        loop {
            let backlog = self.state.lock().queue.len();
            for _ in 0..backlog {
                if !self.call_thread(self.state.lock()) {
                    break;
                }
            }
            while let Some(task) = self.take_due() {
                task.wake();
            }
            let mut state = self.state.lock();
            state.is_watched = !state.queue.is_empty();
            let first = state
                .timers
                .keys()
                .next()
                .map(|(at, _)| at.saturating_duration_since(Instant::now()));
            match first.into_iter().chain(state.is_watched.then_some(BACKLOG_CHECK)).min() {
                Some(time) => _ = self.alarm.wait_for(&mut state, time),
                None => self.alarm.wait(&mut state),
            }
        }
    }

    fn take_due(&self) -> Option<Arc<Task>> {
        let mut state = self.state.lock();
        Some(state.timers.first_entry().filter(|first| first.key().0 <= Instant::now())?.remove())
    }

    /// Returns the number of writer threads and of queued tasks.
    #[cfg(test)]
    pub(super) fn load(&self) -> (usize, usize) {
        let state = self.state.lock();
        (state.awake.len() + state.parked.len(), state.queue.len())
    }
}
