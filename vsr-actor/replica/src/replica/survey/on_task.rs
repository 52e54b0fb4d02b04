//! The part of the survey that runs on the replica's task.

use super::{RETRY, SURVEYS};
use crate::{
    ReplicaError,
    replica::{background::Job, task::ReplicaTask},
    storage::{SERVED_FILE, types_file},
};
use std::{
    fs, mem,
    task::{Context, Waker},
};
use vsr_core::{OpNumber, Time};

impl ReplicaTask {
    /// Checks the sample once the log is replayed, and at the latest before the replica is first
    /// ready. Returns whether the check is over.
    pub(in crate::replica) async fn check_sample(&mut self) -> Result<bool, ReplicaError> {
        let status = self.core.status();
        let is_replayed =
            self.survey.sample_at.is_some_and(|end| end > OpNumber(0) && status.applied >= end);
        if !is_replayed && status.unready.is_some() {
            return Ok(false);
        }
        self.survey.sample_at = None;

        let is_newer =
            self.user.machine.of_type.version > status.version && status.applied > OpNumber(0);
        let Some(machine) = self.user.machine.guarded().filter(|_| is_newer) else {
            return Ok(true);
        };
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

    /// Records a sample that has passed, and returns whether this version has ever passed its
    /// sample on this replica. If it has, the deploy may have reached other replicas, so refusing a
    /// restart could cost the group its majority.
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
    pub(in crate::replica) fn tend_survey(&mut self, now: Time) {
        let Self { survey, core, user, config, .. } = self;
        let active = core.version_at(core.last_applied().next());
        let is_newer = user.machine.of_type.version > active;
        survey.rests_until.take_if(|until| now >= *until);
        let Some(machine) = user.machine.guarded() else { return };

        let is_migrating = machine.is_migrating();
        let has_new_types = is_newer && machine.take_new_types();
        if mem::replace(&mut survey.version, active) != active || is_migrating || has_new_types {
            survey.start_over();
        }
        // A busy task never waits, and so does not poll.
        survey.poll(&mut Context::from_waker(Waker::noop()));
        // A version waits for its first survey, which therefore rests only for callers.
        let is_idle = core.last_applied() == survey.applied_before_job;
        survey.take_outcome(machine, now, is_newer && survey.last.is_none() && is_idle);

        // A replica that has not caught up would miss what an older binary has written meanwhile.
        let is_due =
            survey.running.is_none() && survey.rests_until.is_none() && !survey.owes_sample();
        if is_due && !is_migrating && core.status().unready.is_none() {
            // The handlers may be about to find a culprit, which need not crash here as well.
            if !is_newer && survey.guard.culprits.is_stepwise() {
                survey.rests_until = Some(now.after(RETRY / 10));
            } else {
                survey.applied_before_job = core.last_applied();
                survey.start_job(machine, now);
            }
        }

        let is_clean = survey.last.as_ref().is_some_and(|findings| findings.unreadable == 0);
        core.set_holds_version(config.hold_version || is_newer && !is_clean);
    }
}
