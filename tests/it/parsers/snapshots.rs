//! Snapshot and backup files with their session tables and descriptions of types, and the snapshots,
//! operations and replies of `vsr-kv-store`.
//!
//! The first byte of an input selects the parser.

use super::{
    files::{SECTOR, Scratch, fixtures, snapshot_file, snapshot_header, snapshot_input},
    input::{join, take_part},
    types,
};
use bytes::Bytes;
use std::{fmt::Debug, fs, io::Read, iter};
use vsr_actor::{Backup, Commit, Frozen, Payload, Raw, Snapshot, StateMachine};
use vsr_core::{OpNumber, RequestNumber, SessionId};
use vsr_kv_store::{
    Condition, Expiry, ExpiryCondition, Moment, Operation, Reply, Store, TimeUnit, When,
};

const FILE: u8 = b'f';
const TYPES: u8 = b't';
/// A snapshot of the store. Further parts are operations that run on the restored store.
const STORE: u8 = b's';
const OPERATION: u8 = b'o';
const REPLY: u8 = b'r';

const OPERATIONS_MAX: usize = 4;

/// Returns snapshot files of every format, and what a store writes for a few operations.
pub fn seeds() -> Vec<Vec<u8>> {
    let tagged = |tag, bytes: &[u8]| [&[tag], bytes].concat();
    let files = fixtures().into_iter().flatten().filter(|(name, _)| name.starts_with("snapshot-"));
    let mut seeds: Vec<_> = files.map(|(_, file)| tagged(FILE, &snapshot_input(&file))).collect();
    seeds.extend(types::seeds().iter().map(|description| tagged(TYPES, description)));
    let mut store = Store::default();
    for (op, operation) in (1..).zip(operations()) {
        seeds.push(join(&[&tagged(STORE, &written(&store)), &encoded(&operation)]));
        seeds.push(tagged(OPERATION, &encoded(&operation)));
        seeds.push(tagged(
            REPLY,
            &encoded(&store.apply(Moment { timestamp: op << 20, op }, &operation)),
        ));
    }
    seeds
}

fn operations() -> Vec<Operation> {
    let (key, other) = (|| Bytes::from("key"), || Bytes::from("other"));
    let (condition, expiry) = (Condition::Missing, Expiry::At(When::In(3)));
    vec![
        Operation::SetMany { pairs: vec![other(), "12".into(), "gone".into(), Bytes::new()] },
        Operation::Set { key: key(), value: "value".into(), condition, get: true, expiry },
        Operation::Delete { keys: vec!["gone".into()] },
        Operation::GetMany { keys: vec![key(), "gone".into()] },
        Operation::Expire {
            key: other(),
            when: When::At(1 << 40),
            condition: ExpiryCondition::Missing,
        },
        Operation::TimeToLive { key: other(), unit: TimeUnit::Seconds },
        Operation::Scan { cursor: 0, count: 10, pattern: Some("[a-z]*".into()), strings: true },
        Operation::Transaction {
            watched: vec![(other(), Store::default().version(b"other"))],
            commands: vec![Operation::Add { key: other(), delta: -1 }, Operation::Size],
        },
    ]
}

/// Returns whether the parser accepts the input.
pub fn check(input: &[u8]) -> bool {
    match input {
        [FILE, rest @ ..] => check_file(rest),
        [TYPES, rest @ ..] => types::check(rest),
        [STORE, rest @ ..] => check_store(rest),
        [OPERATION, rest @ ..] => check_payload::<Operation>(rest),
        [REPLY, rest @ ..] => check_payload::<Reply>(rest),
        _ => false,
    }
}

/// A state machine whose state is any bytes.
struct AnyState(Vec<u8>);

impl Snapshot for AnyState {
    fn snapshot(&self) -> Frozen {
        let state = self.0.clone();
        Frozen::new(move |to| to.write_all(&state))
    }

    fn restore(&mut self, from: &mut dyn Read) -> std::io::Result<()> {
        from.read_to_end(&mut self.0).map(drop)
    }
}

impl StateMachine for AnyState {
    type Operation = Raw;
    type Reply = Raw;

    fn handle_commit(&mut self, _: &Commit, operation: Raw) -> Raw {
        operation
    }
}

/// A file that is accepted must give the state that is in it. Its session table must answer a lookup of any
/// request.
fn check_file(input: &[u8]) -> bool {
    let Scratch(directory) = &Scratch::new();
    let (path, (_, file)) = (directory.join("backup"), snapshot_file(input));
    fs::write(&path, &file).expect("cannot write a file");
    let Ok(backup) = Backup::verify(&path) else { return false };
    let (state, protocol) = file[SECTOR..].split_at(backup.bytes as usize);
    if let Ok((loaded, AnyState(restored))) = Backup::load(&path, AnyState(Vec::new())) {
        assert_eq!((loaded, &restored[..]), (backup, state));
    }
    let header = snapshot_header(&file);
    let snapshot =
        vsr_core::Snapshot::assemble(header, protocol.to_vec().into(), state.to_vec().into());
    let Some(sessions) = snapshot.expect("the file was verified").sessions() else { return false };
    for (slot, number) in [(0, 1), (1, 2)] {
        for request in (0..16).chain([u64::MAX]) {
            let _ = sessions.lookup(
                SessionId { slot, number: OpNumber(number) },
                RequestNumber(request),
                0,
            );
        }
    }
    true
}

/// A restored store must execute operations, be consistent afterwards, and read its own snapshot.
fn check_store(mut input: &[u8]) -> bool {
    let mut store = Store::default();
    if store.restore(&mut take_part(&mut input)).is_err() {
        return false;
    }
    let parts = iter::repeat_with(|| take_part(&mut input)).take(OPERATIONS_MAX);
    let operations = parts.filter_map(|part| Operation::decode(part.to_vec().into()).ok());
    // After a flush the snapshot lists every shard, and its size no longer follows from the input's.
    for operation in
        operations.filter(|it| !matches!(it, Operation::Flush | Operation::Transaction { .. }))
    {
        let op = store.op().saturating_add(1);
        let reply = store.apply(Moment { timestamp: op.saturating_mul(1 << 20), op }, &operation);
        assert_eq!(Reply::decode(encoded(&reply).into()), Ok(reply));
    }
    assert_eq!(store.check(), Ok(()));
    let (snapshot, mut copy) = (written(&store), Store::default());
    copy.restore(&mut &snapshot[..]).expect("a store reads its own snapshot");
    assert_eq!((written(&copy), copy.digest()), (snapshot, store.digest()));
    true
}

fn check_payload<T: Payload + PartialEq + Debug>(input: &[u8]) -> bool {
    let Ok(value) = T::decode(input.to_vec().into()) else { return false };
    let again = encoded(&value);
    assert!(again.len() <= input.len(), "the encoder writes the shortest form");
    assert_eq!(T::decode(again.into()), Ok(value));
    true
}

fn written(store: &Store) -> Vec<u8> {
    let mut bytes = Vec::new();
    store.snapshot().write(&mut bytes).expect("writing to memory cannot fail");
    bytes
}

fn encoded(value: &impl Payload) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.encode(&mut bytes);
    bytes
}
