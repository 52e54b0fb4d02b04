//! Finds the stored values that this binary cannot read.
//!
//! A binary whose version is not active yet checks a sample before it first serves, and stops if that fails, which halts a
//! rolling deploy at its first replica. Every binary then checks all values in the background. What it finds there
//! keeps its version from becoming active, but never stops it.

mod on_task;

use crate::{
    encoding::{
        on_disk::ReadError,
        results::{Findings, Guarded},
    },
    guard::{Class, Code, Guard, Running, Stopped},
};
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use vsr_core::{OpNumber, Time};

/// The pause between two clean surveys. They are repeated because a type that validates its values
/// can reject one as time passes.
const INTERVAL: Duration = Duration::from_secs(7 * 24 * 3600);

/// The least pause before findings are checked again, and after a failed read.
const RETRY: Duration = Duration::from_secs(10);

/// Work is followed by a pause of this many times its duration.
const REST: u64 = 4;

const SURVEYS: Class = Class { code: Code::Load, name: 0 };

type Outcome = Result<Findings, ReadError>;

pub(super) struct Survey {
    guard: Arc<Guard>,
    /// False for a state machine that has no surveys.
    is_needed: bool,
    /// The end of the log at the start, until the sample is checked.
    sample_at: Option<OpNumber>,
    /// The active version that the findings are about.
    version: u32,
    findings: Findings,
    /// The findings of the last complete survey.
    last: Option<Findings>,
    running: Option<Running<Outcome>>,
    arrived: Option<Result<Outcome, Stopped>>,
    survey_began: Time,
    job_began: Time,
    /// The last operation that was applied when the job began.
    applied_before_job: OpNumber,
    /// The end of a pause.
    pub(super) rests_until: Option<Time>,
}

impl Survey {
    pub(super) fn new(guard: Arc<Guard>, sample_at: Option<OpNumber>) -> Self {
        Self {
            guard,
            is_needed: sample_at.is_some(),
            sample_at,
            version: 0,
            findings: Findings::default(),
            last: None,
            running: None,
            arrived: None,
            survey_began: Time(0),
            job_began: Time(0),
            applied_before_job: OpNumber(0),
            rests_until: None,
        }
    }

    pub(super) fn start_over(&mut self) {
        *self = Self {
            version: self.version,
            is_needed: self.is_needed,
            ..Self::new(self.guard.clone(), self.sample_at)
        };
    }

    pub(super) fn owes_sample(&self) -> bool {
        self.sample_at.is_some()
    }

    /// Whether the first survey under the active version has yet to end.
    pub(super) fn is_outstanding(&self) -> bool {
        self.is_needed && self.last.is_none()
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
            Some(Err(Stopped::At(..)) | Ok(Err(ReadError::Outdated))) => {
                rest(self.job_began).min(RETRY)
            }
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
