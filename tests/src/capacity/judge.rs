//! Runs a plan, and judges it by what the client and the links have seen.

use super::{
    Millis,
    availability::Availability,
    faults::{Fault, Present},
    group::Group,
    plan::Plan,
};
use crate::checkers::Violation;

/// The time that a group gets to form, and after the load and the fault to finish its work.
const PATIENCE: Millis = 60_000;

/// How long an outage may outlast its cause, beside the backlog's time on the link.
const GRACE: Millis = 3000;

/// A reply that is this much later than the resources explain is late.
const LATE: Millis = 500;

/// Five heartbeat timeouts.
const LEADERLESS_MAX: Millis = 2500;

/// A read at a backup needs two round trips behind full windows. It may wait as long again for the reads before it.
const OVERTAKEN_READ_MAX: Millis = 2000;

/// What a run has measured. Times count from the end of the last fault.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Outcome {
    /// Until all requests from before the end of the fault were answered.
    pub outage_ms: u64,
    /// Until the last late reply.
    pub late_ms: u64,
    /// Until all replicas had applied what was committed by the end of the fault.
    pub catch_up_ms: u64,
    /// Until the last reply.
    pub finish_ms: u64,
    /// What the links need for the data that the last replica lacked at the end of the fault.
    pub backlog_ms: u64,
    /// The bytes of data, marks and receipts that the replicas have sent.
    pub sent_bytes: u64,
    /// One copy of each request for each replica that did not get it from the client, and of each lost log.
    pub needed_bytes: u64,
    /// The longest time for which a healthy quorum with the whole log had no primary, during the faults too.
    pub leaderless_ms: u64,
    /// How much later than a waiting read a write was made that the same replica has applied, at most.
    pub overtaken_read_ms: u64,
    /// What the longest outage allowed would leave to do beside the load, at the rate of the narrowest resource.
    late_ms_max: u64,
    faults: u64,
}

impl Outcome {
    /// Returns the bytes sent for each byte that was needed.
    #[must_use]
    pub fn ratio(&self) -> f64 {
        self.sent_bytes as f64 / self.needed_bytes as f64
    }

    /// Checks the bounds for a run without loss, whose load is at most half of the capacity.
    ///
    /// # Errors
    /// Fails if the outage, the catching up, the late replies, a view change or a read has lasted too long, or if too
    /// many bytes were sent.
    pub fn check(&self) -> Result<(), Violation> {
        // Each of two faults gets the allowances of one, because the second may undo the progress since the first.
        let allowances = self.faults.max(1);
        let ratio_max = [1.05, 1.3, 1.6][self.faults as usize];

        let property =
            if self.outage_ms.max(self.catch_up_ms) > allowances * (GRACE + self.backlog_ms) {
                "W outage"
            } else if self.late_ms > allowances * self.late_ms_max {
                "W latency"
            } else if self.ratio() > ratio_max {
                "W copies"
            } else if self.leaderless_ms > LEADERLESS_MAX {
                "W view change"
            } else if self.overtaken_read_ms > OVERTAKEN_READ_MAX {
                "W reads"
            } else {
                return Ok(());
            };
        Err(Violation::new(property, format!("{self:?}")))
    }
}

