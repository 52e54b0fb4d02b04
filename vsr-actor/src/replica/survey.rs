//! Finds the stored values that this binary cannot read.
//!
//! A binary whose version is not active yet checks a sample before it first serves, and stops if that fails, which halts a
//! rolling deploy at its first replica. Every binary then checks all values in the background. What it finds there
//! keeps its version from becoming active, but never stops it.

use super::{background::Job, task::ReplicaTask};
use crate::{
    ReplicaError,
    encoding::{
        on_disk::ReadError,
        results::{Findings, Guarded},
    },
    guard::{Class, Code, Guard, Running, Stopped},
    storage::{SERVED_FILE, types_file},
};
use std::{
    fs, mem,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};
use vsr_core::{OpNumber, Time};

/// A type that validates can reject a value as time passes.
const INTERVAL: Duration = Duration::from_secs(7 * 24 * 3600);

/// The least pause before findings are checked again, and after a failed read.
const RETRY: Duration = Duration::from_secs(10);

/// Work is followed by a pause of this many times its duration.
const REST: u64 = 4;

const SURVEYS: Class = Class { code: Code::Load, name: 0 };

type Outcome = Result<Findings, ReadError>;

pub(super) struct Survey {
    guard: Arc<Guard>,
    /// The end of the log at the start, until the sample is checked.
    sample_at: Option<OpNumber>,
    /// The active version that the findings are about.
    version: u32,
    findings: Findings,
    /// Those of the last whole survey.
    last: Option<Findings>,
    running: Option<Running<Outcome>>,
    arrived: Option<Result<Outcome, Stopped>>,
    survey_began: Time,
    job_began: Time,
    /// The end of a pause.
    pub(super) rests_until: Option<Time>,
}

impl Survey {
    pub(super) fn new(guard: Arc<Guard>, sample_at: Option<OpNumber>) -> Self {
        Self {
            guard,
            sample_at,
            version: 0,
            findings: Findings::default(),
            last: None,
            running: None,
            arrived: None,
            survey_began: Time(0),
            job_began: Time(0),
            rests_until: None,
        }
    }

    pub(super) fn start_over(&mut self) {
        *self = Self { version: self.version, ..Self::new(self.guard.clone(), self.sample_at) };
    }

    pub(super) fn owes_sample(&self) -> bool {
        self.sample_at.is_some()
    }

    /// Names a value that this binary is known not to read.
    pub(super) fn obstacle(&self) -> Option<&String> {
        self.last.as_ref().unwrap_or(&self.findings).reasons.first()
    }

    /// Returns whether a job has ended.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> bool {
        let Some(running) = &mut self.running else { return false };
        let Poll::Ready(outcome) = Pin::new(running).poll(context) else { return false };
        self.running = None;
        self.arrived = Some(outcome);
        true
    }

    fn take_outcome(&mut self, machine: &mut dyn Guarded, now: Time, is_urgent: bool) {
        let rest = |since: Time| Duration::from_nanos(now.0.saturating_sub(since.0) * REST);
        let pause = match self.arrived.take() {
            None => return,
            Some(Ok(Ok(findings))) if findings.place.is_some() => {
                self.findings = findings;
                if is_urgent { Duration::ZERO } else { rest(self.job_began) }
            }
            Some(Ok(Ok(findings))) => {
                let is_clean = findings.unreadable == 0 && !findings.has_outdated;
                self.finish(machine, findings);
                if is_clean { INTERVAL } else { rest(self.survey_began).max(RETRY) }
            }
            // The guard refuses a value that has timed out, and a new job reads the latest checkpoint.
            Some(Err(Stopped::At(..)) | Ok(Err(ReadError::Outdated))) => rest(self.job_began).min(RETRY),
            Some(Err(_) | Ok(Err(_))) => RETRY,
        };
        self.rests_until = Some(now.after(pause));
    }

    fn finish(&mut self, machine: &mut dyn Guarded, findings: Findings) {
        let logged = self.last.replace(findings.clone()).unwrap_or_default().reasons;
        for reason in findings.reasons.iter().filter(|reason| !logged.contains(reason)) {
            tracing::error!(target: "vsr::actors", count = findings.unreadable, "{reason}");
        }
        self.findings = Findings::default();
        machine.set_findings(findings);
    }

    fn start_job(&mut self, machine: &dyn Guarded, now: Time) {
        self.job_began = now;
        if self.findings.place.is_none() {
            self.survey_began = now;
        }
        self.running = Some(self.guard.spawn(SURVEYS, machine.survey(self.findings.clone())));
    }
}

