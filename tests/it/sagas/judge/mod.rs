//! Runs generated sagas through faults, and judges them by the books of a provider and a ledger.
//!
//! `VSR_SEED` sets the first seed, and `VSR_SEEDS` their number.

mod choices;
mod code;
mod deploys;
mod history;
mod operator;
mod program;
mod world;

use choices::Choices;
use history::{History, play};
use program::{Part::*, Program, catch};
use std::collections::{BTreeMap, VecDeque};
use vsr_actor::actors::{
    inject::{Clause, remove_clause},
    workflows::saga::Role,
};
use vsr_test_support::Random;

/// Plays all histories with up to this many faults, the shortest first.
fn explore(
    program: Program,
    faults_max: usize,
    only: &[&str],
) -> impl Iterator<Item = (String, History)> {
    let mut plans = VecDeque::from([Vec::new()]);
    std::iter::from_fn(move || {
        let plan = plans.pop_front()?;
        let has_room = plan.len() < faults_max;
        let history = play(&program, Choices::planned(plan), 1);
        if has_room {
            plans.extend(history.world.choices.successors(only));
        }
        Some((format!("{program:?}"), history))
    })
}

fn assert_right(histories: impl Iterator<Item = (String, History)>, expected: &[&str]) {
    let mut counts = BTreeMap::<_, u64>::new();
    for (name, History { world, situations }) in histories {
        assert!(
            world.violations.is_empty(),
            "{:?} in {name}, after {:#?}",
            world.violations,
            world.choices.faults
        );
        for situation in situations.into_iter().chain(["histories".into()]) {
            *counts.entry(situation).or_default() += 1;
        }
    }

    println!("{counts:?}");
    for situation in expected {
        assert!(counts.contains_key(*situation), "{situation} has not occurred");
    }
}

const COMMON: &[&str] = &[
    "completed",
    "failed",
    "cancelled",
    "Unknown",
    "Restored",
    "RaisesPrices",
    "AddsCatch",
    "AddsVoid",
];

#[test]
fn small_and_realistic_sagas_are_right_after_any_fault() {
    let small = program::single_parts().into_iter().map(|part| vec![part]);
    assert_right(
        small.chain(program::realistic()).flat_map(|program| explore(program, 1, &[])),
        COMMON,
    );
}

#[test]
#[ignore = "takes minutes: see .ci/release"]
fn all_pairs_of_parts_are_right_after_any_fault() {
    assert_right(program::pairs().into_iter().flat_map(|program| explore(program, 1, &[])), COMMON);
}

#[test]
#[ignore = "takes minutes: see .ci/release"]
fn small_sagas_are_right_after_any_two_faults() {
    let programs = [vec![Debit, Wire], vec![Charge, Approval], vec![catch(Authorise, &[Debit])]];
    assert_right(programs.into_iter().flat_map(|program| explore(program, 2, &[])), COMMON);
}

#[test]
fn a_saga_that_asks_is_right_after_any_deploy() {
    let faults = &["Refused", "FailsAfterActing", "RaisesPrices", "AddsCatch", "AddsVoid"];
    let programs = [vec![Debit, Charge], vec![Wire, Mail]];
    let histories = programs.into_iter().flat_map(|program| explore(program, 2, faults));
    assert_right(histories, &["a deploy during a question"]);
}

fn play_seed(seed: u64) -> (String, History) {
    let mut random = Random(seed);
    let program = program::draw(&mut random, 2);
    let replicas = random.pick(&[1, 1, 3]);
    let choices = Choices::drawn(random, seed.is_multiple_of(2));
    (format!("seed {seed}, {program:?}"), play(&program, choices, replicas))
}

/// After a restore, the operator takes a child's work back, and its committed parent starts it again.
#[test]
fn a_child_that_was_settled_after_a_restore_can_run_again() {
    assert_right([play_seed(459)].into_iter(), &["Restored", "NotDone"]);
}

#[test]
fn larger_sagas_from_seeds_are_right() {
    let variable =
        |name| std::env::var(name).ok().map(|value| value.parse::<u64>().expect("it is a number"));
    let first = variable("VSR_SEED").unwrap_or(0);
    let count = variable("VSR_SEEDS").unwrap_or(100);

    let histories = (first..first + count).map(play_seed);
    let all = [COMMON, &["NotDone", "AbortedAfterCommit"]].concat();
    assert_right(histories, if count < 100 { &[] } else { &all });
}

#[test]
fn the_judge_fails_without_any_one_clause() {
    use Clause::*;
    const BOOKS: &str = "wrong books";

    // The faults are named only to shorten the search.
    let cases: [(_, Program, &[&str], _); 24] = [
        (AskIfUnknown, vec![Debit, Wire], &["FailsAfterActing"], BOOKS),
        (VoidIfUnknown, vec![Authorise], &["Late", "Cancellation"], BOOKS),
        (VoidAfterSuccess, vec![catch(Authorise, &[Charge])], &["FailsAfterActing"], BOOKS),
        (RefuseDropping, vec![Mistake], &[], BOOKS),
        (TrustRefusals, vec![Wire], &["Refused"], "needless question"),
        (DoubtLateRejections, vec![Charge], &["Failover", "Rejected"], BOOKS),
        (RespectKeyLifetime, vec![Charge], &["FailsAfterActing"], BOOKS),
        (AbortIsFinal, vec![Swallow(vec![Debit, Wire])], &["Refused"], BOOKS),
        (RefuseLateCancellations, vec![Wire, Book], &["Cancellation"], "needless question"),
        (AskAfterCommit, vec![Wire, Debit], &["Refused"], BOOKS),
        (EndRetries, vec![Mail], &["RequestLost", "Cancellation"], "works after a cancellation"),
        (KeepTrying, vec![Wire], &["AnswerLost", "Cancellation"], "needless question"),
        (
            CancelChildren,
            vec![Child(Role::Undoable, vec![Mail, Charge])],
            &["Cancellation"],
            "works after a cancellation",
        ),
        (WaitUntilIdle, vec![Charge, Race(vec![Debit])], &["Slow"], "undoes with work in flight"),
        (
            UndoLastFirst,
            vec![Debit, Charge, Approval],
            &["Denies"],
            "undoes what standing work relies on",
        ),
        (AskIfUndoFails, vec![Charge, Approval], &["Denies", "Refused"], BOOKS),
        (RepeatWithSameKey, vec![Wire], &["Discard", "Retries"], BOOKS),
        (RetryWithNewKey, vec![Wire, Charge], &["Refused"], "retries a declined key"),
        (HoldAfterRestore, vec![Debit, Approval, Wire], &["Restore(4)"], BOOKS),
        (DoubtAfterRestore, vec![Charge, Approval, Wire], &["Restore(4)"], BOOKS),
        (CompareMessages, vec![Debit, Mail], &["RaisesPrices", "Refused"], BOOKS),
        (
            CompareMessages,
            vec![Child(Role::Undoable, vec![Charge]), Approval],
            &["RaisesPrices", "Denies"],
            BOOKS,
        ),
        (KeepQuestions, vec![Charge], &["Fails", "AddsVoid"], "stuck after a harmless deploy"),
        (ListUnknownWork, vec![Split], &["Fails", "FailsAfterActing"], "a question omits work"),
    ];

    for (clause, program, faults, violation) in cases {
        assert_right(explore(program.clone(), faults.len(), faults), &["histories"]);

        remove_clause(Some(clause));
        let is_found = explore(program, faults.len(), faults)
            .any(|(_, history)| history.world.violations.contains(violation));
        assert!(is_found, "without {clause:?}, no history has: {violation}");
        remove_clause(None);
    }
}
