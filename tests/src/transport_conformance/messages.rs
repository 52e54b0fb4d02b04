//! Sample messages of all kinds and sizes.

use crate::simulation::{self, Options};
use bytes::Bytes;
use std::collections::BTreeMap;
use vsr_actor::vsr_core::{
    Body, Bootstrap, ClientId, ClusterId, Config, DoViewChange, Effect, Entry, EpochNumber,
    GroupId, Hash, Incarnation, Input, Limits, Member, Membership, Message, Now, OpNumber, Origin,
    Place, Replica, ReplicaId, Request, RequestNumber, Restored, SessionId, Suffix, ViewNumber,
    checksum,
};

/// Returns sample messages of every kind. The result is the same on every call.
///
/// For each kind, the samples are the smallest, the median and the largest message from a few simulated runs.
/// The largest has header fields close to their maximum values.
#[must_use]
pub fn every_kind() -> Vec<Message> {
    let mut kinds: BTreeMap<_, Vec<Message>> = BTreeMap::new();
    for seed in 1..6 {
        let options =
            Options { view_durable: seed == 3, changes: Some(false), ..Options::default() };
        for message in simulation::messages(seed, options, 3000) {
            kinds.entry(message.body.name()).or_default().push(message);
        }
    }
    let mut chosen = vec![later_members()];
    for mut kind in kinds.into_values() {
        kind.sort_by_cached_key(|message| message.encode().len());
        let last = kind.len() - 1;
        for index in [0, last / 2, last] {
            let mut message = kind[index].clone();
            if index == last {
                // An encoding must not lose the low bits of large numbers.
                message.cluster = ClusterId(u64::MAX);
                message.group = GroupId(u64::MAX - 1);
                message.epoch = EpochNumber(u64::MAX - 2);
                message.view = ViewNumber(ViewNumber::MAX.0 - 1);
                message.incarnation = Incarnation(u64::MAX - 3);
            }
            if !chosen.contains(&message) {
                chosen.push(message);
            }
        }
    }
    chosen
}

/// Returns a membership update from after a reconfiguration, which has more fields than the initial one.
fn later_members() -> Message {
    let member =
        |id| Member { id: ReplicaId(id), incarnation: Incarnation(u64::MAX - u64::from(id)) };
    let membership = Membership {
        epoch: EpochNumber(3),
        members: vec![member(4), member(0)],
        learners: vec![member(5)],
        since: OpNumber(u64::MAX - 4),
        since_hash: Hash(u128::MAX - 5),
        places: vec![(
            ReplicaId(4),
            Place { replicas: "10.0.0.4:7400".into(), clients: "[::1]:6400".into() },
        )],
        ..Membership::default()
    };
    let body = Body::Bootstrap(Box::new(Bootstrap { membership: Some(membership), formed: true }));
    Message { epoch: EpochNumber(3), view: ViewNumber(3 << 32 | 1), body, ..numbered(0) }
}

/// Returns a short message that is unique to `number`.
pub(super) fn numbered(number: u64) -> Message {
    Message {
        cluster: ClusterId(1),
        group: GroupId(2),
        epoch: EpochNumber(0),
        view: ViewNumber(3),
        from: ReplicaId(0),
        incarnation: Incarnation(4),
        body: Body::Commit { commit: OpNumber(number), beat: number, pace: 1, heard: 6 },
    }
}

/// The first number used for filler messages.
const NOISE: u64 = 1 << 40;

/// Returns `count` filler messages, which the checks ignore on arrival.
pub(super) fn noise(to: ReplicaId, count: u64) -> Vec<(ReplicaId, Message)> {
    (0..count).map(|number| (to, numbered(NOISE + number))).collect()
}

pub(super) fn is_noise(message: &Message) -> bool {
    matches!(message.body, Body::Commit { beat: NOISE.., .. })
}

/// Returns the largest message that the default [`Limits`] allow: a `DoViewChange` whose uncommitted log has
/// many small operations and a few of the maximum size.
#[must_use]
pub fn largest() -> Message {
    let limits = Limits::default();
    let large = limits.operation_bytes_max;
    let small = limits.entry_bytes_max / limits.entry_ops_max;
    let turns = limits.pipeline_ops_max as usize / limits.entry_ops_max - 1;
    let many = (0..turns).map(|_| vec![small; limits.entry_ops_max]);
    let few = (limits.pipeline_bytes_max - turns * limits.entry_bytes_max) / large;
    let entries = entries(many.chain((0..few).map(|_| vec![large])));
    let suffix = Suffix { base: OpNumber(1), base_hash: entries[0].parent(), entries };
    let timestamp = suffix.entries.last().map_or(0, Entry::last_timestamp);
    let log = DoViewChange { log_view: ViewNumber(2), timestamp, suffix };
    Message { body: Body::DoViewChange(Box::new(log)), ..numbered(0) }
}

