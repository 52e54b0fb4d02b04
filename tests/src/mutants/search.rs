//! Checks whether random simulations also detect a mutant.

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

/// Runs up to `seeds` simulations for each mutant. Returns how many each took to violate a property, or
/// `None` if none did. Mutants with the same switch get the same result.
#[must_use]
pub fn search(mutants: &[&Mutant], seeds: u64) -> Vec<Option<u64>> {
    search_trials(&mutants.iter().map(|it| Trial::from(*it)).collect::<Vec<_>>(), seeds)
}

/// Like [`search`], but for [`trials`](super::trials).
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
