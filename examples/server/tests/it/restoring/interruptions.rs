//! Servers are killed, or lose their directories, in the middle of a restore.
//!
//! `VSR_SEED` sets the first seed, and `VSR_SEEDS` their number. A seed repeats the faults, but not their exact moments.

use super::{
    group::{EARLY_TOTAL, FOUNDER, IDS},
    phases::{PHASES, Phase, Restore},
    sources::restore_in_order,
};
use std::{env, thread::sleep};
use vsr_test_support::Random;

const SEEDS: u64 = 40;
const START_OVER: &str = "empty all their data directories";

fn kill_in(phase: Phase, victim: usize) {
    let mut restore = Restore::held_in(phase, "");
    restore.group.kill(victim);
    restore.assert_completes();
}

/// A voter that loses its directory takes the majority with it. The group must then say how to start over.
fn empty_in(phase: Phase, victim: usize) {
    let mut restore = Restore::held_in(phase, "--auto-replace");
    restore.group.lose(victim);

    let was_voter = matches!((phase, victim), (Phase::OneLearner, 0) | (Phase::TwoVoters, 0 | 1));
    if !was_voter {
        return restore.assert_completes();
    }

    restore.release();
    let Restore { mut group, flags, .. } = restore;
    group.await_reason(victim, START_OVER);

    group.lose_all();
    group.start_missing(&flags.replace("--archive new", "--archive newer"));
    group.assert_one_group(EARLY_TOTAL);
}

#[test]
fn the_founder_answers_probes_while_it_restores() {
    let restore = Restore::held_in(Phase::Restoring, "");
    restore.group.await_reason(FOUNDER, "restoring the backup");
    restore.assert_completes();
}

#[test]
fn the_founder_is_killed_while_it_restores() {
    kill_in(Phase::Restoring, FOUNDER);
}

#[test]
fn the_founder_is_killed_as_one_of_two_voters() {
    kill_in(Phase::TwoVoters, FOUNDER);
}

#[test]
fn a_learner_loses_its_directory() {
    empty_in(Phase::OneLearner, 1);
}

#[test]
fn the_founder_loses_its_directory_and_restores_no_second_group() {
    empty_in(Phase::OneLearner, FOUNDER);
}

#[test]
fn an_unfinished_restore_refuses_another_moment() {
    let mut restore = Restore::held_in(Phase::OneLearner, "");
    let group = &mut restore.group;
    group.await_reason(FOUNDER, "has not asked to join yet");

    group.kill(FOUNDER);
    group.start(FOUNDER, "--archive new --restore-from archive");
    group.await_refusal(FOUNDER, "unfinished restore with other settings");

    restore.assert_completes();
}

#[test]
#[ignore = "takes minutes: see the part `restores` of .ci/release"]
fn every_server_is_killed_in_every_phase() {
    in_every_phase(kill_in);
}

#[test]
#[ignore = "takes minutes: see the part `restores` of .ci/release"]
fn every_directory_is_emptied_in_every_phase() {
    in_every_phase(empty_in);
}

fn in_every_phase(fault: fn(Phase, usize)) {
    for phase in PHASES {
        for victim in IDS {
            println!("server {victim} in the phase {phase:?}");
            fault(phase, victim);
        }
    }
}

#[test]
#[ignore = "repeats shorter tests: see the part `restores` of .ci/release"]
fn the_servers_start_in_the_remaining_orders() {
    [[0, 1, 2], [1, 0, 2], [1, 2, 0], [2, 0, 1]].into_iter().for_each(restore_in_order);
}

#[test]
#[ignore = "takes minutes: see the part `restores` of .ci/release"]
fn servers_are_killed_at_seeded_moments() {
    let variable = |name| env::var(name).ok().map(|number| number.parse::<u64>().expect(name));
    let first = variable("VSR_SEED").unwrap_or(0);

    for seed in first..first + variable("VSR_SEEDS").unwrap_or(SEEDS) {
        println!("seed {seed}");
        kill_at_random(&mut Random(seed));
    }
}

fn kill_at_random(random: &mut Random) {
    let phase = random.pick(&PHASES);
    let mut restore = Restore::held_in(phase, random.pick(&["", "--auto-replace"]));

    for _ in 0..=random.below(5) {
        restore.release();

        // A server that waits looks again each second, and one that has just started acts within milliseconds.
        let bound = random.pick(&[50, 300, 1200]);
        sleep(random.millis(bound));

        let victims = 1 + random.below(7);
        IDS.into_iter().filter(|id| victims & (1 << id) != 0).for_each(|id| restore.group.kill(id));
    }
    restore.assert_completes();
}
