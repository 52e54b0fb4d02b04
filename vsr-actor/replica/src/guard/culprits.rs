//! The sites that must not run, because they hang or have ended processes.

use super::{
    Class, Code, Enclosing, Fault, Site, THREADS_PER_CULPRIT,
    crashes::{Crash, Crashes, Verdict},
    file::{self, Report, RunningFile},
};
use parking_lot::Mutex;
use std::{
    any::Any,
    collections::{HashMap, HashSet},
    io, mem,
    path::Path,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant, UNIX_EPOCH},
};

/// How long sites are recorded after a crash. Only time in which the replica could serve counts.
const CAREFUL_TIME: Duration = Duration::from_secs(60);

/// How long messages are [delivered stepwise](Culprits::is_stepwise) after a crash or a timeout.
const STEPWISE_TIME: Duration = Duration::from_secs(5);

/// How long code that has ended processes is kept from running.
pub const REFUSAL_TIME: Duration = Duration::from_secs(600);

/// The most crashes that it takes to find a culprit.
const CRASHES_PER_CULPRIT: usize = 5;

/// An index runs on the handlers' thread. Nine hangs within 240 times the timeout take under 5 % of that thread's time.
const INDEX_TIMEOUTS_MAX: usize = 9;
const INDEX_WINDOW: u32 = 240;

/// The most sites that are remembered to have returned.
const RETURNED_MAX: usize = 1 << 16;

/// The sites that hang or end the process.
#[expect(missing_debug_implementations, reason = "it is internal, and never printed")]
pub struct Culprits {
    /// How long one site may run, unless it has its own timeout.
    pub timeout: Duration,
    /// Whether sites must be looked up at all.
    is_alert: AtomicBool,
    known: Mutex<Known>,
    /// Suspects take turns, so that the next crash tells them apart.
    pub(super) is_suspect_running: AtomicBool,
}

#[derive(Default)]
struct Known {
    overdue: Vec<Overdue>,
    index_timeouts: Vec<(Class, Instant)>,
    crashes: Crashes,
    /// When each guilty site was first refused.
    refused_since: HashMap<Site, Instant>,
    /// The sites that have returned since the last crash. They are not recorded, because a frequent one would be
    /// running at every `kill -9`.
    returned: HashSet<Site>,
    /// The id of this process's own crash, if no site was running at it. An operator may have restarted it after removing
    /// a cause, so guilty sites get another chance, until one of them crashes again.
    lenient_after: Option<u64>,
    /// The sites that were hanging when the previous process ended.
    excused_before: Vec<Site>,
    careful_since: Option<Instant>,
    stepwise_since: Option<Instant>,
    program: [u8; 3],
    file: Option<RunningFile>,
    is_file_outdated: bool,
}

/// A site that has timed out. It is refused until its thread has ended.
struct Overdue {
    site: Site,
    timeout: Duration,
    is_running: bool,
    is_pardoned: bool,
    /// Its task is repeated, and must be refused once even if the thread has ended by then.
    awaits_refusal: bool,
    /// The repeat may not reach the same site, so this one gets that refusal.
    enclosing: Option<Enclosing>,
}

/// Why the guard did not run a site.
#[derive(Debug)]
pub struct Refusal {
    /// The site.
    pub site: Site,
    /// What its earlier runs did.
    pub fault: Fault,
    /// That of the [`Enclosing`] site, if that was refused in its place.
    pub note: Option<Box<dyn Any + Send>>,
    /// Whether it is the first since the timeout or the crashes. Later ones have cost nothing.
    pub(super) is_first: bool,
}

/// How a site may run.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Admission {
    Free,
    Recorded,
    Suspect,
}

