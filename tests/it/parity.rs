//! Checks that docs/parity.md lists every callback and function of the Elixir library, and that tests use
//! each equivalent.

use std::{collections::BTreeSet, fs, path::Path};

/// The callbacks and functions with which rows of the page begin, and tests of what stands for them here.
const PROOFS: &[(&str, &str)] = &[
    ("start_link", "defaults_are_valid"),
    ("start_link", "a_configuration_that_breaks_a_rule_starts_nothing"),
    ("init", "init_hands_over_the_log_and_the_group"),
    ("init", "an_init_that_fails_is_the_error_of_the_start"),
    ("init", "an_init_that_panics_is_the_error_of_the_start"),
    ("init", "an_init_that_never_returns_is_given_up_after_its_time"),
    ("handle_commit", "other_replies_stop_the_replica_that_gives_them"),
    ("handle_call", "a_call_is_answered_at_once_or_when_its_request_is_committed"),
    ("handle_call", "casts_and_infos_are_handled_in_the_order_of_their_sender"),
    ("{:reply, …}", "a_call_is_answered_later_from_another_callback"),
    ("{:reply, …}", "an_actor_that_stops_itself_hands_over_and_ends_well"),
    ("handle_continue", "continue_comes_before_everything_else"),
    ("handle_continue", "an_idle_actor_is_told_once_and_a_message_begins_the_wait_anew"),
    ("terminate", "a_shutdown_hands_over_then_ends_the_work_then_terminates"),
    ("terminate", "a_terminate_that_never_returns_is_given_up_after_its_time"),
    ("code_change", "another_version_is_told"),
    ("send_vsr", "an_actor_that_overrides_send_vsr_and_send_reply_needs_no_other_transport"),
    ("vsr_send", "an_actor_that_overrides_send_vsr_and_send_reply_needs_no_other_transport"),
    ("send_reply", "replies_of_ones_own_get_what_was_submitted_with_a_name"),
    ("monitor_node", "peers_that_go_down_and_come_back_are_reported_at_every_replica"),
    ("set_cluster", "it_joins_when_it_is_told_its_group_and_no_second_time"),
    ("set_cluster", "members_that_break_a_rule_are_refused_and_it_waits_on"),
    ("set_cluster", "a_log_that_is_set_before_is_the_one_it_starts_on"),
    ("dump", "a_dump_tells_what_is_under_way_and_can_be_written"),
    ("client_request", "what_one_task_submits_is_executed_in_that_order"),
    ("client_request", "what_a_partition_left_unknown_is_known_when_it_heals"),
];

/// The names of all tests below a directory.
fn tests_in(directory: &Path, found: &mut BTreeSet<String>) {
    for entry in fs::read_dir(directory).expect("the directory is there") {
        let path = entry.expect("it can be listed").path();
        if path.is_dir() {
            tests_in(&path, found);
        } else if path.extension().is_some_and(|ending| ending == "rs") {
            let text = fs::read_to_string(&path).expect("it was listed");
            let mut is_test = false;
            for line in text.lines().map(str::trim_start) {
                let function = line.strip_prefix("async ").unwrap_or(line).strip_prefix("fn ");
                if let Some((name, _)) = function.filter(|_| is_test).and_then(|line| line.split_once('(')) {
                    found.insert(name.to_owned());
                }
                is_test = line.starts_with("#[") && (is_test || line.contains("test"));
            }
        }
    }
}

#[test]
fn every_callback_of_the_original_has_a_row_and_tests() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let page = fs::read_to_string(root.join("docs/parity.md")).expect("the page is there");
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `")?.split(['`', '(', '/']).next());
    let mut proven: Vec<_> = PROOFS.iter().map(|(name, _)| *name).collect();
    proven.dedup();
    assert_eq!(rows.collect::<Vec<_>>(), proven);
    let mut tests = BTreeSet::new();
    for directory in ["tests/it", "vsr-actor/src", "vsr-actor/tests"] {
        tests_in(&root.join(directory), &mut tests);
    }
    for (name, proof) in PROOFS {
        assert!(tests.contains(*proof), "{name}: there is no test {proof}");
    }
}
