//! `--auto-replace`: one command line from the first start to a lost disk, and the cases that must wait.

use crate::process::{Ports, Process, Site, TALLY, await_output};
use std::fs;

const AUTO: &str = "--auto-replace";
const WAITS: &str = "the primary admits it if";

/// Returns a group that has the total 5.
fn group() -> (Site, [Process; 3]) {
    let site = Site::new(TALLY);
    let replicas = site.start_all(AUTO);
    assert_eq!(site.add(&replicas[0], 5), 5);
    (site, replicas)
}

#[test]
fn the_same_command_founds_the_group_and_replaces_every_disk() {
    let (site, replicas) = group();
    let mut replicas = Vec::from(replicas);
    for (id, more) in [(0, ""), (1, "--no-new-group"), (2, "")] {
        drop(replicas.remove(id));
        site.lose_disk(id);
        replicas.insert(id, site.start(id, &format!("{AUTO} {more}")).ready());
        assert_eq!(site.add(&replicas[id], 1), 6 + id as u64);
    }
    drop(replicas);
    assert_eq!(site.add(&site.start_all(AUTO)[0], 1), 9);
}

#[test]
fn a_replica_waits_while_the_others_are_down_and_survives_crashes_in_between() {
    let (site, replicas) = group();
    drop(replicas);
    site.lose_disk(2);
    site.start(2, AUTO).await_page("/readyz", "forming");
    let first = site.start(0, AUTO);
    site.start(2, AUTO).await_page("/readyz", WAITS);
    let before = site.directory.join("before");
    fs::create_dir(&before).expect("writable");
    for file in fs::read_dir(site.directory.join("data-2")).expect("it was created").flatten() {
        fs::copy(file.path(), before.join(file.file_name())).expect("a file");
    }
    let _second = site.start(1, AUTO);
    drop(site.start(2, AUTO).ready());
    // As if it had crashed after the group admitted it, and before it stored that.
    site.lose_disk(2);
    fs::rename(before, site.directory.join("data-2")).expect("writable");
    let third = site.start(2, AUTO).ready();
    third.await_page("/members", "epoch 1");
    drop(first);
    assert_eq!(site.add(&third, 1), 6);
}

#[test]
fn two_lost_disks_of_three_found_no_second_group() {
    let (site, [first, second, third]) = group();
    drop((second, third));
    let empty = [1, 2].map(|id| {
        site.lose_disk(id);
        site.start(id, AUTO)
    });
    for replica in &empty {
        let reason = replica.await_page("/readyz", "on a survivor");
        assert!(reason.contains(" 503 ") && reason.contains("use `tally force`"), "{reason}");
    }
    // The advice works.
    first.stop();
    site.ok(&format!("force --yes --data data-0 {}", site.peer_flags()));
    let first = site.start(0, AUTO).ready();
    site.members(&format!("add 1 {}", site.ports[1].peer_address()), &[&first]);
    let [second, _third] = empty;
    assert_eq!(site.add(&second.ready(), 1), 6);
}

#[test]
fn a_second_process_with_the_same_id_is_never_admitted() {
    let (site, [first, second, third]) = group();
    let ports = Ports::free();
    let flags = format!(
        "--id 2 --data other --listen {} {} {AUTO}",
        ports.peer_address(),
        site.peer_flags()
    );
    let twin = site.serve(ports, &flags);
    await_output(&[&first, &second, &third], "does not admit R2 yet");
    assert_eq!(site.add(&third, 1), 6);

    // Not even while the member is down: it may only be restarting.
    third.stop();
    await_output(
        &[&first, &second],
        &format!("it listens at {}, but the member's address is", ports.peer_address()),
    );
    twin.await_page("/readyz", WAITS);
    drop(twin);
    let third = site.start(2, AUTO).ready();
    third.await_page("/members", "epoch 0\n");
}

#[test]
fn a_removed_id_waits_for_an_operator_and_a_changed_group_still_replaces_disks() {
    let (site, [first, second, third]) = group();
    let ports = Ports::free();
    let flags = format!(
        "--id 3 --data data-3 --listen {} --join {} {AUTO}",
        ports.peer_address(),
        first.ports.peer_address()
    );
    let fourth = site.serve(ports, &flags);
    let all = [&first, &second, &third, &fourth];
    site.members(&format!("add 3 {}", ports.peer_address()), &all);
    site.members("replace 2 3", &all);
    assert_eq!(third.ended().0, 0);
    let fourth = fourth.ready();

    site.lose_disk(2);
    let third = site.start(2, AUTO);
    await_output(&[&first, &second, &fourth], "it is not a member, so it has no place to take");
    third.await_page("/readyz", "use `tally members add`");

    // The flags of the one still list R2, and the other was never a founder.
    drop(second);
    site.lose_disk(1);
    let second = site.start(1, AUTO).ready();
    drop(fourth);
    site.lose_disk(3);
    assert_eq!(site.add(&site.serve(ports, &flags).ready(), 1), 6);
    assert!(!second.await_page("/members", "primary").contains("2    voter"));
}

#[test]
fn a_group_of_two_has_no_majority_without_the_lost_disk() {
    let site = Site::new(TALLY);
    let peers = format!(
        "--peer 0={} --peer 1={}",
        site.ports[0].peer_address(),
        site.ports[1].peer_address()
    );
    let start = |id: usize| {
        site.serve(site.ports[id], &format!("--id {id} --data data-{id} {peers} {AUTO}"))
    };
    let [first, second] = [0, 1].map(start).map(Process::ready);
    drop(second);
    site.lose_disk(1);
    let second = start(1);
    second.await_page("/readyz", "healthy majority");
    first.await_page("/readyz", " 503 ");
    first.await_page("/members", "epoch 0\n");
}
