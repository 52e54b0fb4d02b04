//! A deadline in the past makes the host run turns without waiting, so a turn must then have something to do.

use super::divergence::{carry_out, log, restarted};
use crate::{Body, Input, Message, Now, OpNumber, Replica, ReplicaId};

/// Returns a backup that has applied the first of two entries, and learns after `hold` that both are committed.
fn backup_with_a_commit_after(hold: impl FnOnce(&mut Replica)) -> Replica {
    let mut backup = restarted(1, log(&[1, 2]), 1);
    hold(&mut backup);

    let commit = Body::Commit { commit: OpNumber(2), beat: 1, pace: 0, heard: 0b111 };
    let message = Message { from: ReplicaId(0), ..backup.message(commit) };
    carry_out(&mut backup, Input::Message(message));
    carry_out(&mut backup, Input::Timer);
    backup
}

#[test]
fn a_commit_that_may_not_be_applied_is_no_reason_for_a_turn() {
    let holds: [fn(&mut Replica); 4] = [
        |backup| backup.set_applying_paused(true),
        |backup| backup.set_applying_held(true),
        |backup| backup.stop_applying_at(Some(OpNumber(1))),
        Replica::take_last_snapshot,
    ];

    for (index, hold) in holds.into_iter().enumerate() {
        let backup = backup_with_a_commit_after(hold);
        assert_eq!((backup.commit, backup.last_applied()), (OpNumber(2), OpNumber(1)));
        assert!(backup.deadline() > Now::default().monotonic, "hold {index}");
    }
}

#[test]
fn a_commit_that_may_be_applied_again_is_due_at_once() {
    let mut backup =
        backup_with_a_commit_after(|backup| backup.stop_applying_at(Some(OpNumber(1))));

    backup.stop_applying_at(None);
    assert!(backup.deadline() <= Now::default().monotonic);
}
