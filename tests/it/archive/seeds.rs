//! A few seeds of the simulation, and the deliberate bugs that it must find.

use crate::{
    simulation::{Rule, explore, run},
    world::{Diary, Shop, Subject},
};
use vsr_replica::internal::bugs::{Bug, with_bug};

#[test]
fn a_state_machine_can_be_restored_through_troubles() {
    explore::<Diary>(6, &[]);
}

#[test]
fn actors_can_be_restored_through_troubles() {
    explore::<Shop>(3, &[]);
}

/// `first` finds the bug. The later seeds stand in if a change of the product moves the timing.
fn assert_found<S: Subject>(bug: Bug, rule: Rule, first: u64) {
    let breaks_rule = |seed: &u64| {
        let verdict = with_bug(bug, || run::<S>(*seed));
        verdict.is_err_and(|violation| violation.rule == rule)
    };

    let seed = (first..first + 100).find(breaks_rule);
    println!("{bug:?} is found by seed {}", seed.expect("no seed has found the bug"));
}

#[test]
fn an_uncommitted_entry_in_the_archive_is_found() {
    assert_found::<Diary>(Bug::ArchiveUncommitted, Rule::OnlyCommittedEntries, 34);
}

#[test]
fn a_restore_that_ignores_a_reconfiguration_is_found() {
    assert_found::<Diary>(Bug::IgnoreReconfiguration, Rule::ExactRestores, 1);
}

#[test]
fn a_marker_before_its_parts_is_found() {
    assert_found::<Diary>(Bug::WriteMarkerFirst, Rule::BasesHaveParts, 0);
}

#[test]
fn pruning_the_last_base_is_found() {
    assert_found::<Diary>(Bug::PruneLastBase, Rule::Retention, 1);
}

#[test]
fn an_attempt_before_its_effect_is_archived_is_found() {
    assert_found::<Shop>(Bug::SkipWaitForEffect, Rule::EffectsAreArchived, 0);
}

#[test]
fn an_attempt_before_its_announcement_is_archived_is_found() {
    assert_found::<Shop>(Bug::SkipWaitAfterAnnouncement, Rule::AnnouncementsAreArchived, 0);
}