impl ReplicaTask {
    /// Checks the sample once the log is replayed, and at the latest before the replica is first ready. Returns
    /// whether it has.
    pub(super) async fn check_sample(&mut self) -> Result<bool, ReplicaError> {
        let status = self.core.status();
        let is_replayed = self.survey.sample_at.is_some_and(|end| end > OpNumber(0) && status.applied >= end);
        if !is_replayed && status.unready.is_some() {
            return Ok(false);
        }
        self.survey.sample_at = None;

        let is_newer = self.user.machine.of_type.version > status.version && status.applied > OpNumber(0);
        let Some(machine) = self.user.machine.guarded().filter(|_| is_newer) else { return Ok(true) };
        let sample = self.survey.guard.spawn(SURVEYS, machine.sample());
        // If the disk fails or the code hangs, the survey decides.
        let Ok(Ok(findings)) = sample.await else { return Ok(true) };
        let reason = findings.reasons.into_iter().next();
        if reason.is_some() && status.unready.is_some() && status.replicas > 1 {
            // The others may have deleted or repaired the value meanwhile.
            self.survey.sample_at = Some(OpNumber(0));
            return Ok(false);
        }

        let has_served = self.note_sample(reason.is_none()).await;
        match reason.filter(|_| !has_served) {
            Some(reason) => Err(ReplicaError::Callback { callback: "restore", reason }),
            None => Ok(true),
        }
    }

    /// Returns whether this version has ever passed its sample here. The deploy has then gone on to other replicas, so
    /// refusing a restart could cost the majority.
    async fn note_sample(&mut self, has_passed: bool) -> bool {
        let Some(types_file) = self.writes.storage.types_file() else { return has_passed };
        let path = types_file::beside(&types_file, SERVED_FILE);
        let version = format!("{}\n", self.user.machine.of_type.version);

        let mut job = Job::start(move || {
            if has_passed {
                // Without the file, the next start is only stricter.
                _ = fs::write(&path, &version);
            }
            fs::read_to_string(&path).is_ok_and(|noted| noted == version)
        });
        job.done().await;
        job.take().flatten().unwrap_or(has_passed)
    }

    /// Continues the survey at the end of a turn.
    pub(super) fn tend_survey(&mut self, now: Time) {
        let Self { survey, core, user, config, .. } = self;
        let active = core.version_at(core.last_applied().next());
        let is_newer = user.machine.of_type.version > active;
        survey.rests_until.take_if(|until| now >= *until);
        let Some(machine) = user.machine.guarded() else { return };

        let is_migrating = machine.is_migrating();
        if mem::replace(&mut survey.version, active) != active || is_migrating {
            survey.start_over();
        }
        // A busy task never waits, and so does not poll.
        survey.poll(&mut Context::from_waker(Waker::noop()));
        survey.take_outcome(machine, now, is_newer && survey.last.is_none());

        // A replica that has not caught up would miss what an older binary has written meanwhile.
        let is_due = survey.running.is_none() && survey.rests_until.is_none() && !survey.owes_sample();
        if is_due && !is_migrating && core.status().unready.is_none() {
            // The handlers may be about to find a culprit, which need not crash here as well.
            if !is_newer && survey.guard.culprits.is_stepwise() {
                survey.rests_until = Some(now.after(RETRY / 10));
            } else {
                survey.start_job(machine, now);
            }
        }

        let is_clean = survey.last.as_ref().is_some_and(|findings| findings.unreadable == 0);
        core.set_holds_version(config.hold_version || is_newer && !is_clean);
    }
}
