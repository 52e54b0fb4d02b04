//! Runs a group with an archive through the troubles that a seed draws, and judges what is left in the bucket.
//!
//! A seed repeats its settings and its troubles, but not each interleaving: blocking work ends on other threads, and
//! incarnations, the ids of bases and the time of day are real. So a rare violation may need several runs of its seed.

mod aftermath;
mod attempts;
mod lines;
mod objects;
mod plan;
mod restores;
mod troubles;
mod verdict;

pub(crate) use verdict::Rule;

use crate::world::{ArchivedGroup, Bucket, CommittedLog, Subject};
use plan::Plan;
use std::collections::BTreeMap;
use troubles::Troubles;
use verdict::{Situations, Violation};
use vsr_test_support::Random;

/// A run that has ended, with what really happened.
struct Case<S: Subject> {
    group: ArchivedGroup<S>,
    log: CommittedLog,
    random: Random,
    situations: Situations,
}

/// Returns the situations that have occurred, or the first rule that was broken.
#[tokio::main(flavor = "current_thread", start_paused = true)]
pub(crate) async fn run<S: Subject>(seed: u64) -> Result<Situations, Violation> {
    let mut random = Random(seed);
    let plan = Plan::draw::<S>(&mut random);
    let mut group =
        ArchivedGroup::<S>::new(plan.settings.clone(), Bucket::default(), random.fork());

    let mut situations = Troubles::new(&mut group, random.fork()).cause_all(&plan).await;
    let recovery = aftermath::watch(&group, &plan, &mut situations).await;

    if group.customers.have_retried() {
        situations.insert("a retried call".into());
    }

    let log = group.committed_log().await;
    let mut case = Case { group, log, random, situations };
    case.check_objects().await?;
    case.check_attempts().await?;
    case.check_restores().await?;

    // It comes last, because a damaged archive also fails to recover.
    recovery.map(|()| case.situations)
}

/// Runs some seeds, which together must lead to the `expected` situations.
pub(crate) fn explore<S: Subject>(usual_seeds: u64, expected: &[&str]) {
    let variable = |name| std::env::var(name).ok().map(|value| value.parse::<u64>().unwrap());
    let first = variable("VSR_SEED").unwrap_or(0);
    let seeds = variable("VSR_SEEDS").unwrap_or(usual_seeds);

    let mut counts = BTreeMap::<String, u64>::new();
    let mut failed = Vec::new();
    for seed in first..first + seeds {
        match std::panic::catch_unwind(|| run::<S>(seed)) {
            Ok(Ok(situations)) => {
                situations.into_iter().for_each(|name| *counts.entry(name).or_default() += 1);
                continue;
            }
            Ok(Err(Violation { rule, detail })) => {
                println!("seed {seed} breaks {rule:?}: {detail}")
            }
            Err(_) => println!("seed {seed} has panicked"),
        }
        failed.push(seed);
    }

    println!("{seeds} seeds: {counts:?}");
    assert!(failed.is_empty(), "to repeat one of {failed:?}, set VSR_SEED to it, and VSR_SEEDS=1");
    for situation in expected.iter().filter(|_| seeds >= usual_seeds) {
        assert!(counts.contains_key(*situation), "no seed has led to {situation:?}");
    }
}
