//! A group of one replica without a host. Storage tests use it to produce realistic writes. Only built with
//! the feature `inject`.

use crate::{
    ClientId, ClusterId, Config, Effect, Entries, GroupId, Input, Now, OpNumber, Origin, Replica,
    ReplicaId, Request, RequestNumber, Restored, SessionId, State, Write, WriteId, checksum,
};
use alloc::{format, sync::Arc, vec, vec::Vec};
use bytes::Bytes;
use core::{fmt, mem};

/// A single replica. Two instances that receive the same operations produce the same writes.
pub struct Alone {
    replica: Replica,
    effects: Vec<Effect>,
    writes: Vec<Write>,
    requests: u64,
    /// Returns the state that its state machine writes into a snapshot.
    state: Arc<dyn Fn(OpNumber) -> State>,
}

/// The snapshot interval, in operations.
const SNAPSHOT_EVERY: u64 = 4;

impl fmt::Debug for Alone {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Alone")
            .field("replica", &self.replica.status())
            .finish_non_exhaustive()
    }
}

impl Default for Alone {
    fn default() -> Self {
        Self::new()
    }
}

impl Alone {
    /// Creates a replica whose snapshots contain a short text as their state.
    #[must_use]
    pub fn new() -> Self {
        Self::with_states(|op| format!("the state at {op}").into_bytes().into())
    }

    /// Creates a replica whose snapshots contain the result of `state`.
    #[must_use]
    pub fn with_states(state: impl Fn(OpNumber) -> State + 'static) -> Self {
        let mut config = Config::new(ReplicaId(3), vec![ReplicaId(3)]);
        config.cluster = ClusterId(1);
        config.group = GroupId(2);
        config.seed = 7;
        config.limits.snapshot_interval_ops = SNAPSHOT_EVERY;
        config.limits.log_keep_ops = 2;

        let mut effects = Vec::new();
        let replica = Replica::start(Now::default(), config, Restored::default(), &mut effects);
        let replica = replica.expect("the configuration is valid");
        let mut alone =
            Self { replica, effects, writes: Vec::new(), requests: 0, state: Arc::new(state) };

        alone.settle();
        alone.take(Origin::Register { client: ClientId(7) }, Bytes::new());
        alone
    }

    /// Executes an operation.
    pub fn ask(&mut self, operation: Vec<u8>) {
        self.requests += 1;
        let number = RequestNumber(self.requests);
        let session = SessionId { slot: 0, number: OpNumber(1) };
        let operation = Bytes::from(operation);
        let checksum = checksum(&operation);
        self.take(
            Origin::Request { session, request: number, acked_below: number, checksum },
            operation,
        );
    }

    /// Takes the writes made since the last call.
    pub fn writes(&mut self) -> Vec<Write> {
        mem::take(&mut self.writes)
    }

    fn take(&mut self, origin: Origin, operation: Bytes) {
        self.replica.step(
            Now::default(),
            Input::Request(Request::new(origin, operation)),
            &mut self.effects,
        );
        self.settle();
    }

    fn settle(&mut self) {
        loop {
            self.replica.end_turn(Now::default(), &mut self.effects);
            if self.effects.is_empty() {
                return;
            }

            for effect in mem::take(&mut self.effects) {
                match effect {
                    Effect::Append(write) => {
                        let id = write.id;
                        self.writes.push(write);
                        self.replica.step(Now::default(), Input::Persisted(id), &mut self.effects);
                    }
                    Effect::Commit { entry, range } => {
                        let first = entry.first().0;
                        range.for_each(|index| {
                            self.replica.applied(OpNumber(first + index as u64), &[])
                        });
                    }
                    Effect::TakeDigest { op } => self.replica.digested(op, None),
                    Effect::TakeSnapshot { op } => {
                        let taken = Input::SnapshotTaken { op, state: Ok((self.state)(op)) };
                        self.replica.step(Now::default(), taken, &mut self.effects);
                    }
                    Effect::Stop(reason) => panic!("{reason}"),
                    _ => {}
                }
            }
        }
    }
}

/// Returns an empty write with a default id.
#[must_use]
pub fn nothing() -> Write {
    Write {
        id: WriteId::default(),
        record: None,
        reset: false,
        snapshot: None,
        truncate_above: None,
        entries: Entries::new(),
        trim_through: None,
        commit: OpNumber(0),
    }
}
