//! Exhaustive search of the states of a small group. The search is breadth-first, so the first counterexample
//! is a shortest one.
//!
//! A state consists of a few real replicas, their storages, and the messages in flight. A step is one message
//! delivery, write completion, timeout, retransmission, request at a primary, or crash and restart. The
//! network keeps every message that may still matter, so a message may arrive at any time, twice or never. If
//! one state differs from another only by having additional messages in flight, it can do everything that the
//! other can, and the other is not expanded.
//!
//! The same replica state occurs in many group states. Each replica state is therefore stored once, and the
//! result of each step on it is computed once by the real core and then cached.

#[cfg(feature = "program")]
mod command;
mod group;
mod local;
mod pool;
mod report;
mod states;
mod store;
#[cfg(test)]
mod tests;

use crate::{checkers::Violation, process::resident_kib};
use group::{Group, Step};
use states::{Added, GroupState, States};
use std::{fmt, time::Instant};
use vsr_core::{Mutations, ViewNumber};

#[cfg(feature = "program")]
pub use command::Arguments;
pub use report::{Counterexample, Report};

/// The limits of a search.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The number of client operations. Each may be sent to any primary, any number of times.
    pub operations: u32,
    /// The number of views per epoch, including the first.
    pub views: u64,
    /// The number of crashes, each followed by a restart.
    pub crashes: u32,
    /// Whether a primary may remove the last replica, once.
    pub change: bool,
    /// Whether writes complete immediately. Otherwise each write is a separate step, and a crash loses
    /// pending writes.
    pub writes_at_once: bool,
    /// Whether backups retransmit unanswered messages and try other peers. Otherwise only primaries
    /// retransmit, with their heartbeats. The network keeps every message, so retransmissions rarely lead to
    /// new states.
    pub repeats: bool,
    /// The maximum number of steps from the initial state, or `None` for no limit.
    pub depth: Option<usize>,
    /// The maximum number of states to store.
    pub states: usize,
    /// The memory limit of the process, in MiB.
    pub memory_mib: u64,
    /// The rules to disable.
    pub mutations: Mutations,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            operations: 2,
            views: 3,
            crashes: 1,
            change: false,
            writes_at_once: false,
            repeats: false,
            depth: None,
            states: 100_000_000,
            memory_mib: 4096,
            mutations: Mutations::default(),
        }
    }
}

impl Bounds {
    fn includes(&self, view: ViewNumber) -> bool {
        u64::from(view.in_epoch()) < self.views
    }
}

/// The reason why a search ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Every state within the bounds was visited.
    Exhausted,
    /// The depth limit was reached.
    Depth,
    /// The state limit was reached.
    States,
    /// The memory limit was reached.
    Memory,
    /// A property was violated.
    Violation,
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Exhausted => "every state was visited",
            Self::Depth => "the depth asked for",
            Self::States => "the number of states asked for",
            Self::Memory => "the memory asked for",
            Self::Violation => "a violation",
        })
    }
}

/// Searches the states of a group of three replicas, breadth-first.
#[must_use]
pub fn explore(bounds: Bounds) -> Report {
    search::<3>(bounds, Harms::default())
}

/// Searches the states of a group in which up to `losses` crashes lose the log and keep the record. Returns
/// `None` unless `replicas` is 2, 3 or 4.
#[must_use]
pub fn explore_group(replicas: usize, losses: u32, bounds: Bounds) -> Option<Report> {
    explore_damaged(replicas, losses, 0, bounds)
}

/// Like [`explore_group`], but up to `damages` other crashes keep the log and damage the state.
#[must_use]
pub fn explore_damaged(
    replicas: usize,
    losses: u32,
    damages: u32,
    bounds: Bounds,
) -> Option<Report> {
    let harms = Harms { losses, damages };
    match replicas {
        2 => Some(search::<2>(bounds, harms)),
        3 => Some(search::<3>(bounds, harms)),
        4 => Some(search::<4>(bounds, harms)),
        _ => None,
    }
}

/// How many of the crashes may lose a log, and how many may damage a state.
#[derive(Clone, Copy, Debug, Default)]
struct Harms {
    losses: u32,
    damages: u32,
}

fn search<const N: usize>(bounds: Bounds, harms: Harms) -> Report {
    let started = Instant::now();
    let mut search: Search<N> = Search {
        bounds,
        group: Group::new(bounds, harms),
        states: States::new(),
        transitions: 0,
        depth: 0,
        changed: 0,
    };
    let found = search.run();
    let (end, counterexample) = match found {
        Ok(end) => (end, None),
        Err(found) => (End::Violation, Some(report::Counterexample::of(&mut search, *found))),
    };
    Report {
        states: search.states.len(),
        transitions: search.transitions,
        depth: search.depth,
        end,
        counterexample,
        beyond: search.group.beyond,
        changed: search.changed,
        core_steps: search.group.core_steps,
        replica_states: search.group.replica_states(),
        messages: search.group.messages(),
        seconds: started.elapsed().as_secs_f64(),
        memory_mib: resident_kib().unwrap_or(0) / 1024,
    }
}

/// A property that does not hold during, or after, a step from the state of this number.
#[derive(Debug)]
struct Found {
    state: usize,
    step: Step,
    violation: Violation,
}

#[derive(Debug)]
struct Search<const N: usize> {
    bounds: Bounds,
    group: Group<N>,
    states: States<N>,
    transitions: u64,
    /// Steps to the states that were reached last.
    depth: usize,
    /// States after a whole change.
    changed: usize,
}

impl<const N: usize> Search<N> {
    fn run(&mut self) -> Result<End, Box<Found>> {
        let first = self.group.first();
        self.states.add(&first, 0, |_, _, _| false);
        let mut level = vec![0];
        let mut next = Vec::new();
        while !level.is_empty() {
            if self.bounds.depth.is_some_and(|depth| self.depth >= depth) {
                return Ok(End::Depth);
            }
            let reached = self.states.len();
            for index in level {
                if let Some(end) = self.limit(index) {
                    return Ok(end);
                }
                self.expand(index, &mut next)?;
            }
            level = (reached..self.states.len())
                .filter(|index| !self.states.is_covered(*index))
                .collect();
            self.depth += usize::from(!level.is_empty());
        }
        Ok(End::Exhausted)
    }

    /// Takes every step from a state.
    fn expand(
        &mut self,
        index: usize,
        next: &mut Vec<(Step, GroupState<N>)>,
    ) -> Result<(), Box<Found>> {
        let found = |step, violation| Box::new(Found { state: index, step, violation });
        next.clear();
        let from = self.states.get(index);
        self.group.steps(&from, next).map_err(|(step, violation)| found(step, violation))?;
        self.transitions += next.len() as u64;
        for (step, state) in next.drain(..) {
            match self.states.add(&state, index, |replica, large, small| {
                self.group.includes(replica, large, small)
            }) {
                Added::Yes => {
                    self.group.check(&state).map_err(|violation| found(step, violation))?;
                    self.changed += usize::from(self.group.has_changed(&state));
                }
                Added::Covered => {}
                Added::TooLarge => unreachable!("memory is used up before numbers are"),
            }
        }
        Ok(())
    }

    fn limit(&self, index: usize) -> Option<End> {
        const EVERY: usize = 1 << 14;
        if self.states.len() >= self.bounds.states {
            return Some(End::States);
        }
        let memory = || resident_kib().is_some_and(|kib| kib / 1024 >= self.bounds.memory_mib);
        (index.is_multiple_of(EVERY) && memory()).then_some(End::Memory)
    }
}
