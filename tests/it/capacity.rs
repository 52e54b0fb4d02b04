//! The protocol on links and disks of a limited speed. `VSR_SEED` sets the first seed, and `VSR_SEEDS` their number.

use vsr_core::{Mutations, RuleSwitch};
use vsr_test::capacity::{Fault, Plan, run};

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().expect("it is a number"))
}

fn seeds() -> std::ops::Range<u64> {
    let first = variable("VSR_SEED").unwrap_or(0);
    first..first + variable("VSR_SEEDS").unwrap_or(20)
}

#[test]
fn outages_end_after_their_causes() {
    seeds().map(Plan::draw).for_each(check);
}

#[test]
fn outages_end_after_two_overlapping_faults() {
    seeds().map(Plan::draw_overlapping).for_each(check);
}

#[test]
fn seeds_that_have_found_faults_pass() {
    [226, 364, 375, 641, 670, 677].map(Plan::draw).into_iter().for_each(check);
    [37, 47, 65, 463, 556, 716].map(Plan::draw_overlapping).into_iter().for_each(check);
}

#[test]
fn a_backup_is_not_fed_by_two_replicas() {
    let outcome = run(&Plan::draw_overlapping(152)).unwrap();
    assert!(outcome.ratio() <= 1.1, "{outcome:?}");
}

/// The client's replica returns to a new view with 7 MB of requests.
#[test]
fn requests_that_have_waited_for_a_view_are_proposed_as_they_arrive() {
    let outcome = run(&Plan::draw_overlapping(361)).unwrap();
    assert!(outcome.outage_ms <= outcome.backlog_ms + 2500, "{outcome:?}");
}

#[test]
fn the_checks_of_views_and_reads_fail_without_their_rules() {
    let cases = [
        (47, RuleSwitch::WaitForSlowPrimary, "W view change"),
        (1, RuleSwitch::ExpireReadsInTouch, "W reads"),
    ];

    for (seed, switch, property) in cases {
        let mut plan = Plan::draw_overlapping(seed);
        plan.mutations = Mutations::default().with_switch(switch);
        assert_eq!(run(&plan).unwrap().check().unwrap_err().property, property);
    }
}

fn check(plan: Plan) {
    assert_eq!(run(&plan).and_then(|outcome| outcome.check()), Ok(()), "{plan:?}");
}

#[test]
fn each_check_fails_without_windows() {
    let mut stall = Plan::default();
    stall.requests = 1200;
    stall.load_ms = 10_000;
    stall.fault = Some(Fault::Stall);
    stall.fault_ms = 2000..3000;

    for (mut plan, property) in
        [(stall, "W latency"), (Plan::draw(5), "W outage"), (Plan::draw(6), "W copies")]
    {
        assert_eq!(run(&plan).unwrap().check(), Ok(()));

        plan.has_windows = false;
        assert_eq!(run(&plan).unwrap().check().unwrap_err().property, property);
    }
}

/// A backup misses 20 MB.
fn missed_log(megabits: u64, round_trip_ms: u64) -> Plan {
    let mut plan = Plan::default();
    plan.megabits = megabits;
    plan.round_trip_ms = round_trip_ms;
    plan.load_ms = 9000;
    plan.fault = Some(Fault::Cut(2));
    plan.fault_ms = 0..10_000;
    plan
}

#[test]
fn catching_up_takes_little_longer_than_the_link_needs() {
    for (megabits, state_bytes) in [(20, 20_000_000), (1000, 110_000_000)] {
        for round_trip_ms in [2, 150] {
            let log = missed_log(megabits, round_trip_ms);
            let mut snapshot = log.clone();
            snapshot.requests = 4;
            snapshot.state_bytes = state_bytes;
            snapshot.fault = Some(Fault::LostLog(2));

            for plan in [log, snapshot] {
                let outcome = run(&plan).unwrap();
                let expected = outcome.backlog_ms..=outcome.backlog_ms * 3 / 2 + 2000;
                assert!(expected.contains(&outcome.catch_up_ms), "{plan:?}: {outcome:?}");
                assert!(outcome.ratio() <= 1.3, "{plan:?}: {outcome:?}");
            }
        }
    }
}

#[test]
fn windows_do_not_slow_down_catching_up_under_loss() {
    for seed in 0..4 {
        let mut plan = missed_log(100, 2);
        plan.seed = seed;
        plan.loss_per_mille = 100;
        let with = run(&plan).unwrap().catch_up_ms;

        plan.has_windows = false;
        let without = run(&plan).unwrap().catch_up_ms;
        assert!(with <= without * 3 / 2, "seed {seed}: {with} ms against {without} ms");
    }
}

#[test]
fn an_import_fills_the_link() {
    for (round_trip_ms, percent) in [(30, 85), (150, 50)] {
        let mut plan = Plan::default();
        plan.megabits = 1000;
        plan.round_trip_ms = round_trip_ms;
        plan.requests = 2000;
        plan.request_bytes = 100_000;

        let outcome = run(&plan).unwrap();
        assert!(outcome.finish_ms <= 1600 * 100 / percent, "{plan:?}: {outcome:?}");
        assert!(outcome.ratio() <= 1.05, "{plan:?}: {outcome:?}");
    }
}