impl Culprits {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            is_alert: false.into(),
            known: Mutex::default(),
            is_suspect_running: false.into(),
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut Known) -> T) -> T {
        let mut known = self.known.lock();
        known.careful_since.take_if(|since| since.elapsed() > CAREFUL_TIME);
        known.stepwise_since.take_if(|since| since.elapsed() > STEPWISE_TIME);
        known
            .index_timeouts
            .retain(|(_, time)| time.elapsed() < self.timeout.saturating_mul(INDEX_WINDOW));
        let result = change(&mut known);

        let is_recent = known.careful_since.is_some()
            || known.stepwise_since.is_some()
            || known.index_timeouts.len() >= INDEX_TIMEOUTS_MAX;
        self.is_alert
            .store(is_recent || !known.overdue.is_empty() || known.crashes.has_verdicts(), Relaxed);
        result
    }

    /// Reads what the previous process has left at `path`, and keeps the file from now on. It blocks.
    pub(crate) fn open(&self, path: &Path, program: [u8; 3]) -> io::Result<()> {
        self.change(|known| {
            known.program = program;
            if let Some((mut report, running, excused)) = RunningFile::read(path) {
                known.excused_before = excused;
                let id = UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos() as u64;
                let was_idle = running.is_empty();
                report.crashes.push(Crash { id, running });
                known.learn(report);
                known.lenient_after = was_idle.then_some(id);
            }
            known.file = Some(RunningFile::create(path, &known.report())?);
            Ok(())
        })
    }

    /// Removes the file, because the replica stops in order.
    pub(crate) fn close(&self) {
        self.known.lock().file = None;
    }

    #[inline]
    pub fn is_alert(&self) -> bool {
        self.is_alert.load(Relaxed)
    }

    /// Returns the report for the other replicas, if there was a crash lately.
    pub(crate) fn report(&self) -> Option<Vec<u8>> {
        self.change(|known| known.careful_since.map(|_| file::encode(&known.report())))
    }

    pub(crate) fn take_report(&self, bytes: &[u8]) {
        if let Some(report) = file::decode(bytes) {
            self.change(|known| known.learn(report));
        }
    }

    /// Prolongs the time after a crash, because the group has had no chance to reach the culprit again.
    pub(crate) fn stay_careful(&self) {
        self.change(|known| known.careful_since.is_some().then(|| known.become_careful()));
    }

    /// Whether there was a crash lately.
    pub(crate) fn is_careful(&self) -> bool {
        self.is_alert() && self.change(|known| known.careful_since.is_some())
    }

    /// Whether a queued message must be committed before it is delivered. Its sender may otherwise run again, and send
    /// other bytes, by which it cannot be recognised.
    pub(crate) fn is_stepwise(&self) -> bool {
        self.is_alert() && self.change(|known| known.stepwise_since.is_some())
    }

    /// Whether the cause of the latest crashes is known.
    pub fn explains_crashes(&self) -> bool {
        let crashes = &self.known.lock().crashes;
        let latest = &crashes.all[crashes.all.len().saturating_sub(CRASHES_PER_CULPRIT)..];
        crashes.explained().any(|crash| latest.contains(crash))
    }

    /// Whether a function has lately ended more processes than one culprit would. Only crashes after `since` count, which
    /// is in nanoseconds since the Unix epoch.
    pub fn keeps_crashing(&self, class: Class, since: u64) -> bool {
        self.is_alert() && self.known.lock().keeps_crashing(class, since)
    }

    pub(super) fn program(&self) -> [u8; 3] {
        self.known.lock().program
    }

    pub(super) fn refused_handlers(&self) -> HashSet<Site> {
        let known = self.known.lock();
        let overdue = known.overdue.iter().map(|overdue| overdue.site.culprit());
        overdue
            .chain(known.crashes.guilty())
            .filter(|site| site.class.code == Code::Handler)
            .collect()
    }

    pub(super) fn threads_lost_at(&self, site: Site) -> usize {
        self.known
            .lock()
            .overdue
            .iter()
            .filter(|overdue| overdue.is_running && overdue.site.culprit() == site.culprit())
            .count()
    }

    /// Returns the numbers of lost threads and of guilty sites.
    pub fn counts(&self) -> (u64, u64) {
        let known = self.known.lock();
        let lost = known.overdue.iter().filter(|overdue| overdue.is_running);
        (lost.count() as u64, known.crashes.guilty().count() as u64)
    }

    pub(super) fn count(&self, is_wanted: impl Fn(&Site) -> bool) -> usize {
        if !self.is_alert() {
            return 0;
        }
        let known = self.known.lock();
        let overdue = known
            .overdue
            .iter()
            .filter(|overdue| !overdue.is_pardoned)
            .map(|overdue| overdue.site.culprit());
        let culprits = overdue.chain(known.crashes.guilty()).filter(is_wanted);
        culprits.collect::<HashSet<_>>().len()
    }

    pub(super) fn has_crashed_with(&self, class: Class, input: u64) -> bool {
        self.is_alert() && self.known.lock().crashes.guilty_inputs.contains(&(class, input))
    }

    pub(super) fn admit(&self, site: Site, always_records: bool) -> Result<Admission, Refusal> {
        self.change(|known| {
            known.check_enclosed(site)?;
            known.check_overdue(site)?;
            known.check_function(site, self.timeout)?;

            let is_careful = known.careful_since.is_some() && !known.returned.contains(&site);
            let is_first = !known.refused_since.contains_key(&site.culprit());
            match known.crashes.verdict(site) {
                Some(Verdict::Guilty) if known.lenient_after.is_none() && known.refuses(site) => {
                    Err(Refusal { site, fault: Fault::Crashed, note: None, is_first })
                }
                Some(_) if !known.returned.contains(&site) => Ok(Admission::Suspect),
                _ if is_careful || always_records => Ok(Admission::Recorded),
                _ => Ok(Admission::Free),
            }
        })
    }

    /// Writes the site of a thread to the file. A disk that fails here is reported by the log.
    pub(super) fn record(&self, slot: &mut Option<usize>, site: Option<Site>) {
        let mut known = self.known.lock();
        let report = mem::take(&mut known.is_file_outdated).then(|| known.report());
        let Some(file) = &mut known.file else { return };
        if let Some(report) = report {
            _ = file.write_report(&report);
        }
        _ = file.write_site(slot, site);
    }

    /// Takes the recorded sites of a task that has ended.
    pub(super) fn have_returned(&self, sites: Vec<Site>) {
        self.change(|known| {
            if known.returned.len() > RETURNED_MAX {
                known.returned.clear();
            }
            let has_suspect = sites.iter().any(|site| known.crashes.verdict(*site).is_some());
            if has_suspect || known.careful_since.is_some() {
                known.returned.extend(sites);
            }
            if has_suspect {
                known.crashes.acquit(|site| known.returned.contains(site));
                known.is_file_outdated = true;
            }
        });
    }

    pub(super) fn pardon(&self, sites: &HashSet<Site>) {
        self.change(|known| {
            if sites.iter().any(|site| known.crashes.verdict(*site).is_some()) {
                // The reports tell the other replicas.
                known.careful_since = Some(Instant::now());
                known.crashes.acquit(|site| sites.contains(&site.culprit()));
                known.write_report();
            }
            for overdue in &mut known.overdue {
                overdue.is_pardoned |= sites.contains(&overdue.site.culprit());
            }
        });
    }

    pub(super) fn time_out(
        &self,
        site: Site,
        timeout: Duration,
        awaits_refusal: bool,
        enclosing: Option<Enclosing>,
    ) {
        self.change(|known| {
            known.overdue.push(Overdue {
                site,
                timeout,
                is_running: true,
                is_pardoned: false,
                awaits_refusal,
                enclosing,
            });
            if let Some(file) = known.file.as_ref().filter(|_| known.excuses(site)) {
                _ = file.excuse(site);
            }
            if site.class.code == Code::Index {
                known.index_timeouts.push((site.class, Instant::now()));
            }
            if awaits_refusal {
                known.stepwise_since = Some(Instant::now());
            }
        });
    }

    pub(super) fn thread_ended(&self, site: Site) {
        self.change(|known| {
            let mut all = known.overdue.iter_mut();
            if let Some(overdue) = all.find(|overdue| overdue.site == site && overdue.is_running) {
                overdue.is_running = false;
            }
            known.forget_ended();
        });
    }
}

