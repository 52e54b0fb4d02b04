//! Runs generated sagas through faults, and judges them by the books of a provider and a ledger.
//!
//! `VSR_SEED` sets the first seed, and `VSR_SEEDS` their number.

mod choices;
mod code;
mod deletions;
mod deploys;
mod disasters;
mod expiry;
mod group;
mod history;
mod ledger;
mod losses;
mod operator;
mod program;
mod records;
mod recovery;
mod teller;
mod world;

use choices::Choices;
use disasters::Sequel;
use history::{History, play};
use program::{Part::*, Program, catch};
use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};
use vsr_actor::actors::{
    inject::{Bug, Clause, remove_clause, with_bug},
    workflows::saga::Role,
};
use vsr_test_support::Random;

/// The number of seeds, unless `VSR_SEEDS` sets it.
const SEEDS: u64 = 100;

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
            "{:?} in {name}, with {:?}, after {:#?}",
            world.violations,
            world.choices.circumstances,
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
    "a possible loss",
    "AfterExpiry",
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
    // A deletion cuts a history short, so only a third of the seeds have any.
    let has_deletions = seed % 3 == 2;

    let mut random = Random(seed);
    let program = if has_deletions {
        program::draw_batch(&mut random)
    } else {
        program::draw(&mut random, 2)
    };
    let replicas = random.pick(&[1, 1, 3]);

    let mut choices = Choices::drawn(random, seed.is_multiple_of(2));
    choices.has_incidents = !seed.is_multiple_of(3);
    choices.has_deletions = has_deletions;
    (format!("seed {seed}, {program:?}"), play(&program, choices, replicas))
}

/// After a restore, the operator takes a child's work back, and its committed parent starts it again.
#[test]
fn a_child_that_was_settled_after_a_restore_can_run_again() {
    assert_right([play_seed(459)].into_iter(), &["Restored", "NotDone"]);
}

fn seeds() -> Range<u64> {
    let variable =
        |name| std::env::var(name).ok().map(|value| value.parse::<u64>().expect("it is a number"));
    let first = variable("VSR_SEED").unwrap_or(0);
    first..first + variable("VSR_SEEDS").unwrap_or(SEEDS)
}

/// A few seeds cannot meet every situation.
fn assert_seeds_are_right(play: impl Fn(u64) -> (String, History), expected: &[&str]) {
    let has_enough = seeds().count() as u64 >= SEEDS;
    assert_right(seeds().map(play), if has_enough { expected } else { &[] });
}

#[test]
fn larger_sagas_from_seeds_are_right() {
    let all =
        [COMMON, &["NotDone", "AbortedAfterCommit", "a deleted root", "a deleted child"]].concat();
    assert_seeds_are_right(play_seed, &all);
}

fn play_recovery(seed: u64, sequel: Sequel) -> (String, History) {
    let mut random = Random(seed);
    let program = if seed.is_multiple_of(3) {
        let mut programs = program::realistic();
        programs.swap_remove(random.below(programs.len() as u64) as usize)
    } else {
        program::draw(&mut random, 2)
    };
    let replicas = random.pick(&[1, 1, 3]);

    // Only a history without other faults shows whether a question after a rewind is needless.
    let mut choices = match seed % 4 {
        0 => Choices::faultless(random),
        rest => Choices::drawn(random, rest != 1),
    };
    choices.has_incidents = seed.is_multiple_of(5);
    (format!("seed {seed}, {program:?}"), disasters::play(&program, choices, replicas, sequel))
}

#[test]
fn sagas_are_right_after_disasters_and_rewinds() {
    let expected = [
        "Disaster with ArchiveFirst",
        "Disaster with EffectsFirst",
        "RewindBeforeStart with ArchiveFirst",
        "RewindAfterStart with EffectsFirst",
        "a shown payment",
        "an unknown payment",
        "a stand-in",
        "a catch-up",
        "another catch-up",
        "Restored",
        "RaisesPrices",
        "cancelled",
    ];
    assert_seeds_are_right(|seed| play_recovery(seed, Sequel::Recorded), &expected);
}

/// Returns that seed. `hint` only shortens the search, so it need not change with the draws.
fn assert_found_by_a_seed(
    play: impl Fn(u64) -> (String, History),
    switch: &str,
    hint: u64,
    violation: &str,
) -> u64 {
    let seed = (hint..SEEDS).chain(0..hint).find(|seed| {
        let (_, history) = play(*seed);
        history.world.violations.contains(violation)
    });
    let seed = seed.unwrap_or_else(|| panic!("{switch}, no seed has: {violation}"));
    println!("{switch}, seed {seed} has: {violation}");
    seed
}

#[test]
fn the_seeds_find_each_hidden_outcome_and_loss() {
    use Clause::*;

    let cases = [
        (KeepOutcomes, 0, "forgets a status"),
        (KeepOutcomes, 0, "a parent misses an outcome"),
        (DeletedIsUnknown, 5, "a deleted saga seems to have failed"),
        (AskIfChildIsGone, 29, "takes a deleted child for failed"),
        (AskIfChildIsGone, 7, "takes an expired child for failed"),
        (MarkFailedCalls, 59, "hides a failed handler"),
        (MarkChangingRefusals, 16, "hides a changing refusal"),
        (KeepPossibleLosses, 16, "a possible loss expires"),
    ];
    for (clause, hint, violation) in cases {
        remove_clause(Some(clause));
        assert_found_by_a_seed(play_seed, &format!("without {clause:?}"), hint, violation);
        remove_clause(None);
    }
}

#[test]
fn the_seeds_find_each_bug_that_frees_a_key() {
    let cases = [
        (Bug::ForgetKeyTable, "works after its expiry"),
        (Bug::StartKeptKey, "a transaction takes a taken key"),
    ];
    for (bug, violation) in cases {
        with_bug(bug, || assert_found_by_a_seed(play_seed, &format!("with {bug:?}"), 0, violation));
    }
}

/// Its debit can be refused after the restore, although the wire is paid. Few larger sagas meet that.
fn play_payout(seed: u64) -> (String, History) {
    let choices = Choices::drawn(Random(seed), false);
    (format!("seed {seed}"), disasters::play(&[Debit, Wire], choices, 1, Sequel::Recorded))
}

#[test]
fn the_seeds_find_a_saga_that_ignores_its_lost_run() {
    use Clause::*;

    let play_larger: fn(_) -> _ = |seed| play_recovery(seed, Sequel::Recorded);
    let cases = [
        (AskUnderLostKey, play_larger, 73, "pays twice"),
        (AskUnderLostKey, play_larger, 36, "refunds by mistake"),
        (KeepToRecord, play_payout, 0, "wrong books"),
    ];
    for (clause, play, hint, violation) in cases {
        remove_clause(Some(clause));
        let seed = assert_found_by_a_seed(play, &format!("without {clause:?}"), hint, violation);
        remove_clause(None);
        assert_right([play(seed)].into_iter(), &["a catch-up"]);
    }
}

#[test]
fn the_seeds_find_a_restore_that_records_nothing() {
    for (hint, violation) in [(2, "hides a lost payment"), (10, "pays twice")] {
        let play = |seed| play_recovery(seed, Sequel::Ignored);
        assert_found_by_a_seed(play, "without a provenance", hint, violation);
    }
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
