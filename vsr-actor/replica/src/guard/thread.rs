//! One thread of a pool: shows the watchdog and the next process which site it runs.

use super::{
    Class, Culprits, Enclosing, Fault, Site,
    culprits::{Admission, Refusal},
    task::Task,
};
use crate::util::panics::caught;
use parking_lot::Mutex;
use std::{
    cell::RefCell,
    mem,
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

/// A suspect waits for another at most this many milliseconds, because that one may hang.
const SUSPECT_WAIT_MILLIS: u32 = 1000;

/// The time between two rounds of the watchdog.
pub(super) const ROUND: Duration = Duration::from_millis(20);

/// What the watchdog sees of a thread. It counts time in its own rounds, which stop while the process is suspended.
#[derive(Default)]
pub(super) struct Activity {
    pub(super) task: Option<Arc<Task>>,
    pub(super) rounds_in_task: u32,
    /// The site with its timeout, or `None` in the library's code.
    pub(super) site: Option<(Site, Duration)>,
    pub(super) rounds_at_site: u32,
    /// It is never reset.
    pub(super) rounds_at_any_site: u64,
    pub(super) enclosing: Option<Enclosing>,
    /// The site at which the thread was given up.
    pub(super) lost_at: Option<Site>,
}

struct Current {
    activity: Arc<Mutex<Activity>>,
    culprits: Arc<Culprits>,
    always_records: bool,
    /// Its slot in the file, and the site that is written there.
    slot: Option<usize>,
    recorded: Option<Site>,
    /// The recorded sites of this poll.
    returned: Vec<Site>,
    runs_suspect: bool,
    has_refused: bool,
    first_refusal: Option<Refusal>,
}

thread_local!(static CURRENT: RefCell<Option<Current>> = const { RefCell::new(None) });

/// Returns `None` unless this is a thread of a pool.
#[inline]
fn with_current<T>(action: impl FnOnce(&mut Current) -> T) -> Option<T> {
    CURRENT.with_borrow_mut(|current| current.as_mut().map(action))
}

pub(super) fn attach(
    activity: Arc<Mutex<Activity>>,
    culprits: Arc<Culprits>,
    always_records: bool,
) {
    let returned = Vec::new();
    let current = Current {
        activity,
        culprits,
        always_records,
        slot: None,
        recorded: None,
        returned,
        runs_suspect: false,
        has_refused: false,
        first_refusal: None,
    };
    CURRENT.set(Some(current));
}

pub(super) fn detach() {
    CURRENT.set(None);
}

/// A site counts as returned only with its whole task, because a later crash would make it run again.
pub(super) fn end_poll(has_task_ended: bool) {
    with_current(|current| {
        let returned = mem::take(&mut current.returned);
        if has_task_ended && !returned.is_empty() {
            current.culprits.have_returned(returned);
        }
    });
}

/// Runs the application's code, unless it is a known culprit. If calls are nested, the innermost site is blamed.
#[inline]
pub fn run<T>(site: Site, code: impl FnOnce() -> T) -> Result<T, Fault> {
    run_within(site, None, code)
}

#[inline]
pub(super) fn run_within<T>(
    site: Site,
    timeout: Option<Duration>,
    code: impl FnOnce() -> T,
) -> Result<T, Fault> {
    let _entered = enter(site, timeout)?;
    caught(code).map_err(Fault::Panicked)
}

fn enter(site: Site, timeout: Option<Duration>) -> Result<Option<Entered>, Fault> {
    with_current(|current| current.enter(site, timeout)).transpose()
}

/// Restarts the timeout of the running site, which consists of many short calls.
pub fn note_progress() {
    with_current(|current| current.activity.lock().rounds_at_site = 0);
}

/// Waits for the disk, which counts neither against the running site nor on a [`Stopwatch`].
pub fn unwatched<T>(wait: impl FnOnce() -> T) -> T {
    let _resumed = with_current(|current| Entered { outer: current.show(None), recording: None });
    wait()
}

/// Runs sites within another. If one of them hangs, the enclosing site is refused once, and its [`Refusal`] has the
/// note. `code` must not unwind, and `enclosing` is only called if the watchdog sees this thread.
#[inline]
pub fn enclosed<T>(enclosing: impl FnOnce() -> Option<Enclosing>, code: impl FnOnce() -> T) -> T {
    let before =
        with_current(|current| mem::replace(&mut current.activity.lock().enclosing, enclosing()));
    let value = code();
    if let Some(before) = before {
        with_current(|current| current.activity.lock().enclosing = before);
    }
    value
}

/// Measures several sites against one timeout. Like the watchdog, it stands still while the process is suspended.
#[derive(Debug)]
pub struct Stopwatch {
    first_round: u64,
}

impl Stopwatch {
    /// Returns `None` unless the watchdog sees this thread.
    pub fn start() -> Option<Self> {
        with_current(|current| Self { first_round: current.activity.lock().rounds_at_any_site + 1 })
    }

    /// Fails once the application's code has run on this thread for as long as one site may.
    pub fn check(&self) -> Result<(), Fault> {
        let checked = with_current(|current| {
            let rounds =
                current.activity.lock().rounds_at_any_site.saturating_sub(self.first_round);
            let elapsed = ROUND * u32::try_from(rounds).unwrap_or(u32::MAX);
            let timeout = current.culprits.timeout;
            if elapsed < timeout { Ok(()) } else { Err(Fault::TimedOut(timeout)) }
        });
        checked.unwrap_or(Ok(()))
    }
}

/// Returns whether this thread has refused a culprit since the last call.
pub fn take_refusal() -> bool {
    with_current(|current| mem::take(&mut current.has_refused)).unwrap_or(false)
}

/// Returns a culprit that this thread has refused since the last call, and that was not refused before.
pub fn take_new_culprit() -> Option<Refusal> {
    with_current(|current| current.first_refusal.take()).flatten()
}

/// Identifies the executable of a replica with a data directory.
pub fn program() -> [u8; 3] {
    with_current(|current| current.culprits.program()).unwrap_or_default()
}

/// Returns how many threads still hang at this site, with any input.
pub fn threads_lost_at(site: Site) -> usize {
    with_current(|current| current.culprits.threads_lost_at(site)).unwrap_or(0)
}

/// Lets the handlers that were refused run again.
pub fn pardon_handlers() {
    with_current(|current| current.culprits.pardon(&current.culprits.refused_handlers()));
}

/// Returns for how many subjects a function hangs or ends the process.
pub fn culprits_of(class: Class) -> usize {
    with_current(|current| current.culprits.count(|site| site.class == class)).unwrap_or(0)
}

/// Returns whether the site's function hangs or ends the process for its subject.
pub fn is_culprit(site: Site) -> bool {
    with_current(|current| current.culprits.count(|culprit| *culprit == site.culprit()) > 0)
        .unwrap_or(false)
}

/// Whether a function has ended processes with this input, for any subject.
pub fn has_crashed_with(class: Class, input: u64) -> bool {
    with_current(|current| current.culprits.has_crashed_with(class, input)).unwrap_or(false)
}

/// Lets culprits run again, because an operator asks for that.
pub fn pardon(sites: impl IntoIterator<Item = Site>) {
    with_current(|current| {
        current
            .culprits
            .is_alert()
            .then(|| current.culprits.pardon(&sites.into_iter().map(Site::culprit).collect()))
    });
}

/// Restores the outer site when it is dropped.
struct Entered {
    outer: Option<(Site, Duration)>,
    /// `None` unless the site was recorded.
    recording: Option<Box<Recording>>,
}

struct Recording {
    outer: Option<Site>,
    has_taken_turn: bool,
}

impl Current {
    #[inline]
    fn enter(&mut self, site: Site, timeout: Option<Duration>) -> Result<Entered, Fault> {
        let is_checked = self.always_records || self.culprits.is_alert();
        let recording = if is_checked { self.admit(site)? } else { None };
        let outer = self.show(Some((site, timeout.unwrap_or(self.culprits.timeout))));
        Ok(Entered { outer, recording })
    }

    #[inline]
    fn show(&self, site: Option<(Site, Duration)>) -> Option<(Site, Duration)> {
        let mut activity = self.activity.lock();
        activity.rounds_at_site = 0;
        mem::replace(&mut activity.site, site)
    }

    /// Waits for the disk or for another thread, which must not count against the running site.
    fn unwatched<T>(&mut self, wait: impl FnOnce(&mut Self) -> T) -> T {
        let site = self.show(None);
        let result = wait(self);
        self.show(site);
        result
    }

    /// Records a site if that is needed.
    #[cold]
    fn admit(&mut self, site: Site) -> Result<Option<Box<Recording>>, Fault> {
        self.unwatched(|current| {
            let admission = current.culprits.admit(site, current.always_records);
            let admission = admission.map_err(|refusal| current.note_refusal(refusal))?;
            if admission == Admission::Free {
                return Ok(None);
            }

            let has_taken_turn = admission == Admission::Suspect && !current.runs_suspect;
            if has_taken_turn {
                current.take_turn();
            }
            current.culprits.record(&mut current.slot, Some(site));
            Ok(Some(Box::new(Recording { outer: current.recorded.replace(site), has_taken_turn })))
        })
    }

    fn note_refusal(&mut self, refusal: Refusal) -> Fault {
        let fault = refusal.fault.clone();
        self.has_refused = true;
        if refusal.is_first {
            self.first_refusal = Some(refusal);
        }
        fault
    }

    fn take_turn(&mut self) {
        // The outer site would seem to have begun last if the other suspect crashes, and its function would be blamed.
        self.culprits.record(&mut self.slot, None);

        for _ in 0..SUSPECT_WAIT_MILLIS {
            if !self.culprits.is_suspect_running.swap(true, SeqCst) {
                break;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        self.runs_suspect = true;
    }

    #[cold]
    fn restore_record(&mut self, Recording { outer, has_taken_turn }: Recording) {
        self.returned.extend(mem::replace(&mut self.recorded, outer));
        self.unwatched(|current| current.culprits.record(&mut current.slot, outer));
        if has_taken_turn {
            self.runs_suspect = false;
            self.culprits.is_suspect_running.store(false, SeqCst);
        }
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        with_current(|current| {
            current.show(self.outer);
            if let Some(recording) = self.recording.take() {
                current.restore_record(*recording);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::guard::{crashes::tests::site, file::RunningFile};

    #[test]
    fn a_thread_that_waits_for_its_turn_is_not_blamed_for_a_crash() {
        let directory = vsr_test_support::Directory::default();
        let path = directory.join("running");
        let running = || RunningFile::read(&path).unwrap().1;

        let culprits = Arc::new(Culprits::new(Duration::from_secs(5)));
        culprits.open(&path, [0; 3]).unwrap();
        attach(Arc::default(), culprits, true);

        let _query = enter(site(1), None).unwrap();
        assert_eq!(running(), [site(1)]);

        with_current(Current::take_turn);
        assert_eq!(running(), []);
    }
}
