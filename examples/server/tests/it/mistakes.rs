//! The messages for a wrong id, a wrong volume, and a command at the wrong replica.

use crate::process::{Ports, Process, Site, TALLY, await_output};
use std::fs;
use vsr_test_support::until;

const AUTO: &str = "--auto-replace";

fn admins(replicas: &[&Process]) -> String {
    replicas.iter().map(|replica| replica.ports.admin_address()).collect::<Vec<_>>().join(",")
}

fn rename(site: &Site, from: &str, to: &str) {
    fs::rename(site.directory.join(from), site.directory.join(to)).expect("writable");
}

#[test]
fn replicas_that_have_seen_their_group_found_no_other_after_a_restart() {
    let site = Site::new(TALLY);
    let [first, second, third] = site.start_all(AUTO);
    site.add(&first, 5);
    drop((second, third));
    let waiting = [1, 2].map(|id| {
        site.lose_disk(id);
        site.start(id, AUTO)
    });
    for replica in &waiting {
        replica.await_page("/readyz", "on a survivor");
    }
    drop((first, waiting));
    rename(&site, "data-0", "unmounted");
    let replicas = [site.start(0, AUTO), site.start(1, AUTO), site.start(2, "")];
    for replica in &replicas[1..] {
        await_output(&[replica], "group-exists");
        replica.await_page("/readyz", "outside");
    }
    // Founding needs all three, and the other two now only ask to join.
    replicas[0].await_page("/readyz", "forming");
    drop(replicas);

    let alone = format!("--peer 1={} {}", site.ports[1].peer_address(), site.ports[1].flags());
    let inspected = site.ok("inspect --data data-1");
    let cluster =
        inspected.split("cluster-").nth(1).and_then(|rest| rest.lines().next()).expect(&inspected);
    site.fails(
        &format!("serve --id 1 --data data-1 --cluster-id {cluster} {alone}"),
        78,
        "group-exists",
    );

    // The advice works.
    for id in [1, 2] {
        fs::remove_file(site.directory.join(format!("data-{id}/group-exists"))).expect("it exists");
    }
    assert_eq!(site.add(&site.start_all(AUTO)[0], 1), 1);
}

#[test]
fn a_replaced_volume_is_not_mistaken_for_a_removal() {
    let site = Site::new(TALLY);
    let [_first, _second, third] = site.start_all(AUTO);
    third.stop();
    rename(&site, "data-2", "old");
    site.start(2, AUTO).ready().stop();
    rename(&site, "data-2", "new");
    rename(&site, "old", "data-2");
    let (code, output) = site.start(2, AUTO).ended();
    assert!(code == 78 && output.contains("R2 is still a member"), "{code}: {output}");

    site.lose_disk(2);
    rename(&site, "new", "data-2");
    site.start(2, AUTO).ready();
}

#[test]
fn the_error_in_a_normal_takeover_is_explained() {
    let site = Site::new(TALLY);
    let [_first, _second, third] = site.start_all(AUTO);
    drop(third);
    site.lose_disk(2);
    let output = site.start(2, AUTO).ready().output();
    let (_, after) = output.split_once("ERROR").expect(&output);
    assert!(after.contains("the error above is expected"), "{output}");
}

#[test]
fn removing_an_unknown_id_reports_that_nothing_changed() {
    let site = Site::new(TALLY);
    let replicas = site.start_all("");
    let admins = admins(&replicas.each_ref());
    for change in ["remove 9", "replace 9 1"] {
        let answer = site.eventually(&format!("members {change} --admin {admins}"));
        assert_eq!(answer, "R9 is not a member: nothing changed\n");
    }
    site.fails(&format!("members replace 9 8 --admin {admins}"), 1, "error");
    for replica in &replicas {
        replica.await_page("/members", "epoch 0\n");
    }
    assert_eq!(site.eventually(&format!("members remove 2 --admin {admins}")), "done\n");
}

#[test]
fn a_backup_without_a_majority_names_the_cause() {
    let site = Site::new(TALLY);
    let [first, second, third] = site.start_all("");
    drop((second, third));
    first.await_page("/readyz", " 503 ");
    let backup = format!("backup --to monday --admin {}", first.ports.admin_address());
    site.fails(&backup, 1, "cannot confirm that its state is current");
}

#[test]
fn a_replica_without_a_group_lists_no_members() {
    let site = Site::new(TALLY);
    let first = site.start_alone("").ready();
    let empty = site.join(3, Ports::free(), &first);
    first.await_page("/members", "outside");
    until(|| match site.run(&format!("members list --admin {}", empty.ports.admin_address())) {
        (1, text) if text.contains("this replica has no group") => Ok(()),
        other => Err(format!("{other:?}")),
    });
    assert!(
        site.ok(&format!("members list --admin {}", admins(&[&empty, &first]))).contains("primary")
    );
}

#[test]
fn a_list_of_admin_ports_ends_at_the_refusal_of_the_primary() {
    let site = Site::new(TALLY);
    let replicas = site.start_all("");
    let admins = admins(&replicas.each_ref());
    until(|| match site.run(&format!("members promote 7 --admin {admins}")) {
        (1, text) if text.contains("members add 7") && !text.contains("send this command") => {
            Ok(())
        }
        other => Err(format!("{other:?}")),
    });
}
