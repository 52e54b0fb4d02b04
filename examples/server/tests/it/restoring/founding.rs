//! Servers without data and without `--restore-from` found no empty group over an archive.

use super::group::{Group, IDS, LAST_TOTAL};

#[track_caller]
fn assert_names_both_ways(text: &str) {
    for way in ["start all servers with --restore-from", "give --archive another path"] {
        assert!(text.contains(way), "{way:?} is missing from {text}");
    }
}

#[test]
fn empty_servers_exit_and_another_archive_gives_an_empty_group() {
    let (mut group, _) = Group::lost();

    group.start_missing("--archive archive");
    for id in IDS {
        assert_names_both_ways(&group.await_refusal(id, "founds no empty group"));
    }
    group.assert_no_group();

    group.start_missing("--archive other");
    group.assert_one_group(0);
}

#[test]
fn empty_servers_with_auto_replace_wait_and_the_setting_restores_them() {
    let (mut group, _) = Group::lost();
    let flags = "--archive archive --auto-replace";

    group.start_missing(flags);
    for id in IDS {
        assert_names_both_ways(&group.await_reason(id, "another path"));
    }
    group.assert_no_group();

    group.start_missing(&format!("{flags} --restore-from archive"));
    group.assert_one_group(LAST_TOTAL);
}

#[test]
fn empty_servers_wait_until_they_can_see_that_their_archive_is_empty() {
    let mut group = Group::new();
    group.block("archive");

    group.start_missing("--archive archive --auto-replace");
    for id in IDS {
        group.await_reason(id, "founds no group before it has seen that its archive is empty");
    }

    group.unblock("archive");
    group.assert_one_group(0);
}

#[test]
#[ignore = "waits for the archive's retries: see the part `restores` of .ci/release"]
fn a_lost_disk_is_replaced_whether_its_server_reaches_the_archive_or_not() {
    let mut group = Group::new();
    group.live("--auto-replace");
    group.block("unreachable");

    let mut total = LAST_TOTAL;
    for (id, archive) in [(0, "archive"), (2, "unreachable")] {
        group.lose(id);
        group.start(id, &format!("--auto-replace --archive {archive}"));
        total = group.assert_one_group(total);
    }
}