impl Known {
    fn report(&self) -> Report {
        Report { program: self.program, crashes: self.crashes.all.clone() }
    }

    /// Another executable may not have the bug, so its crashes do not count.
    fn learn(&mut self, report: Report) {
        if report.program != self.program {
            return;
        }
        if self.crashes.adopt_acquittals(&report.crashes) {
            self.write_report();
        }

        if self.crashes.add(report.crashes) {
            self.lenient_after.take_if(|id| self.crashes.explained().any(|crash| crash.id > *id));
            self.returned.clear();
            self.refused_since.retain(|_, since| since.elapsed() < REFUSAL_TIME);
            self.is_file_outdated = true;
            self.become_careful();
        }
    }

    /// A site that has timed out may still end the process. But one that hangs at all replicas would be found guilty when
    /// an operator kills them, so that is excused once.
    fn excuses(&self, site: Site) -> bool {
        let runs_at_primary = matches!(
            site.class.code,
            Code::Handler | Code::Effect | Code::Outcome | Code::Workflow
        );
        !runs_at_primary
            && !self.excused_before.contains(&site)
            && self.crashes.verdict(site).is_none()
    }

    fn write_report(&self) {
        _ = self.file.as_ref().map(|file| file.write_report(&self.report()));
    }

    fn become_careful(&mut self) {
        self.careful_since = Some(Instant::now());
        self.stepwise_since = self.careful_since;
    }