/// Returns the [`largest`] message, or one of exactly `bytes_max` bytes if that is less.
pub(super) fn largest_within(bytes_max: usize) -> Message {
    let usual = largest();
    if usual.encode().len() <= bytes_max {
        return usual;
    }

    // Unlike an operation, a description may have any size.
    let carrying = |bytes: usize| {
        let only = ReplicaId(0);
        let config = Config::new(only, vec![only]);
        let replica = Replica::start(Now::default(), config, Restored::default(), &mut Vec::new());
        let replica = replica.expect("the default configuration is valid");
        Message { body: replica.description_message(vec![7; bytes].into()).body, ..numbered(0) }
    };
    carrying(bytes_max.saturating_sub(carrying(0).encode().len()))
}

/// Returns a message that carries an operation of `bytes` bytes.
pub(super) fn sized(bytes: usize) -> Message {
    let entry = entries(std::iter::once(vec![bytes])).remove(0);
    Message { body: Body::Prepare { entry, commit: OpNumber(1), beat: 1 }, ..numbered(0) }
}

/// Builds a log with a single replica. Each item of `turns` gives the operation sizes for one turn.
fn entries(turns: impl Iterator<Item = Vec<usize>>) -> Vec<Entry> {
    let (now, only) = (Now::default(), ReplicaId(0));
    let mut effects = Vec::new();
    let mut replica =
        Replica::start(now, Config::new(only, vec![only]), Restored::default(), &mut effects)
            .expect("the default configuration is valid");
    let mut log = Vec::new();
    settle(&mut replica, &mut effects, &mut log);
    let register = Request::new(Origin::Register { client: ClientId(7) }, Bytes::new());
    replica.step(now, Input::Request(register), &mut effects);
    settle(&mut replica, &mut effects, &mut log);
    let session = SessionId { slot: 0, number: log.last().expect("the session is open").last() };
    log.clear();
    let mut number = 0;
    for lengths in turns {
        for length in lengths {
            number += 1;
            let operation = Bytes::from(vec![number as u8; length]);
            let origin = Origin::Request {
                session,
                request: RequestNumber(number),
                acked_below: RequestNumber(number),
                checksum: checksum(&operation),
            };
            replica.step(now, Input::Request(Request::new(origin, operation)), &mut effects);
        }
        settle(&mut replica, &mut effects, &mut log);
    }
    log
}

/// Runs the replica until it has no more effects, and appends the entries that it writes to `log`.
fn settle(replica: &mut Replica, effects: &mut Vec<Effect>, log: &mut Vec<Entry>) {
    loop {
        replica.end_turn(Now::default(), effects);
        if effects.is_empty() {
            return;
        }
        for effect in std::mem::take(effects) {
            match effect {
                Effect::Append(write) => {
                    log.extend(write.entries);
                    replica.step(Now::default(), Input::Persisted(write.id), effects);
                }
                Effect::Commit { entry, range } => {
                    let first = entry.first().0;
                    range.for_each(|index| replica.applied(OpNumber(first + index as u64), &[]));
                }
                Effect::TakeDigest { op } => replica.digested(op, None),
                _ => {}
            }
        }
    }
}

/// Describes a message for a failure report.
pub(super) fn describe(message: &Message) -> String {
    format!("{:?} of {} bytes", message.body.name(), message.encode().len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_is_there_and_valid() {
        let all = every_kind();
        let names: std::collections::BTreeSet<_> =
            all.iter().map(|message| message.body.name()).collect();
        assert_eq!(names.len(), 18, "{names:?}");
        assert!(
            all.iter().all(|message| Message::decode(message.encode()).as_ref() == Ok(message))
        );
    }

    #[test]
    fn the_largest_is_legal_and_fills_the_pipeline() {
        let message = largest();
        let Body::DoViewChange(log) = &message.body else { panic!("{:?}", message.body.name()) };
        let limits = Limits::default();
        let ops: usize = log.suffix.entries.iter().map(Entry::len).sum();
        let bytes: usize = log.suffix.entries.iter().map(Entry::bytes).sum();
        assert!(log.suffix.is_intact());
        assert!(ops as u64 <= limits.pipeline_ops_max && bytes <= limits.pipeline_bytes_max);
        assert!(bytes > limits.pipeline_bytes_max * 9 / 10, "{bytes} bytes in {ops} operations");
        assert!(message.encode().len() <= limits.frame_bytes_max);
        assert_eq!(log.suffix.base_hash, log.suffix.entries[0].parent());
        assert_ne!(log.suffix.base_hash, Hash(0));
    }
}
