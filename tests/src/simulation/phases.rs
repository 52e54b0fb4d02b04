//! The phases of a run: start the group, inject faults, heal, require progress, and require convergence.

use super::{Course, Event, Options, Totals};
use crate::{
    checkers::Violation,
    diagram::About,
    faults::Faults,
    host::Host,
    members::life,
    record::Recording,
    subject::{Numbers, Subject},
    world::World,
};
use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    rc::Rc,
};
use vsr_core::{Config, Status, StatusName, Unready};

/// Every run takes at least this many steps for each operation that it must execute.
const STEPS_PER_OPERATION_MIN: u64 = 50;
/// A run in which too much is broken to get there is healed after this many steps for each.
const STEPS_PER_OPERATION_PATIENCE: u64 = 200;
/// Time-outs within which a healed group must get somewhere.
pub(super) const PATIENCE_TIMEOUTS: u64 = 60;
/// Events on their way at once; a group that talks more than that has lost itself.
const QUEUE_MAX: usize = 20_000;

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// The statistics of the run.
    pub totals: Totals,
    /// A hash of all events.
    pub trace_hash: u64,
    /// The violation that ended the run, if any.
    pub violation: Option<Violation>,
    /// The last lines of the trace, if they were kept.
    pub trace: Vec<String>,
}

/// Runs a seed to completion. Any panic is reported as a violation.
#[must_use]
pub fn run(seed: u64, options: Options) -> Report {
    run_subject(seed, options, Rc::new(Numbers))
}

/// Runs a seed with machines and work of somebody's own.
pub(crate) fn run_subject(seed: u64, options: Options, subject: Rc<dyn Subject>) -> Report {
    finish(seed, &mut Course::new(seed, options, subject))
}

/// Runs a seed, and gives to somebody how its replicas were configured at first, and what was done to its
/// world.
pub(crate) fn record<T>(
    seed: u64,
    options: Options,
    read: impl FnOnce(&[Config], &World, &Recording) -> T,
) -> (Report, T) {
    let mut course = Course::new(seed, options, Rc::new(Numbers));
    course.world.recording = Some(Recording::default());
    let configs: Vec<_> = course.world.hosts.iter().map(|host| host.config.clone()).collect();
    let report = finish(seed, &mut course);
    let recording = course.world.recording.take().unwrap_or_default();
    (report, read(&configs, &course.world, &recording))
}

/// Runs a seed, and returns its report and an HTML diagram.
#[must_use]
pub fn picture(seed: u64, options: Options) -> (Report, String) {
    draw_subject(seed, options, Rc::new(Numbers))
}

/// The same with machines and work of somebody's own.
pub(crate) fn draw_subject(
    seed: u64,
    options: Options,
    subject: Rc<dyn Subject>,
) -> (Report, String) {
    let mut course = Course::new(seed, options, subject);
    course.world.draw();
    let report = finish(seed, &mut course);
    let title = format!("Seed {seed}");
    let text = if report.violation.is_none() { "All properties held." } else { "" };
    let about = About { title: &title, text, violation: report.violation.as_ref() };
    let page = course.world.picture(&about).unwrap_or_default();
    (report, page)
}

fn finish(seed: u64, course: &mut Course) -> Report {
    let result = catch_unwind(AssertUnwindSafe(|| course.run()));
    let violation = match result {
        Ok(result) => result.err(),
        Err(panic) => Some(Violation::new("panic", crate::user::message(&*panic))),
    };
    Report {
        seed,
        totals: course.totals(),
        trace_hash: course.trace().hash(),
        violation,
        trace: course.trace().lines().map(String::from).collect(),
    }
}

/// Runs a seed, and returns up to `count` of the replicas' messages, sampled across the run.
#[must_use]
pub fn messages(seed: u64, options: Options, count: usize) -> Vec<vsr_core::Message> {
    let mut course = Course::new(seed, options, Rc::new(Numbers));
    course.collected = Some(Vec::new());
    // What went wrong, if anything did, is for others to tell; the messages were sent all the same.
    let _ = course.run();
    let all = course.collected.unwrap_or_default();
    let step = (all.len() / count).max(1);
    all.into_iter().step_by(step).take(count).collect()
}

