//! Checks that fixed seeds satisfy all properties, cover the marked code paths and are reproducible.

use crate::fresh_seeds::with_fresh_seeds;
use vsr_core::{Mutation, Mutations};
use vsr_test::{
    marks,
    simulation::{Options, Telling, Totals, run},
};

const SEEDS: u64 = 40;

/// Among the forty from here on every path is taken.
const FIRST: u64 = 21;

/// Events that no seed need bring about: they take a liar, a state machine that is not deterministic, more
/// losses than the group bears, or a standstill of the whole group.
const SEEDLESS: &[&str] = &["Conflict", "DigestsDiffer", "MemoryLossProven", "TimeSkipped"];

/// A host whose storage writes at once may end one turn only: nothing may be left to say in the next.
#[test]
fn a_tick_has_all_its_consequences_in_the_turn_that_makes_it_due() {
    for (seed, circumstance) in [
        (7009686, "it is due a nanosecond after the operation that the same turn proposes"),
        (7022547, "the same, in another group"),
        (484272811655, "it is due in a quiet group, and cannot be proposed yet"),
    ] {
        let report = run(seed, Options::default());
        assert!(
            report.violation.is_none(),
            "{circumstance}: {}",
            report.violation.expect("there is one")
        );
    }
}

/// A new primary applies ticks of earlier views, and cannot propose its own yet.
#[test]
fn one_tick_at_most_waits_in_the_queue() {
    assert_eq!(run(912_269_278, Options::default()).violation, None);
}

#[test]
fn fixed_seeds_hold_all_properties() {
    let mut totals = Totals::default();
    let runs = (FIRST..FIRST + SEEDS).flat_map(|seed| [(seed, false), (seed, true)]);
    for (seed, changes) in runs {
        let report = run(seed, Options { changes: Some(changes), ..Options::default() });
        if let Some(violation) = report.violation {
            panic!("seed {seed}, members change: {changes}: {violation}");
        }
        assert!(report.totals.steps >= 5000, "seed {seed} is too short");
        assert!(report.totals.requests >= 100, "seed {seed} does too little");
        totals.merge(&report.totals);
    }
    assert!(totals.crashes >= SEEDS, "a crash a seed, on average");
    assert!(totals.partitions >= SEEDS, "a partition a seed, on average");
    assert!(totals.view_changes >= 2 * SEEDS, "two view changes a seed, on average");
    for (mark, count) in totals.coverage.iter() {
        let asked = matches!(mark.kind, "event" | "storage") && !SEEDLESS.contains(&mark.name);
        assert!(count > 0 || !asked, "no seed gets to {mark}");
    }
    let scenarios = marks::of_scenarios().expect("all scenarios pass");
    for row in marks::rows(&totals.coverage, &scenarios) {
        assert_eq!(row.fault(), None, "{}", row.mark);
    }
    for (name, _) in marks::EXPLAINED {
        assert!(
            totals.coverage.iter().any(|(mark, _)| mark.to_string() == *name),
            "{name} is explained, and is no mark"
        );
    }
}

/// A voter whose log is damaged where nobody has looked yet belongs to the next epoch, too, and another one
/// loses its disk. That is all that a group of four can bear.
#[test]
fn hidden_damage_counts_in_the_next_epoch() {
    let report = run(700_015_432, Options { changes: Some(true), ..Options::default() });
    assert_eq!(report.violation, None);
}

#[test]
fn same_seed_is_the_same_run() {
    for seed in 100..106 {
        let (once, twice) = (run(seed, Options::default()), run(seed, Options::default()));
        assert_eq!(once.trace_hash, twice.trace_hash, "seed {seed}");
        assert_eq!(once.totals, twice.totals, "seed {seed}");
        // Somebody who looks on changes nothing.
        let watched = run(seed, Options { telling: Telling::Details, ..Options::default() });
        assert_eq!(once.trace_hash, watched.trace_hash, "seed {seed}");
        assert_ne!(once.trace_hash, run(seed + 1000, Options::default()).trace_hash, "seed {seed}");
    }
}

#[test]
fn replicas_that_forget_hold_all_properties() {
    let mut recovered = 0;
    for seed in 300..310 {
        let report = run(seed, Options { view_durable: true, ..Options::default() });
        assert_eq!(report.violation, None, "seed {seed}, view-durable");
        recovered += report.totals.coverage.of("Recovered");
    }
    assert!(recovered >= 10, "logs are lost, and come back");
}

#[test]
fn a_replica_is_declared_lost_only_if_it_cannot_recover() {
    let options = Options { view_durable: true, too_many_losses: true, ..Options::default() };
    for seed in 400..415 {
        assert_eq!(run(seed, options).violation, None, "seed {seed}, with too many losses");
    }
    // Somebody would be given up too early, in one run of some five hundred: the range begins with one of
    // them, and has room for others.
    let mutations = Mutations::default().with(Mutation::CountFetching);
    let rash = Options { mutations, replicas: Some(3), ..options };
    let noticed = (759..1259).any(|seed| run(seed, rash).violation.is_some());
    assert!(noticed, "a replica is given up that recovers, and nobody notices");
}

#[test]
fn five_replicas_hold_all_properties() {
    for seed in 200..210 {
        let report = run(seed, Options { replicas: Some(5), ..Options::default() });
        assert_eq!(report.violation, None, "seed {seed} with five replicas");
    }
}

#[test]
fn a_wiped_founder_that_hears_its_group_before_it_is_bound_is_not_called_removed() {
    assert_eq!(run(900_001_385, Options::default()).violation, None);
}

#[test]
fn a_rolled_back_primary_that_installs_its_own_view_learns_the_commit_number() {
    assert_eq!(run(900_008_765, Options::default()).violation, None);
}

#[test]
fn a_replica_that_joins_is_not_drawn_into_a_group_of_wiped_founders() {
    assert_eq!(run(910_015_354, Options::default()).violation, None);
}

#[test]
fn a_primary_hands_over_to_an_older_binary_in_the_turn_that_chooses_it() {
    assert_eq!(run(912_270_715, Options::default()).violation, None);
}

#[test]
fn a_primary_is_not_idle_while_committed_operations_wait_to_be_applied() {
    assert_eq!(run(912_271_823, Options::default()).violation, None);
    assert_eq!(
        run(78_001_008, Options { changes: Some(true), ..Options::default() }).violation,
        None
    );
}

#[test]
fn late_registrations_do_not_keep_a_healed_group_from_finishing() {
    assert_eq!(run(910_009_671, Options::default()).violation, None);
}

#[test]
fn an_old_binary_seeds_a_group_that_it_can_run() {
    assert_eq!(run(912_272_755, Options::default()).violation, None);
}

#[test]
fn kept_entries_do_not_overfill_the_log_of_a_new_view() {
    assert_eq!(run(159, Options::default()).violation, None);
}

#[test]
#[ignore = "its seeds change: see .ci/run"]
fn fresh_seeds_hold_all_properties() {
    with_fresh_seeds(|first| {
        for seed in (first..).take(100) {
            assert_eq!(
                run(seed, Options::default()).violation,
                None,
                "see `vsr-test shrink --seed {seed}`"
            );
        }
    });
}
