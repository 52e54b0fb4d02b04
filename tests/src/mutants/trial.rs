//! One list of all switches with their scenarios: the [`MUTANTS`], and the [`RuleSwitch`]es that a [`Mutant`]
//! cannot name.

use super::{Kill, MUTANTS, Mutant};
use crate::disk::Switches;
use vsr_core::{
    Mutations,
    RuleSwitch::{self, *},
};

/// A switch that turns a rule off, and the scenario that must then fail.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Trial {
    /// The id of the rule.
    pub rule: &'static str,
    /// The name of the switch.
    pub switch: &'static str,
    /// The settings with only this switch set.
    pub off: Switches,
    /// A file in `tests/scenarios`, without its extension.
    pub scenario: &'static str,
    /// How the scenario must fail.
    pub kill: Kill,
}

impl From<&Mutant> for Trial {
    fn from(mutant: &Mutant) -> Self {
        let Mutant { rule, switch, killer, kill } = *mutant;
        Self { rule, switch: switch.name(), off: switch.off(), scenario: killer.name(), kill }
    }
}

/// Rule, switch, scenario, and the claim that becomes false.
const RULE_SWITCHES: &[(&str, RuleSwitch, &str, &str)] = &[
    (
        "R10",
        OrderHistoriesByEpoch,
        "second_restore_leaves_the_living_group_alone",
        "R1 status Normal",
    ),
    ("R10", ForceWithoutPredecessor, "forced_group_fences_the_old_majority", "R0 primary"),
    ("R15", ServeBesideRival, "two_forced_groups_wait_for_the_operator", "R0 unready Rival"),
    ("R15", StartInSecret, "seeds_on_three_machines_find_each_other", "R0 unready Rival"),
    ("R16", ServeFromFork, "rolled_back_sole_voter_stops", "R0 stopped Forked"),
    ("R16", ServeFromFork, "wiped_founder_of_a_grown_group_stops", "R0 stopped Forked"),
    ("R16", ServeFromFork, "rolled_back_quorum_stops", "R0 stopped Forked"),
    ("R17", OtherLogIsAlive, "acknowledgement_of_another_log_is_no_sign_of_life", "not R0 primary"),
    ("R11", SilenceIsPresence, "dead_voter_is_not_present_after_a_change", "c1 1 = nil"),
    ("R11", SilenceIsPresence, "dead_voter_is_not_present_after_an_idle_time", "c1 2 = 1"),
    ("R11", CountOpsOnly, "learner_without_the_bytes_is_not_promoted", "R0 epoch 1"),
    ("R11", ChangeWithoutLinks, "primary_is_not_removed_across_a_broken_link", "c1 1 = nil"),
    ("R12", HandOverToSilent, "idle_primary_does_not_hand_over_to_a_dead_voter", "R0 primary"),
    ("B14", SleepThroughTicks, "tick_of_an_idle_group_survives_its_primary", "R1 primary"),
    ("B18", AssumeLinks, "broken_link_between_backups_is_reported", "R0 survives 0"),
    (
        "P14",
        TellDigestsOnlyAtFirst,
        "restarted_replica_that_differs_is_told",
        "R2 stopped NotDeterministic",
    ),
    ("L4", AssumeResults, "results_wait_for_a_member_that_cannot_log_them", "R2 version 2"),
    ("L4", KeepRequests, "results_begin_with_a_version_and_a_snapshot", "R0 snapshot 4"),
    ("L5", LeadBesideOlderBinary, "newer_binary_hands_over_to_an_older_voter", "R2 primary"),
    ("E2", KeepNothingForAbsent, "restarted_member_needs_no_snapshot", "R2 snapshot 0"),
    ("E2", TakeAnySnapshot, "retry_does_not_start_a_second_transfer", "R2 snapshot 4"),
    ("B12", InstallAllThatWasKept, "kept_entries_do_not_overfill_a_log", "R2 log_ops 0"),
    (
        "B8",
        TrustOwnClock,
        "restarted_primary_does_not_jump_to_its_wrong_clock",
        "R1 time at most 10s",
    ),
    ("P6", HeldFillsQueue, "held_requests_give_way_to_the_missing_one", "c1 1 = 1"),
    ("P10", KeepOwnLimits, "newcomer_adopts_the_limits_of_its_group", "R1 sessions 2"),
    ("W1", SendBeyondWindow, "full_window_holds_entries_back", "not sent R0->R2 Prepare op9"),
    ("W2", RepeatAnswers, "repeated_request_does_not_restart_its_answer", "R0 resent 28"),
    ("W2", RepeatEntries, "late_entry_is_not_sent_again", "not sent R0->* Prepare"),
    ("W2", RepeatLogs, "large_log_is_sent_once", "not sent R2->R1 DoViewChange"),
    ("W2", RepeatRequests, "request_in_flight_is_not_forwarded_again", "not sent R1->R0 Request"),
    ("W3", IgnoreLostEntries, "receipt_shows_a_lost_entry", "c1 1 answered"),
    ("W3", IgnoreLostRequests, "lost_request_is_forwarded_again", "c1 1 answered"),
    ("W3", MarkOnce, "lost_mark_is_repeated", "c1 1 answered"),
    ("W5", OnePartPerRequest, "one_request_brings_the_whole_log", "R2 op 5"),
    ("W6", SegmentsAreNoLife, "slow_answer_outlasts_a_round_of_recovery", "R2 status Normal"),
    ("C19", WaitForSlowPrimary, "next_primary_that_is_behind_steps_aside", "R2 primary"),
    ("C19", WaitForSlowPrimary, "feed_to_the_next_primary_postpones_no_vote", "R2 primary"),
    ("C19", WaitForSlowPrimary, "next_primary_that_recovers_declines", "R2 primary"),
    ("G6", ExpireReadsInTouch, "read_outlasts_a_timeout_while_heartbeats_arrive", "c2 read 1 = 1"),
    ("R12", HandOverOnlyWhenCommitted, "hand_over_goes_ahead_of_slow_writes", "R1 primary"),
    ("W7", AssumeWindows, "rolled_back_binary_gets_whole_messages", "c1 5 answered"),
    ("F14", NoSnapshotOnRequest, "source_takes_a_snapshot_for_a_damaged_replica", "R1 ready"),
    ("F14", GapWaitsForState, "damaged_replica_fills_its_log_without_a_snapshot", "c1 3 = 3"),
    ("F14", RepairPostponesVote, "replica_votes_while_its_state_arrives", "R2 view 1"),
    ("C20", DeclineInSilence, "two_damaged_replicas_fetch_from_the_third", "R2 primary"),
    ("C20", LeaveInSilence, "last_older_binary_leaves_without_a_timeout", "c1 1 = nil"),
    ("C20", LeaveInSilence, "successor_is_not_one_that_is_shutting_down", "R2 primary"),
    ("R11", CountWhoDeclines, "last_state_is_not_removed", "R0 epoch 0"),
    ("C21", CountViewsThatWorked, "handovers_do_not_slow_the_next_view_change", "R2 primary"),
    ("L5", GiveWayToFormerPrimary, "earlier_release_leaves_without_a_timeout", "c1 1 = nil"),
    ("L5", HandOverInVain, "hand_over_to_a_newer_binary_is_refused", "R0 view 4294967296"),
    (
        "B8",
        SteerByOwnClock,
        "wrong_clock_that_leads_does_not_speed_up_the_time",
        "R0 time at most 299s",
    ),
    (
        "B8",
        SilenceConfirmsClock,
        "time_does_not_jump_without_a_second_clock",
        "R1 time at most 10s",
    ),
    (
        "B8",
        JumpBeforeReports,
        "clock_that_is_behind_does_not_hide_the_downtime",
        "R1 time at least 86400s",
    ),
    ("B19", SnapshotByIntervalAlone, "log_stays_within_its_memory", "c1 12 answered"),
];

