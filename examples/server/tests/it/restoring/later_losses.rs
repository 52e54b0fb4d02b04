//! The setting stays after the restore, and the group restarts, loses disks, or meets a member of the lost group.

use super::group::{EARLY_TOTAL, FOUNDER, Group, LAST_TOTAL};
use crate::process::await_output;
use std::fs;

/// Returns the word that follows `start` in an error, without its punctuation.
fn advised<'a>(start: &str, error: &'a str) -> &'a str {
    let rest = error.split_once(start).expect(error).1;
    rest.split_whitespace().next().unwrap().trim_end_matches([',', '.', ':'])
}

/// Restores the group, lets it archive more, and loses it again. Returns its total and its line.
fn restore_and_lose(group: &mut Group, flags: &str, total: u64) -> (u64, String) {
    group.start_missing(flags);
    let total = group.assert_one_group(total);
    let line = group.await_archived().line;

    group.lose_all();
    (total, line)
}

#[track_caller]
fn refusal(group: &mut Group, flags: &str, text: &str) -> String {
    group.start_missing(flags);
    let error = group.await_refusal(FOUNDER, text);

    group.assert_no_group();
    error
}

#[test]
fn restarts_and_single_lost_disks_keep_the_later_data() {
    let (mut group, moment) = Group::lost();
    let flags = format!(
        "--auto-replace --archive archive --restore-from archive --restore-until {}",
        moment.time
    );
    group.start_missing(&flags);
    let mut total = group.assert_one_group(EARLY_TOTAL);

    group.kill_all();
    group.start_missing(&flags);
    total = group.assert_one_group(total);
    await_output(&[group.server(FOUNDER)], "--restore-from is ignored");

    for id in [FOUNDER, 2] {
        group.lose(id);
        group.start(id, &flags);
        total = group.assert_one_group(total);
    }

    group.kill_all();
    group.start_missing("--archive archive");
    group.assert_one_group(total);
}

#[test]
fn without_auto_replace_a_lost_disk_waits_for_the_command_that_it_names() {
    let (mut group, _) = Group::lost();
    let flags = "--restore-from archive";
    group.start_missing(flags);
    let mut total = group.assert_one_group(LAST_TOTAL);

    for (id, others) in [(FOUNDER, [1, 2]), (2, [0, 1])] {
        group.lose(id);
        group.start(id, flags);

        let change = format!("replace {id} {id}");
        group.await_reason(id, &format!("members {change}"));
        group.site.members(&change, &others.map(|other| group.server(other)));
        total = group.assert_one_group(total);
    }
}

#[test]
fn a_second_loss_of_all_disks_goes_back_to_no_earlier_point_of_the_archive() {
    let (mut group, moment) = Group::lost();
    let flags = "--archive archive --restore-from archive";
    let until = format!("--restore-until {}", moment.time);
    let (total, line) = restore_and_lose(&mut group, &format!("{flags} {until}"), EARLY_TOTAL);

    for leftover in [&until, ""] {
        let error =
            refusal(&mut group, &format!("{flags} {leftover}"), "must name one of the lines");
        assert!(advised("written last is ", &error).ends_with(&line), "{error}");
    }

    let error = refusal(&mut group, &format!("{flags}/{} {until}", moment.line), "would drop");
    let newest = advised("set --restore-from to ", &error);
    refusal(
        &mut group,
        &format!("--archive archive --restore-from {newest} {until}"),
        "--restore-until",
    );

    group.start_missing(&format!("--archive archive --restore-from {newest}"));
    group.assert_one_group(total);
}

#[test]
fn a_leftover_time_is_refused_after_the_lost_line_is_forgotten() {
    let (mut group, moment) = Group::lost();
    let flags = format!("--archive archive --restore-from archive --restore-until {}", moment.time);
    let (total, _) = restore_and_lose(&mut group, &flags, EARLY_TOTAL);
    group.site.ok(&format!("archive forget {} --from archive --yes", moment.line));

    refusal(&mut group, &flags, "--restore-until");

    group.start_missing("--archive archive --restore-from archive");
    group.assert_one_group(total);
}

#[test]
fn a_leftover_operation_is_refused_without_the_advice_to_restore_the_beginning() {
    let (mut group, moment) = Group::lost();
    let until = format!("--restore-until {}", moment.op);
    let flags = "--archive archive --restore-from archive";
    let (_, line) = restore_and_lose(&mut group, &format!("{flags} {until}"), EARLY_TOTAL);

    refusal(&mut group, &format!("{flags}/{line} {until}"), "probably left from that restore");
}

#[test]
fn a_later_line_that_has_a_log_but_no_base_yet_refuses_a_leftover_setting() {
    let (mut group, moment) = Group::lost();
    let flags = format!("--archive archive --restore-from archive/{}", moment.line);
    let (_, line) = restore_and_lose(&mut group, &flags, LAST_TOTAL);
    fs::remove_dir_all(group.site.directory.join("archive").join(line).join("base")).unwrap();

    refusal(&mut group, &flags, "would drop");
}

#[test]
fn a_backup_is_not_restored_again_over_the_archive_of_its_group() {
    let (mut group, _) = Group::lost();
    let flags = "--archive new --restore-from monday";
    let (total, _) = restore_and_lose(&mut group, flags, EARLY_TOTAL);

    let error = refusal(&mut group, flags, "would drop");

    let newest = advised("set --restore-from to ", &error);
    group.start_missing(&format!("--archive new --restore-from {newest}"));
    group.assert_one_group(total);
}

#[test]
fn without_an_archive_a_backup_is_restored_again_only_after_its_note_is_deleted() {
    let (mut group, _) = Group::lost();
    let flags = "--restore-from monday";
    group.start_missing(flags);
    group.assert_one_group(EARLY_TOTAL);
    group.lose_all();

    let error = refusal(&mut group, flags, "was restored from monday before");

    fs::remove_file(group.site.directory.join(advised("delete ", &error))).unwrap();
    group.start_missing(flags);
    group.assert_one_group(EARLY_TOTAL);
}

#[test]
fn a_member_of_the_lost_group_stops_a_restore_and_does_no_harm_after_it() {
    let mut group = Group::new();
    let moment = group.live("--auto-replace");
    let flags = format!(
        "--auto-replace --archive archive --restore-from archive --restore-until {}",
        moment.op
    );
    group.kill_all();

    group.lose(0);
    group.lose(1);
    group.start_missing(&flags);
    for id in [0, 1] {
        group.await_reason(id, "empty all their data directories");
    }
    group.kill_all();

    let old_disk = group.site.directory.join("old-disk");
    fs::rename(group.site.data(2), &old_disk).unwrap();
    group.lose_all();
    group.start_missing(&flags);
    let total = group.assert_one_group(EARLY_TOTAL);

    group.lose(2);
    fs::rename(old_disk, group.site.data(2)).unwrap();
    group.start(2, &flags);
    await_output(&[group.server(2)], "this storage is no longer needed");
    assert_eq!(group.add(1), total + 1);

    group.lose(2);
    group.start(2, &flags);
    group.assert_one_group(total + 1);
}