/// Runs a plan until all replicas have applied all requests, and have served all reads.
///
/// # Errors
/// Fails if a property of the protocol is violated, or if work is left a minute after the load and the fault.
pub fn run(plan: &Plan) -> Result<Outcome, Violation> {
    let mut group = Group::start(plan)?;
    while group.writer.session.is_none() && group.now < PATIENCE {
        group.pass_a_millisecond()?;
    }
    group.sent_bytes = 0;

    let mut run = Run { plan, start: group.now, group, availability: Availability::new(plan) };
    let healed_at = plan.healed_at();

    run.until(|run| run.time() == healed_at)?;
    run.group.set_faults(Present::default())?;
    run.group.loss_per_mille = plan.loss_per_mille;
    let backlog_bytes = run.backlog_bytes();
    let made = run.group.writer.made;

    let committed = run.group.world.checkers.committed().0;
    run.until(|run| run.applied_by_all() >= committed)?;
    let catch_up_ms = run.time() - healed_at;

    run.until(|run| run.group.writer.answered_at.len() as u64 == plan.requests)?;
    let finish_ms = run.time() - healed_at;
    run.until(|run| run.applied_by_all() > plan.requests)?;
    run.until(|run| run.group.readers.iter().all(|readers| readers.oldest().is_none()))?;

    let replies = run.group.writer.answered_at.range(..made);
    let last_reply = replies.map(|(_, at)| at - run.start).max().unwrap_or(0);
    let copies =
        plan.requests * (plan.replicas as u64 - 1) + run.group.writer.forwarded.len() as u64;
    let faults = u64::from(plan.fault.is_some()) + u64::from(plan.second_fault.is_some());

    Ok(Outcome {
        outage_ms: last_reply.saturating_sub(healed_at),
        late_ms_max: (GRACE * plan.capacity() + backlog_bytes) / plan.spare_capacity(),
        late_ms: run.last_late_reply().saturating_sub(healed_at),
        catch_up_ms,
        finish_ms,
        backlog_ms: backlog_bytes / plan.share_bytes_per_ms(),
        sent_bytes: run.group.sent_bytes,
        needed_bytes: copies * plan.request_bytes as u64 + lost_bytes(plan),
        leaderless_ms: run.availability.leaderless_ms,
        overtaken_read_ms: run.availability.overtaken_read_ms,
        faults,
    })
}

/// Returns the size of the logs that the faults destroy.
fn lost_bytes(plan: &Plan) -> u64 {
    let first = plan.fault.map(|fault| (fault, plan.fault_ms.clone()));
    let faults = first.into_iter().chain(plan.second_fault.clone());
    let losses = faults.filter(|(fault, _)| matches!(fault, Fault::LostLog(_)));

    let size_at = |time: Millis| {
        let made = (0..plan.requests).filter(|index| plan.made_at(*index) < time).count();
        if plan.state_bytes > 0 { plan.state_bytes } else { made * plan.request_bytes }
    };
    losses.map(|(_, during)| size_at(during.start) as u64).sum()
}

struct Run<'a> {
    plan: &'a Plan,
    group: Group<'a>,
    start: Millis,
    availability: Availability,
}

impl Run<'_> {
    fn time(&self) -> Millis {
        self.group.now - self.start
    }

    fn until(&mut self, is_done: impl Fn(&Self) -> bool) -> Result<(), Violation> {
        let plan = self.plan;
        while !is_done(self) {
            let time = self.time();
            let writer = &mut self.group.writer;
            if time > plan.load_ms.max(plan.healed_at()) + PATIENCE {
                let what = format!(
                    "work is left after {time} ms, with {} of {} requests answered",
                    writer.answered_at.len(),
                    plan.requests
                );
                return Err(Violation::new("W outage", what));
            }

            while writer.made < plan.requests && plan.made_at(writer.made) <= time {
                writer.make_request(self.group.now);
            }
            self.group.set_faults(plan.faults_at(time))?;
            if time < plan.load_ms {
                self.group.read();
            }

            self.group.pass_a_millisecond()?;
            self.availability.observe(plan, &self.group, self.start);
        }
        Ok(())
    }

    /// The first operation opens the client's session.
    fn applied_by_all(&self) -> u64 {
        let hosts = self.group.world.hosts.iter();
        hosts
            .map(|host| host.core.as_ref().map_or(0, |core| core.last_applied().0))
            .min()
            .unwrap_or(0)
    }

    fn backlog_bytes(&self) -> u64 {
        let requests = self.group.writer.made - self.applied_by_all().saturating_sub(1);
        (requests * self.plan.request_bytes as u64).max(self.plan.state_bytes as u64)
    }

    fn last_late_reply(&self) -> Millis {
        let transmission = 2 * self.plan.request_bytes as u64 / self.plan.share_bytes_per_ms();
        let latency_max = self.plan.latency_ms() + transmission + LATE;

        let replies =
            self.group.writer.answered_at.iter().map(|(index, at)| (*index, at - self.start));
        let late = replies.filter(|(index, at)| *at > self.plan.made_at(*index) + latency_max);
        late.map(|(_, at)| at).max().unwrap_or(0)
    }
}
