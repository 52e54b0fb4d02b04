//! The human-readable result of a search.

use super::{
    End, Found, Search,
    group::{Action, Group, Step},
    local::Harm,
    states::GroupState,
};
use crate::{checkers::Violation, trace::describe};
use std::fmt;
use vsr_core::{StatusName, Timer};

/// The result of a search.
#[derive(Debug)]
pub struct Report {
    /// The number of distinct group states.
    pub states: usize,
    /// The number of steps taken, including those that led to a known state.
    pub transitions: u64,
    /// The distance of the furthest state from the initial state, in steps.
    pub depth: usize,
    /// The reason why the search ended.
    pub end: End,
    /// The steps that lead to a violation, if one was found.
    pub counterexample: Option<Counterexample>,
    /// The number of steps that were skipped because they would exceed the view limit.
    pub beyond: u64,
    /// The number of states in which a quorum of the new members has entered the next epoch.
    pub changed: usize,
    /// The number of steps that the core executed. All other steps came from the cache.
    pub core_steps: u64,
    /// The number of distinct states of single replicas.
    pub replica_states: usize,
    /// The number of distinct messages.
    pub messages: usize,
    /// The duration of the search, in seconds.
    pub seconds: f64,
    /// The memory use of the process at the end, in MiB.
    pub memory_mib: u64,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { states, transitions, depth, end, seconds, .. } = self;
        writeln!(f, "{states} states, {transitions} transitions, depth {depth}; ended by: {end}")?;
        writeln!(
            f,
            "{} states of replicas, {} messages, {} steps of the core; {} steps exceeded the view limit",
            self.replica_states, self.messages, self.core_steps, self.beyond
        )?;
        if self.changed > 0 {
            writeln!(f, "{} states after a completed reconfiguration", self.changed)?;
        }
        let speed = *states as f64 / seconds;
        write!(f, "{seconds:.1} s, {speed:.0} states/s, {} MiB", self.memory_mib)?;
        match &self.counterexample {
            Some(counterexample) => write!(f, "\n\n{counterexample}"),
            None => Ok(()),
        }
    }
}

/// A shortest sequence of steps that leads to a violation.
#[derive(Debug)]
pub struct Counterexample {
    /// A description of each step, in order.
    pub steps: Vec<String>,
    /// The violation after the last step.
    pub violation: Violation,
}

impl fmt::Display for Counterexample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, step) in self.steps.iter().enumerate() {
            writeln!(f, "{:3}. {step}", number + 1)?;
        }
        write!(f, "{} steps, and then {}", self.steps.len(), self.violation)
    }
}

impl Counterexample {
    pub(super) fn of<const N: usize>(search: &mut Search<N>, found: Found) -> Self {
        let path = search.states.path(found.state);
        let group = &mut search.group;
        let mut steps = Vec::new();
        for pair in path.windows(2) {
            let mut next = Vec::new();
            // Every step from here was taken before, and nothing was wrong.
            let _ = group.steps(&pair[0], &mut next);
            let step = next.iter().find(|(_, state)| *state == pair[1]).map(|(step, _)| *step);
            let step = step.expect("the state was reached from its parent");
            steps.push(tell(group, step, &pair[0], Some(&pair[1])));
        }
        steps.push(tell(group, found.step, &path[path.len() - 1], None));
        Self { steps, violation: found.violation }
    }
}

/// A step, and where it leaves the replica.
fn tell<const N: usize>(
    group: &Group<N>,
    step: Step,
    from: &GroupState<N>,
    to: Option<&GroupState<N>>,
) -> String {
    let replica = step.replica;
    let what = match step.action {
        Action::Deliver(message) => {
            let message = group.message(message);
            format!("R{replica} receives from {}: {}", message.from, describe(message))
        }
        Action::Request(request) => format!("R{replica} receives operation {}", request + 1),
        Action::Change => format!("R{replica} is asked to remove the last replica"),
        Action::Persist => format!("R{replica}'s oldest write is done"),
        Action::Timer(Timer::Repeat) => format!("R{replica} retransmits unanswered messages"),
        Action::Timer(Timer::Failure) => format!("R{replica} times out"),
        Action::Crash { done, harm } => {
            let pending = group.local(replica, from.locals[replica]).store.pending();
            let how = match harm {
                Harm::Nothing => "restarts",
                Harm::Log => "restarts without its log",
                Harm::State => "restarts without its state",
            };
            format!("R{replica} crashes with {done} of {pending} writes done, and {how}")
        }
    };
    let Some(to) = to else { return what };
    let local = group.local(replica, to.locals[replica]);
    let status = local.status();
    let role = match (status.status, status.is_primary) {
        (StatusName::Normal, true) => "primary".into(),
        (StatusName::Normal, false) => "normal".into(),
        (other, _) => format!("{other:?}"),
    };
    let pending = local.store.pending();
    format!(
        "{what}\n     -> {role} in {}, log of {} to {}, committed to {}, {pending} writes in flight",
        status.view, status.log_view, status.op, status.commit
    )
}
