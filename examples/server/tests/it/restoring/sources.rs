//! What a group can be restored from, in which order its servers start, and how they authenticate.

use super::group::{EARLY_TOTAL, FOUNDER, Group, IDS, LAST_TOTAL};
use crate::archive::KEY;
use vsr_test_support::certificates::with_authority;

#[test]
fn an_archive_is_restored_to_its_end_and_the_group_survives_its_founder() {
    let (mut group, lost) = Group::lost();

    group.start_missing("--archive archive --restore-from archive");
    let total = group.assert_one_group(LAST_TOTAL);
    assert_ne!(group.await_archived().line, lost.line);

    group.kill(FOUNDER);
    group.site.await_primary();
    assert_eq!(group.site.add(group.server(1), 1), total + 1);
}

#[test]
fn a_line_is_restored_to_an_operation() {
    let (mut group, moment) = Group::lost();

    group.start_missing(&format!(
        "--restore-from archive/{} --restore-until {}",
        moment.line, moment.op
    ));
    group.assert_one_group(EARLY_TOTAL);
}

#[test]
fn an_encrypted_archive_needs_its_key_and_a_file_may_give_the_time_without_quotes() {
    let mut group = Group::new();
    group.site.directory.write("key", KEY);
    let moment = group.live("--archive-key-file key");
    group.lose_all();

    let settings = format!("restore-from = 'archive'\nrestore-until = {}", moment.time);
    group.site.directory.write("tally.toml", settings);
    group.start_missing("--config tally.toml");
    group.await_refusal(FOUNDER, "--archive-key-file");
    group.assert_no_group();

    group.start_missing("--config tally.toml --archive-key-file key");
    group.assert_one_group(EARLY_TOTAL);
}

#[test]
fn a_backup_is_restored_by_a_variable_although_new_groups_are_forbidden() {
    let (group, _) = Group::lost();
    let site = &group.site;

    let variables = "TALLY_RESTORE_FROM=monday TALLY_NO_NEW_GROUP=true";
    let servers = IDS.map(|id| site.start_with(variables, id, "")).map(|server| server.ready());
    for (server, total) in servers.iter().zip(EARLY_TOTAL + 1..) {
        assert_eq!(site.add(server, 1), total);
    }
}

#[test]
fn a_source_that_cannot_give_the_moment_is_refused() {
    let (mut group, _) = Group::lost();

    for (flags, cause) in [
        ("--restore-from tuesday", "cannot read tuesday"),
        ("--restore-from monday --restore-until 1", "is a backup"),
        ("--restore-from archive --restore-until 2001-01-04T14:02:00Z", "begins later"),
        ("--restore-from archive/0123456789abcdef", "must name one of the lines"),
    ] {
        // The founder comes last, so that it need not wait for its next attempt.
        for id in [2, 1] {
            group.start(id, flags);
            group.await_reason(id, "waits for all servers");
        }
        group.start(FOUNDER, flags);

        group.await_refusal(FOUNDER, cause);
        group.assert_no_group();
    }
}

/// Each server waits before the next one starts.
pub(super) fn restore_in_order([first, second, last]: [usize; 3]) {
    let (mut group, moment) = Group::lost();
    let flags = format!("--auto-replace --restore-from archive --restore-until {}", moment.time);

    for id in [first, second] {
        group.start(id, &flags);
        group.await_reason(id, &format!("R{last} at {}", group.site.ports[last].peer_address()));
    }
    group.start(last, &flags);
    group.assert_one_group(EARLY_TOTAL);
}

#[test]
fn the_founder_may_start_first() {
    restore_in_order([0, 2, 1]);
}

#[test]
fn the_founder_may_start_last() {
    restore_in_order([2, 1, 0]);
}

fn restore_with_security(mut group: Group, security: &str) {
    group.live(security);
    group.lose_all();

    group.start_missing(&format!("{security} --archive archive --restore-from archive"));
    group.assert_one_group(LAST_TOTAL);
}

#[test]
fn a_peer_secret_keeps_working() {
    let group = Group::new();
    group.site.directory.write("secret", KEY.repeat(2));

    restore_with_security(group, "--peer-secret-file secret");
}

#[test]
fn the_certificates_of_the_lost_group_keep_working() {
    let group = Group::new();
    let (authority, certificates) =
        with_authority(["r0.cluster-7", "r1.cluster-7", "r2.cluster-7"]);
    group.site.directory.write("ca.pem", authority);
    for (id, certificate) in certificates.iter().enumerate() {
        group.site.directory.write(&format!("r{id}.pem"), certificate);
    }

    let files = "--peer-cert-file r{id}.pem --peer-key-file r{id}.pem --peer-ca-cert-file ca.pem";
    restore_with_security(group, &format!("--cluster-id 7 {files}"));
}