impl Course {
    fn run(&mut self) -> Result<(), Violation> {
        for replica in 0..self.swarm.hosts() {
            let at = self.prng.delay(self.swarm.heartbeat_timeout);
            self.queue.at(at, Event::Restart { replica });
        }
        for client in 0..self.workload.len() {
            let at = self.prng.delay(self.swarm.heartbeat_timeout);
            self.queue.at(at, Event::Client { client });
        }
        let first_fault = self.swarm.heartbeat_timeout + self.prng.delay(self.swarm.fault_mean);
        self.queue.at(first_fault, Event::Fault);
        self.queue.at(first_fault, Event::DiskFault);
        if self.swarm.order_mean > 0 {
            self.queue.at(first_fault, Event::Operator);
        }
        let patience = self.swarm.operations.saturating_mul(STEPS_PER_OPERATION_PATIENCE);
        while self.world.steps < patience && !self.has_done_enough() {
            self.advance()?;
            if self.queue.len() > QUEUE_MAX {
                return Err(Violation::new("J15 bounded", "messages without end".into()));
            }
        }
        if !self.swarm.spares {
            return Ok(());
        }
        self.heal_most();
        let goal: Vec<_> = self.workload.answered().map(|answered| answered + 3).collect();
        self.within_patience("every client gets answers", |this| {
            let served =
                this.workload.answered().zip(&goal).all(|(answered, goal)| answered >= *goal);
            Ok(served)
        })?;
        self.heal_all();
        while !self.has_done_enough() {
            let before = self.world.checkers.executed();
            self.within_patience("work is done", |this| {
                Ok(this.has_done_enough() || this.world.checkers.executed() > before)
            })?;
        }
        self.reads_go_on_without_room()?;
        self.finish_tasks()?;
        self.workload.draining = true;
        self.come_to_rest()?;
        self.drill()
    }

    /// Runs until all requests are answered and all members are equal.
    pub(super) fn come_to_rest(&mut self) -> Result<(), Violation> {
        // What is left gets done bit by bit: patience begins anew with each. A learner may lack any number of
        // operations.
        while !self.is_at_rest() {
            let before = self.applied();
            self.within_patience("all is answered, and all replicas are equal", |this| {
                Ok(this.is_at_rest() || this.applied() > before)
            })?;
        }
        self.world.checkers.at_rest(self.members())
    }

    /// What all members have executed together.
    fn applied(&self) -> u64 {
        self.members().filter_map(Host::status).map(|status| status.applied.0).sum()
    }

    fn has_done_enough(&self) -> bool {
        let operations = self.swarm.operations;
        self.world.steps >= operations.saturating_mul(STEPS_PER_OPERATION_MIN)
            && self.world.checkers.executed() >= operations
    }

    /// Heals a majority; the others stay dead, or deaf, or are healed as well. That must be enough for
    /// progress (C11, C15).
    fn heal_most(&mut self) {
        self.heal_all();
        if self.world.has_changed_members() {
            return self.heal_enough();
        }
        let replicas = self.swarm.replicas;
        let (first, count) = (self.prng.index(replicas), self.prng.index(replicas.div_ceil(2)));
        // Who has lost its memory needs the others to get it back, and may need to be left out.
        let without_memory = self.world.without_memory();
        let count = count.min(((replicas - 1) / 2).saturating_sub(without_memory));
        // A replica without a state cannot lead, so one that has it must be among the healed.
        if self.world.hosts.iter().any(|host| host.disk().lacks_state()) {
            return;
        }
        let Faults { crashes, partitions, .. } = self.swarm.faults;
        let deaf = match self.prng.below(4) {
            0 if crashes => false,
            1 if partitions => true,
            2 if partitions && without_memory == 0 => return self.cut_one_way(),
            _ => return,
        };
        for lame in (first..first + count).map(|lame| lame % replicas) {
            let now = self.now;
            self.world
                .trace
                .tell(|| format!("{now}: R{lame} stays {}", if deaf { "deaf" } else { "dead" }));
            if deaf {
                (0..self.swarm.hosts()).for_each(|from| self.network.cut(from, lame));
            } else {
                self.crash(lame);
            }
            self.sites[lame].banned = true;
        }
    }

