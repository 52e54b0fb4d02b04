//! Tests how often a replica takes snapshots, and that the host can encode the protocol part. The states here
//! have a length but no contents.

use super::Replica;
use crate::{
    config::{Config, Limits},
    effect::Effect,
    heads::Origin,
    id::{ClientId, Now, OpNumber, ReplicaId, RequestNumber, SessionId},
    input::{Input, Restored},
    run::{Request, checksum},
    snapshot::Snapshot,
    state::{Blob, BlobError, State},
};
use alloc::{format, string::String, sync::Arc, vec, vec::Vec};
use bytes::Bytes;

#[derive(Debug)]
struct Large(u64);

impl Blob for Large {
    fn len(&self) -> u64 {
        self.0
    }

    fn read(&self, _offset: u64, _bytes_max: usize) -> Result<Bytes, BlobError> {
        Err(BlobError::new("nobody reads it here"))
    }
}

/// A group of one with a storage that writes at once.
struct Host {
    replica: Replica,
    state_bytes: u64,
    operation: Bytes,
    asked: u64,
    /// The op of each snapshot, in order.
    snapshots: Vec<OpNumber>,
    log_bytes: u64,
    /// The most operations that the log has held.
    log_ops: u64,
    /// Whether the host encodes the protocol's part itself.
    encodes: bool,
    newest: Option<Arc<Snapshot>>,
}

impl Host {
    fn new(limits: Limits, state_bytes: u64, operation_bytes: usize) -> Self {
        let mut config = Config::new(ReplicaId(0), vec![ReplicaId(0)]);
        config.limits = limits;
        let mut effects = Vec::new();
        let started = Replica::start(Now::default(), config, Restored::default(), &mut effects);
        let mut host = Self {
            replica: started.expect("a valid configuration"),
            state_bytes,
            operation: vec![7; operation_bytes].into(),
            asked: 0,
            snapshots: Vec::new(),
            log_bytes: 0,
            log_ops: 0,
            encodes: true,
            newest: None,
        };
        host.settle(effects);
        host.ask([Request::new(Origin::Register { client: ClientId(1) }, Bytes::new())]);
        host
    }

    /// Runs the operations, one full session window at a time.
    fn overwrite(&mut self, operations: u64) {
        let until = self.asked + operations;
        while self.asked < until {
            let numbers = self.asked + 1..=until.min(self.asked + 1000);
            let first = RequestNumber(self.asked + 1);
            self.asked = *numbers.end();
            let operation = self.operation.clone();
            let checksum = checksum(&self.operation);
            let session = SessionId { slot: 0, number: OpNumber(1) };
            self.ask(numbers.map(|number| {
                let request = RequestNumber(number);
                Request::new(
                    Origin::Request { session, request, acked_below: first, checksum },
                    operation.clone(),
                )
            }));
        }
    }

    fn ask(&mut self, requests: impl IntoIterator<Item = Request>) {
        let mut effects = Vec::new();
        self.replica.step_all(
            Now::default(),
            requests.into_iter().map(Input::Request),
            &mut effects,
        );
        self.settle(effects);
    }

    fn settle(&mut self, mut effects: Vec<Effect>) {
        loop {
            self.replica.end_turn(Now::default(), &mut effects);
            if effects.is_empty() {
                return;
            }

            let mut inputs = Vec::new();
            for effect in effects.drain(..) {
                match effect {
                    Effect::Append(write) => {
                        self.log_bytes +=
                            write.entries.iter().map(|entry| entry.bytes() as u64).sum::<u64>();
                        self.newest = write.snapshot.or(self.newest.take());
                        inputs.push(Input::Persisted(write.id));
                    }
                    Effect::Commit { entry, range } => {
                        let replies = range
                            .clone()
                            .map(|_| &b"a reply that is too long for the table itself"[..]);
                        self.replica.applied_all(entry.op(range.start), replies);
                    }
                    Effect::TakeDigest { op } => self.replica.digested(op, None),
                    Effect::TakeSnapshot { op } => {
                        self.snapshots.push(op);
                        let state = State::new(Arc::new(Large(self.state_bytes)), op.0.into());
                        if self.encodes {
                            let part = self.replica.protocol_part(op).expect("it was asked for");
                            self.replica.snapshot_written(Arc::new(part.with(state.clone())));
                        }
                        inputs.push(Input::SnapshotTaken { op, state: Ok(state) });
                    }
                    _ => {}
                }
            }

            self.replica.step_all(Now::default(), inputs, &mut effects);
            self.log_ops = self.log_ops.max(self.replica.status().log_ops);
        }
    }
}

#[test]
fn snapshots_write_at_most_four_times_what_the_log_does() {
    let state_bytes = 64 << 20;
    let mut host = Host::new(Limits::default(), state_bytes, 80);
    host.overwrite(900_000);
    // The size of the state is unknown before the first snapshot.
    let later = host.snapshots.len() as u64 - 1;
    assert!(
        later > 1 && later * state_bytes <= 4 * host.log_bytes,
        "{later} for {} bytes",
        host.log_bytes
    );
    assert!(
        host.log_ops <= host.replica.config.limits.log_ops_max / 2,
        "{} in the log",
        host.log_ops
    );
}

#[test]
fn the_log_is_never_more_than_half_full_when_a_snapshot_is_taken() {
    let limits = Limits { log_ops_max: 600_000, ..Limits::default() };
    let mut host = Host::new(limits, 64 << 30, 8);
    host.overwrite(800_000);
    assert!(
        host.snapshots.len() > 2 && host.log_ops <= 300_000 + 1000,
        "{} in the log",
        host.log_ops
    );
}

#[test]
fn a_configured_snapshot_interval_applies_regardless_of_the_state_size() {
    let limits = Limits { snapshot_interval_ops: 1000, ..Limits::default() };
    let mut host = Host::new(limits, 64 << 30, 8);
    host.overwrite(10_000);
    assert_eq!(host.snapshots.len(), 10);
}

/// Operations continue while the part is encoded. The result must match the moment when the state was frozen.
#[test]
fn the_protocols_part_may_be_encoded_elsewhere_and_later() {
    let limits = Limits { snapshot_interval_ops: 1000, ..Limits::default() };
    let told = |host: &Host| -> String { format!("{:?}", (&host.replica, &host.newest)) };
    let run = |encodes| {
        let mut host = Host::new(limits.clone(), 100, 8);
        host.encodes = encodes;
        host.overwrite(2500);
        host
    };
    assert_eq!(told(&run(true)), told(&run(false)));

    let mut replica = run(true).replica;
    let membership = replica.membership.clone().expect("it has one");
    let at = replica.committed_point();
    let before =
        crate::snapshot::Replicated { membership, sessions: replica.sessions.clone(), replies: 0 };
    let before = before.encode();
    let shared = replica.sessions.share();
    let session = SessionId { slot: 0, number: OpNumber(1) };
    let request = RequestNumber(2501);

    replica.sessions.begin(session, request, request, 0, at.op.next());
    replica.sessions.finish(session, request, b"changed since");

    let membership = replica.membership.clone().expect("it has one");
    let later = crate::snapshot::Replicated { membership, sessions: shared, replies: 0 }.encode();
    assert!(later == before, "a table that was shared has changed");
}
