//! Checks that `ActorSimulation` accepts the actor layer, reaches the situations that it draws, and finds
//! planted bugs.

mod bank;
mod indexes;
mod mistakes;
mod transactions;

use bank::{OldBank, Vault, is_sound, request, simulation};
use std::env;
use vsr_actor::actors::{
    Actors,
    inject::{Bug, with_bug},
};
use vsr_test::{ActorRequest, ActorSimulation, Failure, Faults, Report};

/// A planted bug must be found within this many seeds.
const SEEDS_MAX: u64 = 40;

fn assert_occurred(report: &Report, situations: &[&str]) {
    let missing: Vec<_> =
        situations.iter().filter(|it| !report.situations.contains_key(*it)).collect();
    assert!(missing.is_empty(), "{missing:?} did not occur: {:#?}", report.situations);
}

#[track_caller]
fn assert_failure(result: Result<Report, Failure>, property: &str, text: &str) -> Failure {
    let failure = result.expect_err("the bug is found");
    assert!(failure.property == property && failure.what.contains(text), "{failure}");
    assert_eq!(failure.again, None, "the seed fails the same way again");
    failure
}

#[track_caller]
fn assert_found(bug: Bug, property: &str, text: &str) {
    assert_failure(with_bug(bug, || simulation(1).seeds(SEEDS_MAX).run()), property, text);
}

#[test]
fn correct_actors_pass_and_every_situation_occurs() {
    let report = simulation(1).invariant(is_sound).seeds(40).run().unwrap();
    assert!(report.crashes > 0 && report.view_changes > 0 && report.snapshots_installed > 0);
    let requests =
        ["request repeated", "request panicked", "request overloaded", "request refused"];
    let messages = ["message delivered", "dead letter retried", "dead letter discarded"];
    let timers =
        ["timers with equal due times", "timer replaced", "timer cancelled", "actor deleted"];
    let attempts =
        ["attempt failed", "attempt hung", "effect run twice", "second result of an effect"];
    let operators = ["effect given up", "effect discarded", "effects held", "actor too large"];
    let watchers = ["event seen", "progress seen", "watcher moved", "watcher dropped by its feed"];
    let resets = ["watcher too slow", "watcher reset by a restore"];
    let outages =
        ["receiver down", "actor waits", "attempt announced", "force with uncommitted effects"];
    let commands =
        ["effects held by an operator", "attempt aborted", "effect cancelled", "timer repeated"];
    let checkpoints =
        ["checkpoint flushed", "checkpoint failed", "checkpoint met a full disk", "read failed"];
    let copies = [
        "crash during a checkpoint",
        "crash after a checkpoint",
        "transfer from disk",
        "backup from disk",
    ];
    assert_occurred(&report, &[outages, commands, checkpoints, copies].concat());
    assert_occurred(
        &report,
        &[&requests[..], &messages, &timers, &attempts, &operators, &watchers, &resets].concat(),
    );
}

/// Few seeds draw so low a limit by themselves.
#[test]
#[ignore = "slow"]
fn many_seeds_pass_while_dead_letters_pause_the_deliveries() {
    let crowded = simulation(1).invariant(is_sound).limits(|_, limits| limits.dead_letters_max = 1);
    assert_occurred(&crowded.seeds(48).run().unwrap(), &["deliveries paused"]);
}

#[test]
fn an_added_field_and_an_added_message_pass_near_the_size_limit() {
    let upgrade = simulation(1).upgraded_from(OldBank::default).invariant(is_sound).seeds(8);
    let report = upgrade
        .limits(|random, limits| limits.state_bytes_max = random.range(40, 70))
        .run()
        .unwrap();
    assert!(report.change_overs > 0);
    assert_occurred(&report, &["actor too large", "restore"]);
}

#[test]
fn a_group_of_format_1_is_switched() {
    let report =
        simulation(1).switched_from(OldBank::default).invariant(is_sound).seeds(24).run().unwrap();
    assert!(report.change_overs > 0);
}

#[test]
fn a_reply_that_another_binary_stored_in_format_1_is_a_valid_repeat() {
    simulation(3162).switched_from(OldBank::default).invariant(is_sound).seeds(1).run().unwrap();
}

/// A runner starts on a state that was just restored. Without its time, a backoff would last for decades.
#[test]
fn a_backoff_ends_after_a_restart_from_a_checkpoint() {
    simulation(1014).seeds(1).run().unwrap();
}

/// Runs 100 seeds, or as many as `ACTOR_SEEDS` says.
fn run_many(simulation: ActorSimulation<bank::Types, 1>) {
    let seeds = env::var("ACTOR_SEEDS").map_or(100, |seeds| seeds.parse().unwrap());
    let report = simulation.invariant(is_sound).seeds(seeds).run().unwrap();
    println!("{report}; {} upgrades\n{:#?}", report.change_overs, report.situations);
}

#[test]
#[ignore = "slow"]
fn many_seeds_pass() {
    run_many(simulation(1000));
}

