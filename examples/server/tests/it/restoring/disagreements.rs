//! One server has other settings than the rest. Nothing is restored or founded until an operator corrects that.

use super::group::{EARLY_TOTAL, FOUNDER, Group, LAST_TOTAL};

fn give_another_moment_to(odd: usize) {
    let (mut group, moment) = Group::lost();
    let flags = format!("--auto-replace --restore-from archive --restore-until {}", moment.op);

    group.start(odd, &format!("--restore-from archive --restore-until {}", moment.op + 1));
    group.start_missing(&flags);

    // Whichever sees the difference first exits, and the others then wait for it.
    let first = group.await_exit();
    let error = group.await_refusal(first, "waits for another restore");
    assert!(error.contains("--restore-until"), "{error}");
    group.assert_no_group();

    group.start_missing(&flags);
    group.assert_one_group(EARLY_TOTAL);
}

#[test]
fn the_founder_has_another_moment() {
    give_another_moment_to(FOUNDER);
}

#[test]
fn another_server_has_another_moment() {
    give_another_moment_to(2);
}

/// Without an archive of its own, that server tries to found an empty group.
fn leave_the_setting_out_at(odd: usize, others: [usize; 2]) {
    let (mut group, _) = Group::lost();
    let flags = "--auto-replace --restore-from archive";

    group.start(odd, "--auto-replace");
    group.start_missing(flags);
    for id in others {
        group.await_reason(id, "restart it with the same --restore-from");
    }
    assert_eq!(group.site.status(odd).unwrap()["ready"], false);

    group.kill(odd);
    group.start(odd, flags);
    group.assert_one_group(LAST_TOTAL);
}

#[test]
fn the_founder_lacks_the_setting() {
    leave_the_setting_out_at(FOUNDER, [1, 2]);
}

#[test]
fn another_server_lacks_the_setting() {
    leave_the_setting_out_at(1, [0, 2]);
}

#[test]
fn a_majority_without_the_setting_founds_no_group_beside_the_restore() {
    let (mut group, _) = Group::lost();
    let flags = "--auto-replace --restore-from archive";

    group.start(FOUNDER, flags);
    group.start_missing("--auto-replace");
    for id in [1, 2] {
        let address = group.site.ports[id].peer_address();
        group.await_reason(FOUNDER, &format!("{address} has no data, but does not wait"));
    }
    group.assert_no_group();

    group.start_missing(flags);
    group.assert_one_group(LAST_TOTAL);
}
