use crate::{
    ClientId, Config, Effect, Entry, Input, Now, OpNumber, Origin, Replica, ReplicaId, Request,
    RequestNumber, Restored, SessionId, checksum,
};
use alloc::{format, vec, vec::Vec};
use bytes::Bytes;

fn ask(replica: &mut Replica, origin: Origin, operation: Bytes, effects: &mut Vec<Effect>) {
    replica.step(Now::default(), Input::Request(Request::new(origin, operation)), effects);
}

/// Ends turns with a storage that writes at once, and returns what was committed.
fn settle(replica: &mut Replica, effects: &mut Vec<Effect>) -> Option<Entry> {
    loop {
        replica.end_turn(Now::default(), effects);
        let done: Vec<_> = core::mem::take(effects);
        for effect in &done {
            match effect {
                Effect::Append(write) => {
                    replica.step(Now::default(), Input::Persisted(write.id), effects);
                }
                Effect::Commit { entry, .. } => return Some(entry.clone()),
                _ => {}
            }
        }
        if done.is_empty() {
            return None;
        }
    }
}

#[test]
fn a_snapshot_is_late_once_another_interval_is_applied() {
    let mut effects = Vec::new();
    let mut config = Config::new(ReplicaId(0), vec![ReplicaId(0)]);
    config.limits.snapshot_interval_ops = 4;
    let started = Replica::start(Now::default(), config, Restored::default(), &mut effects);
    let mut replica = started.expect("a valid configuration");
    settle(&mut replica, &mut effects);

    // The host never finishes the snapshot that begins at the fourth operation.
    let is_late_after = |client| {
        ask(
            &mut replica,
            Origin::Register { client: ClientId(client) },
            Bytes::new(),
            &mut effects,
        );
        settle(&mut replica, &mut effects);
        replica.snapshot_is_late()
    };
    assert_eq!((1..=9).map(is_late_after).position(|is_late| is_late), Some(7));
}

/// A host that observes each operation supplies replies one by one, and others supply them
/// together. That must not make their replicas differ.
#[test]
fn replies_may_be_handed_in_one_by_one_or_together() {
    let mut effects = Vec::new();
    let config = Config::new(ReplicaId(0), vec![ReplicaId(0)]);
    let started = Replica::start(Now::default(), config, Restored::default(), &mut effects);
    let mut replica = started.expect("a valid configuration");
    assert!(settle(&mut replica, &mut effects).is_none());

    ask(&mut replica, Origin::Register { client: ClientId(1) }, Bytes::new(), &mut effects);
    assert!(settle(&mut replica, &mut effects).is_none(), "the machine never sees a registration");

    let session = SessionId { slot: 0, number: OpNumber(1) };
    for number in 1..=3 {
        let operation = Bytes::from(vec![number as u8]);
        let request = RequestNumber(number);
        let checksum = checksum(&operation);
        let origin = Origin::Request { session, request, acked_below: RequestNumber(1), checksum };
        ask(&mut replica, origin, operation, &mut effects);
    }
    let entry = settle(&mut replica, &mut effects).expect("three operations");
    let replies: [&[u8]; 3] = [b"one", b"another", b""];

    let mut one_by_one = replica.clone();
    for (index, reply) in replies.iter().enumerate() {
        one_by_one.applied(entry.op(index), reply);
    }

    let mut together = replica.clone();
    together.applied_all(entry.first(), replies);
    assert_eq!(format!("{together:?}"), format!("{one_by_one:?}"));

    let mut packed = replica.clone();
    let ends = [3, 3 + replies[1].len()];
    packed.applied_packed(entry.first(), &replies.concat(), &ends);
    assert_eq!(packed.status().applied, entry.op(1));
    packed.applied_packed(entry.op(2), &[], &[0]);
    assert_eq!(format!("{packed:?}"), format!("{one_by_one:?}"));

    let mut in_two = replica.clone();
    in_two.applied_all(entry.first(), replies[..2].iter().copied());
    assert_eq!(in_two.status().applied, entry.op(1));
    in_two.applied_all(entry.op(2), replies[2..].iter().copied());
    assert_eq!(format!("{in_two:?}"), format!("{one_by_one:?}"));

    assert_ne!(format!("{replica:?}"), format!("{one_by_one:?}"), "replies leave a trace");
}