    /// The same where members have changed: whoever is left must be a quorum of each membership that may
    /// still decide something.
    fn heal_enough(&mut self) {
        let (hosts, first) = (self.swarm.hosts(), self.operator.index(self.swarm.hosts()));
        let deaf = self.operator.chance(500);
        let mut lame = Vec::new();
        for replica in (first..first + hosts).map(|it| it % hosts) {
            lame.push(replica);
            if self.operator.chance(500) || !self.world.can_do_without(&lame) {
                lame.pop();
            }
        }
        for replica in lame {
            let now = self.now;
            self.world
                .trace
                .tell(|| format!("{now}: R{replica} stays {}", if deaf { "deaf" } else { "dead" }));
            if deaf {
                (0..hosts).for_each(|from| self.network.cut(from, replica));
            } else {
                self.crash(replica);
            }
            self.sites[replica].banned = true;
        }
    }

    fn heal_all(&mut self) {
        let now = self.now;
        self.world.trace.tell(|| format!("{now}: everything is healed"));
        self.faults = false;
        // One session is spare, because a late copy of a registration would otherwise evict a live one.
        let sessions = self.swarm.replicated.sessions_max.saturating_sub(1).max(1);
        self.workload.active = self.workload.len().min(sessions as usize);
        self.network.heal();
        for replica in 0..self.swarm.hosts() {
            self.sites[replica].paused_until = 0;
            self.sites[replica].clock.resume(now);
            self.sites[replica].banned = false;
            self.world.hosts[replica].crash_after = None;
            self.world.fill(replica, false);
            // Who was told to hand over ends then, and is started again.
            let leaves = |it: Status| it.unready == Some(Unready::Leaving);
            let ends = self.swarm.faults.crashes && self.can_spare(replica);
            if ends && self.world.hosts[replica].status().is_some_and(leaves) {
                self.crash(replica);
            }
            if !self.sites[replica].running {
                self.queue.at(now, Event::Restart { replica });
            }
            self.schedule_timer(replica);
        }
    }

    /// Whether all replicas that are there follow one primary.
    pub(super) fn is_in_one_view(&self) -> bool {
        let here = || self.members().map(Host::status);
        let view = here().flatten().map(|status| status.view).max();
        here().all(|status| {
            status.is_some_and(|it| it.status == StatusName::Normal && Some(it.view) == view)
        })
    }

    pub(super) fn within_patience(
        &mut self,
        what: &str,
        mut done: impl FnMut(&Self) -> Result<bool, Violation>,
    ) -> Result<(), Violation> {
        let end = self.now
            + PATIENCE_TIMEOUTS * self.swarm.heartbeat_timeout.max(self.swarm.client_timeout);
        while !done(self)? {
            if self.now > end {
                let states: Vec<_> = self.world.hosts.iter().map(Host::status).collect();
                let what = format!(
                    "timed out waiting until {what}; cut links:{}; {states:#?}",
                    self.network
                );
                return Err(Violation::new("J14 progress", what));
            }
            self.advance()?;
        }
        Ok(())
    }

    fn is_at_rest(&self) -> bool {
        let here = || self.members();
        let Some((first, digest)) =
            here().find_map(|host| Some((host.status()?, host.machine().digest().ok())))
        else {
            return false;
        };
        let equal = |host: &Host| {
            host.status().is_some_and(|status| {
                status.status == StatusName::Normal
                    && (status.view, status.op, status.commit)
                        == (first.view, first.op, first.commit)
                    && status.applied == status.op
                    && host.machine().digest().ok() == digest
            })
        };
        let refused = |host: &Host| host.stopped.is_some() || host.failed().is_some();
        // Whoever was left out is told, and ends (rule R7), unless all that it knows are gone, too. New
        // machines wait until they are wanted.
        let may_stay = |host: &Host| {
            let knows = host.core.as_ref().and_then(|core| core.membership());
            refused(host)
                || knows.is_none_or(|group| {
                    here().all(|host| life(host).is_none_or(|it| !group.lists(it)))
                })
        };
        let others =
            || self.world.hosts.iter().filter(|host| !host.is_out() && !self.world.is_member(host));
        here().all(equal)
            && others().all(may_stay)
            && self.world.hosts.iter().filter(|host| host.is_out()).all(refused)
            && self.workload.is_idle()
    }

    /// The replicas that belong to the group, as far as they are there.
    pub(super) fn members(&self) -> impl Iterator<Item = &Host> {
        self.world.hosts.iter().filter(|host| !host.is_out() && self.world.is_member(host))
    }
}
