//! Whether chance finds a mutant, too: seeds of the simulation without its rule.

use super::{Mutant, Trial};
use crate::{
    disk::Switches,
    simulation::{Options, run},
};
use std::{
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

/// Runs up to `seeds` seeds without the rule of each mutant. How many it took until a property was broken; nothing if that many do not
/// notice. Mutants with the same switch have the same figure.
#[must_use]
pub fn search(mutants: &[&Mutant], seeds: u64) -> Vec<Option<u64>> {
    search_trials(&mutants.iter().map(|it| Trial::from(*it)).collect::<Vec<_>>(), seeds)
}

/// [`search`] for any [`trials`](super::trials).
#[must_use]
pub fn search_trials(trials: &[Trial], seeds: u64) -> Vec<Option<u64>> {
    let mut switches: Vec<&Trial> = trials.iter().collect();
    switches.sort_by_key(|it| it.switch);
    switches.dedup_by_key(|it| it.switch);
    let next = AtomicUsize::new(0);
    let found = Mutex::new(Vec::new());
    let worker = || {
        while let Some(trial) = switches.get(next.fetch_add(1, Ordering::Relaxed)) {
            let seed = (1..=seeds).find(|seed| run(*seed, without(trial.off)).violation.is_some());
            found.lock().expect("no worker panics").push((trial.switch, seed));
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(worker);
        }
    });
    let found = found.into_inner().expect("no worker panics");
    let of = |trial: &Trial| found.iter().find(|(switch, _)| *switch == trial.switch);
    trials.iter().map(|trial| of(trial).and_then(|(_, seed)| *seed)).collect()
}

fn without(Switches { core, storage }: Switches) -> Options {
    Options { mutations: core, storage, ..Options::default() }
}
