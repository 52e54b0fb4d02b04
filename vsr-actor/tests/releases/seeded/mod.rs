//! Random histories of four releases, judged by a model outside the group.
//!
//! `VSR_SEED` sets the first seed, and `VSR_SEEDS` their number.

mod history;
mod model;
mod values;

use history::History;
use std::{
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    thread,
};

const SEEDS: u64 = 12;

/// A history mostly waits for fsync, so more threads than cores are useful.
const THREADS: usize = 6;

/// Counts successes, because a group that refuses everything would lose no value either.
#[derive(Default)]
struct Tally {
    reached_release_4: u64,
    calls: u64,
    acknowledged: u64,
    /// The acknowledged entries that were in their accounts at the end.
    arrived: u64,
    entries: u64,
}

/// Returns `None` if the history fails.
fn run_seed(seed: u64) -> Option<Tally> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    let mut log = Vec::new();

    let run = async { History::new(seed, &mut log).run().await };
    let outcome = catch_unwind(AssertUnwindSafe(|| runtime.block_on(run)));
    if let Err(panic) = &outcome {
        // The panic's own output is mixed with that of other seeds.
        log.extend(panic.downcast_ref::<String>().cloned());
        println!(
            "VSR_SEED={seed} VSR_SEEDS=1 has failed after this history:\n  {}",
            log.join("\n  ")
        );
    }
    outcome.ok()
}

/// Returns the tallies of the seeds that pass.
fn run_seeds(seeds: Range<u64>) -> Vec<Tally> {
    let share =
        |index| seeds.clone().skip(index).step_by(THREADS).filter_map(run_seed).collect::<Vec<_>>();

    thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|index| scope.spawn(move || share(index))).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
}

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().expect("the variable is a number"))
}

#[test]
fn each_value_arrives_or_an_error_names_it() {
    let first = variable("VSR_SEED").unwrap_or(0);
    let count = variable("VSR_SEEDS").unwrap_or(SEEDS);

    let tallies = run_seeds(first..first + count);
    assert_eq!(tallies.len() as u64, count, "seeds that passed");

    let sum = |field: fn(&Tally) -> u64| tallies.iter().map(field).sum::<u64>();
    let successes = [
        ("histories reach release 4", sum(|tally| tally.reached_release_4), count, 60),
        ("calls succeed", sum(|tally| tally.acknowledged), sum(|tally| tally.calls), 75),
        ("entries arrive", sum(|tally| tally.arrived), sum(|tally| tally.entries), 90),
    ];
    for (claim, part, total, percent_min) in successes {
        println!("{part} of {total} {claim}");
        assert!(count < SEEDS || part * 100 >= total * percent_min, "too few {claim}");
    }
}
