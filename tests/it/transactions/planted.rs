//! Switches off each rule and the cure of each trap, and requires that the judge fails.

use crate::{
    hangs::{self, Delay},
    history,
    judge::Verdict,
    stage::Situations,
};
use vsr_actor::actors::inject::{Bug, Clause, remove_clause};

/// A bug must be found within this many seeds.
const SEEDS_MAX: u64 = 30;

/// The ways in which a handler's wrong result first shows. A callee that commits against the rules has no cause.
const WRONG_RESULT: &[&str] = &[
    "reply",
    "actors",
    "effects",
    "messages",
    "dead letters",
    "reason of a dead letter",
    "handler without a cause",
];

/// The ways in which a start of a taken key first shows.
const WRONG_START: &[&str] = &["reply", "actors", "payouts", "turns", "payout without a cause"];

#[track_caller]
fn assert_violated(properties: &[&str], play: impl Fn(u64) -> Verdict<Situations>) {
    let is_found = (0..SEEDS_MAX).any(|seed| {
        let Err(found) = play(seed) else { return false };
        println!("seed {seed}: {}", found.property);
        properties.contains(&found.property)
    });
    assert!(is_found, "no seed violates one of {properties:?}");
}

#[track_caller]
fn assert_found(bug: Bug, properties: &[&str]) {
    assert_violated(properties, |seed| history::play(seed, Some(bug)));
}

#[track_caller]
fn assert_found_on_threads(bug: Bug, delay: Delay, properties: &[&str]) {
    assert_violated(properties, |seed| hangs::play(seed, &[delay], Some(bug)));
}

#[test]
fn a_refusal_that_commits_is_found() {
    assert_found(Bug::CommitRefusal, WRONG_RESULT);
}

#[test]
fn a_refusal_that_its_key_forgets_is_found() {
    assert_found(Bug::ForgetRefusalKey, &["second run of a call"]);
}

#[test]
fn a_callee_that_misses_earlier_changes_is_found() {
    assert_found(Bug::InvokeStaleActor, WRONG_RESULT);
}

#[test]
fn a_nested_refusal_that_keeps_its_callees_is_found() {
    assert_found(Bug::KeepNestedChanges, WRONG_RESULT);
}

#[test]
fn a_caught_failure_is_found() {
    assert_found(Bug::CatchFailure, WRONG_RESULT);
}

#[test]
fn re_entrancy_is_found() {
    assert_found(Bug::AllowReentry, WRONG_RESULT);
}

#[test]
fn an_invocation_of_a_deleted_actor_is_found() {
    assert_found(Bug::InvokeDeleted, WRONG_RESULT);
}

#[test]
fn a_refusal_without_its_dead_letter_is_found() {
    assert_found(Bug::DropUnheardRefusal, &["dead letters"]);
}

#[test]
fn a_transaction_without_limits_is_found() {
    assert_found(Bug::UnlimitedTransaction, WRONG_RESULT);
}

#[test]
fn a_cancelled_timer_that_fires_is_found() {
    assert_found(Bug::FireStaleTimer, &["replica stopped", "handler without a cause"]);
}

#[test]
fn a_wrong_order_of_outputs_is_found() {
    assert_found(Bug::EmitByActor, &["effects", "events", "messages", "actors"]);
}

#[test]
fn a_read_error_that_fails_a_transaction_is_found() {
    assert_found(Bug::FailAtUnreadCallee, WRONG_RESULT);
}

#[test]
fn a_skipped_undo_action_is_found() {
    assert_found(Bug::InvocationIsNoChange, &["undo"]);
}

#[test]
fn half_of_a_transaction_in_a_feed_batch_is_found() {
    assert_found(Bug::SplitFeedBatch, &["half in a feed batch"]);
}

#[test]
fn a_start_that_takes_a_kept_key_is_found() {
    assert_found(Bug::StartKeptKey, WRONG_START);
}

#[test]
fn a_forgotten_table_of_keys_is_found() {
    assert_found(Bug::ForgetKeyTable, WRONG_START);
}

#[test]
fn a_start_that_overtakes_a_queued_one_is_found() {
    assert_found(Bug::OvertakeStart, WRONG_START);
}

#[test]
fn a_repeated_start_without_its_dead_letter_is_found() {
    assert_found(Bug::DropRepeatedStart, &["dead letters of starts"]);
}

#[test]
fn an_existence_that_misses_earlier_changes_is_found() {
    assert_found(Bug::ExistsAsBefore, WRONG_RESULT);
}

#[test]
fn an_outcome_that_expires_is_found() {
    remove_clause(Some(Clause::KeepOutcomes));
    assert_violated(&["lookup"], |seed| history::play(seed, None));
    remove_clause(None);
}

#[test]
fn a_hang_that_runs_again_is_found() {
    assert_found_on_threads(Bug::NameCalleeByMessage, Delay::CalleeHangs, &["missing timeout"]);
}

#[test]
fn a_timeout_that_each_callee_restarts_is_found() {
    assert_found_on_threads(Bug::RestartTimeout, Delay::SlowInSum, &["missing timeout"]);
}

#[test]
fn a_handler_that_is_blamed_for_the_disk_is_found() {
    assert_found_on_threads(Bug::TimeCalleeRead, Delay::SlowDisk, &["reply", "strikes"]);
}
