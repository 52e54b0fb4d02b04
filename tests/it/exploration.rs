//! Searches the states of very small groups exhaustively, and checks that the search detects disabled rules.

use vsr_core::{Mutation, Mutations, RuleSwitch};
use vsr_test::explore::{Bounds, End, Report, explore, explore_damaged, explore_group};

fn small(operations: u32, views: u64, crashes: u32) -> Bounds {
    Bounds { operations, views, crashes, ..Bounds::default() }
}

fn search(bounds: Bounds) -> Report {
    explore(Bounds { states: 100_000, ..bounds })
}

#[test]
fn small_spaces_are_visited_to_their_end() {
    let spaces = [
        (small(1, 1, 1), 300),
        (small(0, 2, 1), 4_000),
        (Bounds { repeats: true, ..small(1, 1, 0) }, 1_000),
        (Bounds { repeats: true, ..small(0, 2, 0) }, 3_000),
        (Bounds { writes_at_once: true, ..small(1, 1, 2) }, 100),
    ];
    for (bounds, at_least) in spaces {
        let report = search(bounds);
        assert_eq!(report.end, End::Exhausted, "{bounds:?}: {report}");
        assert!(report.states >= at_least, "{bounds:?}: {report}");
    }
}

/// The log of one replica is enough for a view, also after the other has lost its own.
#[test]
fn half_of_a_group_of_two_starts_views_that_lose_nothing() {
    let bounds = Bounds { writes_at_once: true, ..small(1, 2, 1) };
    let report = explore_group(2, 1, bounds).expect("there are groups of two");
    assert_eq!(report.end, End::Exhausted, "{report}");
    assert!(report.states >= 1_000, "{report}");
    // Two quorums of one replica each have nobody in common.
    let mutations = Mutations::default().with(Mutation::HalfIsAQuorum);
    let report =
        explore_group(2, 0, Bounds { mutations, ..bounds }).expect("there are groups of two");
    assert_eq!(report.end, End::Violation, "{report}");
}

#[test]
fn damaged_states_lose_nothing() {
    let bounds = Bounds { writes_at_once: true, ..small(1, 2, 2) };
    let search = |replicas, losses, damages, bounds| {
        explore_damaged(replicas, losses, damages, bounds).expect("groups have that size")
    };

    let report = search(2, 0, 2, bounds);
    assert_eq!(report.end, End::Exhausted, "{report}");
    let report = search(3, 1, 2, bounds_to(bounds, 7));
    assert_eq!(report.end, End::Depth, "{report}");

    for switch in [RuleSwitch::CutLogAtRepair, RuleSwitch::LeadAlthoughDeclining] {
        let mutations = Mutations::default().with_switch(switch);
        let report = search(2, 0, 1, Bounds { mutations, ..bounds });
        assert_eq!(report.end, End::Violation, "{switch:?}: {report}");
    }
}

#[test]
fn a_search_is_deterministic() {
    let numbers = || {
        let report = search(small(0, 2, 1));
        (report.states, report.transitions, report.depth, report.replica_states, report.messages)
    };
    assert_eq!(numbers(), numbers());
}

#[test]
fn a_search_stops_at_its_depth_state_or_memory_limit() {
    let report = search(Bounds { depth: Some(5), ..small(2, 3, 1) });
    assert_eq!((report.end, report.depth), (End::Depth, 5));
    let report = explore(Bounds { states: 500, ..small(2, 3, 1) });
    assert_eq!(report.end, End::States);
    assert!((500..600).contains(&report.states), "{report}");
    let report = explore(Bounds { memory_mib: 0, ..small(2, 3, 1) });
    assert_eq!(report.end, End::Memory);
}

/// The shortest way to see that the rule is gone is at most as long as it was when this was written.
#[test]
fn planted_bugs_are_found() {
    let at_once = Bounds { writes_at_once: true, ..small(2, 3, 1) };
    let planted = [
        (Mutation::AcceptHigherPrepare, at_once, 7),
        (Mutation::ChooseLast, at_once, 5),
        (Mutation::InstallPartialView, at_once, 8),
        (Mutation::EagerView, at_once, 7),
        (Mutation::KeepLongerLog, at_once, 7),
        (Mutation::TruncateWhenAsking, at_once, 4),
        (Mutation::CommitOwnSuffix, at_once, 7),
        (Mutation::LowerCommit, at_once, 7),
        (Mutation::AcceptOldStartView, at_once, 6),
        (Mutation::ForgetSessions, at_once, 5),
        (Mutation::AckBeforePersisted, small(2, 3, 1), 3),
        (Mutation::OwnVoteBeforePersisted, small(2, 1, 1), 4),
        (Mutation::PrimaryResumes, small(2, 2, 1), 6),
        (Mutation::DoViewChangeBeforePersisted, small(2, 3, 1), 3),
    ];
    for (mutation, bounds, steps) in planted {
        let report = search(Bounds { mutations: Mutations::default().with(mutation), ..bounds });
        let counterexample =
            report.counterexample.unwrap_or_else(|| panic!("{} is not found", mutation.name()));
        assert!(counterexample.steps.len() <= steps, "{}:\n{counterexample}", mutation.name());
        assert!(
            search(bounds_to(bounds, counterexample.steps.len())).counterexample.is_none(),
            "found with the rule on"
        );
    }
}

/// As far as the counterexample, and no further.
#[test]
fn a_whole_change_of_members_is_searched() {
    let bounds = Bounds { change: true, ..small(0, 1, 0) };
    let report = search(bounds);
    assert_eq!((report.end, report.counterexample.is_none()), (End::Exhausted, true), "{report}");
    assert!(report.changed > 100, "{report}");
    for mutation in [Mutation::EnterWithoutLog, Mutation::ProposeBehindBoundary] {
        let mutations = Mutations::default().with(mutation);
        let report = search(Bounds { mutations, operations: 1, writes_at_once: true, ..bounds });
        assert_eq!(report.end, End::Violation, "{mutation:?}: {report}");
    }
}

fn bounds_to(bounds: Bounds, depth: usize) -> Bounds {
    Bounds { depth: Some(depth), ..bounds }
}
