//! Lets the background work on records give way to the threads that serve requests.
//!
//! A checkpoint computes for hundreds of milliseconds. The operating system would let it keep a core for several
//! milliseconds at a time, and on a busy machine a request would wait that long at each hop between threads.

use parking_lot::Mutex;
use std::{
    cell::{Cell, RefCell},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

/// A job that gives way works for this long, and then pauses.
const SLICE: Duration = Duration::from_micros(200);
const PAUSE: Duration = Duration::from_millis(1);

/// How long jobs give way after they were last asked to. A replica that is idle, or that waits for a job, stops asking.
const COURTESY: Duration = Duration::from_millis(20);

/// How many steps pass between two readings of the clock, and how many comparisons count as a step.
const STEPS_PER_LOOK: u32 = 32;
const COMPARISONS_PER_STEP: u32 = 16;

/// Says whether the jobs of one replica give way. Clones share that.
#[derive(Clone, Debug, Default)]
pub struct Pace {
    slow_until: Arc<Mutex<Option<Instant>>>,
}

/// The work of a job since its last pause.
struct Slice {
    pace: Pace,
    began: Instant,
}

thread_local!(static CURRENT: RefCell<Option<Slice>> = const { RefCell::new(None) });

// The work until the next reading of the clock, in comparisons. Without a destructor, it is quicker to reach than `CURRENT`.
thread_local!(static UNTIL_LOOK: Cell<u32> = const { Cell::new(0) });

impl Pace {
    /// Makes the jobs give way for the next few milliseconds, including those that are running.
    pub fn slow_down(&self) {
        *self.slow_until.lock() = Some(Instant::now() + COURTESY);
    }

    /// Runs a job on this thread, and lets it pause wherever it calls [`give_way`].
    pub fn run<T>(&self, job: impl FnOnce() -> T) -> T {
        CURRENT.set(Some(Slice { pace: self.clone(), began: Instant::now() }));
        let _end = EndOfJob;
        job()
    }
}

/// The thread runs other work afterwards, even if the job has panicked.
struct EndOfJob;

impl Drop for EndOfJob {
    fn drop(&mut self) {
        CURRENT.set(None);
    }
}

/// Marks a small step of a job, such as one record. The caller must hold no lock that a request needs. It does nothing
/// outside [`Pace::run`].
#[inline]
pub fn give_way() {
    note_work(COMPARISONS_PER_STEP);
}

/// Like [`give_way`], for work as small as one comparison.
#[inline]
pub fn give_way_in_sort() {
    note_work(1);
}

#[inline]
fn note_work(comparisons: u32) {
    match UNTIL_LOOK.get().checked_sub(comparisons) {
        Some(rest) => UNTIL_LOOK.set(rest),
        None => look_at_the_clock(),
    }
}

#[cold]
fn look_at_the_clock() {
    UNTIL_LOOK.set(STEPS_PER_LOOK * COMPARISONS_PER_STEP);
    CURRENT.with_borrow_mut(|slice| slice.iter_mut().for_each(Slice::pause_if_due));
}

impl Slice {
    fn pause_if_due(&mut self) {
        if self.must_pause(Instant::now()) {
            thread::sleep(PAUSE);
            self.began = Instant::now();
        }
    }

    fn must_pause(&self, now: Instant) -> bool {
        now >= self.began + SLICE && self.pace.slow_until.lock().is_some_and(|until| now < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_pauses_after_its_slice_and_only_while_it_is_asked_to() {
        let pace = Pace::default();
        let slice = Slice { pace: pace.clone(), began: Instant::now() };
        assert!(!slice.must_pause(slice.began + SLICE), "the replica has not asked");

        pace.slow_down();
        assert!(!slice.must_pause(slice.began + SLICE / 2));
        assert!(slice.must_pause(slice.began + SLICE));
        assert!(!slice.must_pause(Instant::now() + COURTESY), "the replica has stopped asking");
    }

    #[test]
    fn a_thread_is_not_paced_after_a_job_has_panicked() {
        let is_paced = || CURRENT.with_borrow(Option::is_some);
        assert!(Pace::default().run(is_paced));

        std::panic::catch_unwind(|| Pace::default().run(|| panic!("on purpose"))).unwrap_err();
        assert!(!is_paced());
    }
}