    fn keeps_crashing(&self, class: Class, since: u64) -> bool {
        let lately = UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(REFUSAL_TIME);
        let since = since.max(lately.as_nanos() as u64);
        let crashes = self.crashes.all.iter().filter(|crash| crash.id > since);
        let causes = crashes.filter_map(|crash| crash.running.last());
        let subjects: Vec<_> =
            causes.filter(|site| site.class == class).map(|site| site.subject).collect();
        subjects.len() > CRASHES_PER_CULPRIT
            && subjects.iter().any(|subject| *subject != subjects[0])
    }

    /// Refuses a whole function that keeps failing, if it is one for which the group commits no pause.
    fn check_function(&self, site: Site, timeout: Duration) -> Result<(), Refusal> {
        if !matches!(site.class.code, Code::Query | Code::Index | Code::Workflow) {
            return Ok(());
        }

        let timeouts = self.index_timeouts.iter().filter(|(class, _)| *class == site.class);
        let fault = if timeouts.count() >= INDEX_TIMEOUTS_MAX {
            Fault::TimedOut(timeout)
        } else if self.keeps_crashing(site.class, 0) {
            Fault::Crashed
        } else {
            return Ok(());
        };
        Err(Refusal { site, fault, note: None, is_first: false })
    }

    /// Refuses a site once if another has hung within it.
    fn check_enclosed(&mut self, site: Site) -> Result<(), Refusal> {
        for overdue in self.overdue.iter_mut().filter(|overdue| !overdue.is_pardoned) {
            let Some(enclosing) = overdue.enclosing.take_if(|outer| outer.site == site) else {
                continue;
            };
            let refusal = Refusal {
                site: overdue.site,
                fault: Fault::TimedOut(overdue.timeout),
                note: Some(enclosing.note),
                is_first: mem::take(&mut overdue.awaits_refusal),
            };
            self.forget_ended();
            return Err(refusal);
        }
        Ok(())
    }

    fn check_overdue(&mut self, site: Site) -> Result<(), Refusal> {
        let mut inputs = HashSet::new();
        let applies = |overdue: &&mut Overdue| {
            !overdue.is_pardoned && overdue.site.culprit() == site.culprit()
        };
        for overdue in self.overdue.iter_mut().filter(applies) {
            inputs.insert(overdue.site.input);
            if overdue.site == site || inputs.len() >= THREADS_PER_CULPRIT {
                let fault = Fault::TimedOut(overdue.timeout);
                let is_first = mem::take(&mut overdue.awaits_refusal);
                self.forget_ended();
                return Err(Refusal { site, fault, note: None, is_first });
            }
        }
        Ok(())
    }

    fn forget_ended(&mut self) {
        self.overdue
            .retain(|overdue| overdue.is_running || overdue.awaits_refusal && !overdue.is_pardoned);
    }

    /// A caller gets another chance after a while. What the library repeats by itself would only crash again.
    fn refuses(&mut self, site: Site) -> bool {
        // The callees of a transaction differ only in their input, and the others must run for the guilty one to be reached.
        if site.class.code == Code::Handler && self.crashes.had_one_other_input(site) {
            return false;
        }

        let since = self.refused_since.entry(site.culprit()).or_insert_with(Instant::now);
        !matches!(site.class.code, Code::Handler | Code::Query) || since.elapsed() < REFUSAL_TIME
    }
}