#[test]
#[ignore = "slow"]
fn many_seeds_pass_with_an_upgrade() {
    run_many(simulation(2000).upgraded_from(OldBank::default));
}

#[test]
#[ignore = "slow"]
fn many_seeds_pass_with_a_switch_from_format_1() {
    run_many(simulation(3000).switched_from(OldBank::default));
}

#[test]
#[ignore = "its seeds change: see .ci/run"]
fn fresh_seeds_pass() {
    crate::fresh_seeds::with_fresh_seeds(|first| {
        simulation(first).invariant(is_sound).seeds(12).run().unwrap();
        simulation(first + 12)
            .upgraded_from(OldBank::default)
            .invariant(is_sound)
            .seeds(8)
            .run()
            .unwrap();
    });
}

#[test]
fn a_seed_gives_the_same_run_again() {
    assert_eq!(simulation(7).run(), simulation(7).run());
}

#[test]
fn a_doubled_delivery_is_found() {
    assert_found(Bug::DoubleDelivery, "delivery", "twice or out of order");
}

#[test]
fn a_queue_that_does_not_drain_is_found() {
    assert_found(Bug::ForgetQueue, "drain", "messages");
}

#[test]
fn a_lost_timer_is_found() {
    assert_found(Bug::LoseTimer, "timer", "");
}

#[test]
fn an_early_timer_is_found() {
    assert_found(Bug::FireEarly, "timer", "early");
}

/// They are patched, also while they are only on disk.
#[test]
fn large_actors_pass() {
    let large = |random: &mut vsr_test::Prng, client| match random.below(4) {
        0 => bank::large_note(random),
        _ => request(random, client),
    };
    simulation(1).workload(large).invariant(is_sound).seeds(12).run().unwrap();
}

#[test]
fn mistakes_of_actors_on_disk_are_found() {
    assert_found(Bug::ReadErrorIsNewActor, "results", "differs from the copy in memory");
    assert_found(Bug::ForgetStoredTimers, "results", "but a timer is due");
    assert_found(Bug::SkipStoredEvents, "watch", "skipped the event");
    assert_found(Bug::ForgetDeletion, "results", "differs from the copy in memory");
}

#[test]
fn a_skipped_event_is_found() {
    assert_found(Bug::SkipEvent, "watch", "skipped the event");
}

#[test]
fn effects_that_are_not_held_after_a_restore_are_found() {
    assert_found(Bug::RunAfterRestore, "effect", "effects_held is false");
}

#[test]
fn a_second_result_of_an_effect_is_found() {
    assert_found(Bug::DeliverSecondResult, "delivery", "FinishEffect");
}

#[test]
fn a_key_that_names_two_effects_after_a_force_is_found() {
    // The same bug also misleads watchers, which some seeds notice first. Few seeds find it, so the search
    // starts at one that is known to.
    let mut failures = (89..400)
        .filter_map(|seed| with_bug(Bug::KeepEra, || simulation(seed).seeds(1).run()).err());
    assert!(failures.any(|it| it.what.contains("two effects have the key")));
}

#[test]
fn a_message_that_overtakes_a_waiting_one_is_found() {
    assert_found(Bug::OvertakeWaiting, "delivery", "twice or out of order");
}

#[test]
fn a_command_that_ends_the_backoff_of_other_effects_is_found() {
    assert_found(Bug::ForgetBackoff, "effect", "before the end of its backoff");
}

#[test]
fn a_size_limit_in_encoded_bytes_is_found_in_format_1() {
    let upgrade = || simulation(1).switched_from(OldBank::default).seeds(SEEDS_MAX).run();
    assert_failure(with_bug(Bug::LimitEncodedBytes, upgrade), "determinism", "");
}

#[test]
fn a_broken_invariant_names_its_seed_and_its_request() {
    let result = ActorSimulation::new(5, Actors::<Vault>::default)
        .workload(|_, _| ActorRequest::new::<Vault>("gold", 17))
        .invariant(|bank| bank.get::<Vault>("gold").map_or(Ok(()), |_| Err("it exists".into())))
        .run();
    let failure = assert_failure(result, "invariant", r#"vault "gold" 17: it exists"#);
    assert!(failure.seed == 5 && failure.replay.starts_with("VSR_SEED=5 cargo test"), "{failure}");
}

#[test]
fn an_effect_without_an_outcome_is_reported() {
    let result = ActorSimulation::new(1, Actors::<bank::Types, 1>::default).workload(request).run();
    assert_failure(result, "panic", "has no simulated outcome");
}

#[test]
fn no_message_fails_without_panics_and_with_the_default_limits() {
    let calm = simulation(1).without_panics().limits(|_, limits| *limits = Default::default());
    let report = calm.faults(Faults::none()).replicas(5).clients(2).seeds(2).run().unwrap();
    assert!(!report.situations.contains_key("dead letter") && report.crashes == 0, "{report:?}");
}