/// The same for scenarios in which a checker notices first, with the name of its property.
const CHECKED_RULE_SWITCHES: &[(&str, RuleSwitch, &str, &str)] = &[
    ("R17", LeadFirstViewAgain, "rolled_back_primary_leads_no_view_twice", "J5 one primary"),
    ("R17", OfferSuspectLog, "rolled_back_primary_lets_the_others_choose_the_log", "J3 durability"),
    ("F13", ForgetLostLogView, "restart_during_recovery_from_a_rollback", "F4 record"),
    ("R14", TrustOldVersions, "old_version_report_does_not_count", "stop"),
    ("L1", ExecuteBeforeInherited, "new_primary_executes_after_the_inherited_log", "L results"),
    ("L2", KeepUnloggedResults, "results_that_were_not_logged_end_with_their_view", "L results"),
    ("L3", ExecutePastEviction, "request_behind_an_eviction_is_not_executed", "L results"),
    ("F14", GiveUpLogWithState, "damaged_replica_hands_its_log_to_one_that_lags", "J6 monotone"),
    ("F14", CutLogAtRepair, "repair_keeps_the_entries_above_the_snapshot", "J3 durability"),
    ("C20", LeadAlthoughDeclining, "two_damaged_replicas_fetch_from_the_third", "panic"),
];

/// Returns every switch with each of its scenarios.
pub fn trials() -> impl Iterator<Item = Trial> {
    let of = |rows: &'static [(&str, RuleSwitch, &str, &str)], kill: fn(&'static str) -> Kill| {
        rows.iter().map(move |&(rule, switch, scenario, how)| {
            let off = Mutations::default().with_switch(switch).into();
            Trial { rule, switch: switch.name(), off, scenario, kill: kill(how) }
        })
    };
    let switches = of(RULE_SWITCHES, Kill::Claim).chain(of(CHECKED_RULE_SWITCHES, Kill::Property));
    MUTANTS.iter().map(Trial::from).chain(switches)
}
