//! Operations and states of a user's types, in the positional and in the named encoding.
//!
//! The first byte of an input selects the decoder.

use bincode::serde::decode_from_slice;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::SocketAddr, time::Duration};
use vsr_actor::{Frozen, Payload, Snapshot};

const OPERATION: u8 = b'o';
const NAMED_OPERATION: u8 = b'O';
const STATE: u8 = b's';
const NAMED_STATE: u8 = b'S';

/// Has every type of serde's data model.
#[derive(Debug, Serialize, Deserialize)]
enum Value {
    Unit,
    Unsigned(u8, u16, u32, u64, u128),
    Signed(i8, i16, i32, i64, i128),
    Floats(f32, f64),
    Text { letter: char, text: String },
    Bytes(Bytes, Vec<u8>, [u8; 3]),
    Map(BTreeMap<String, Vec<Account>>),
    Standard(Duration, SocketAddr, Result<Marker, Pair>),
}

#[derive(Debug, Serialize, Deserialize)]
struct Account {
    id: Id,
    is_open: bool,
    #[serde(default)]
    limit: Option<i64>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Id(u64);

#[derive(Debug, Serialize, Deserialize)]
struct Pair(u8, ());

#[derive(Debug, Serialize, Deserialize)]
struct Marker;

/// Returns a value of each variant in each encoding.
pub fn seeds() -> Vec<Vec<u8>> {
    let accounts = [None, Some(-5)].map(|limit| Account { id: Id(7), is_open: true, limit });
    let values = [
        Value::Unit,
        Value::Unsigned(1, 300, 70_000, 1 << 40, 1 << 100),
        Value::Signed(-1, -300, -70_000, -1 << 40, -1 << 100),
        Value::Floats(0.5, f64::NAN),
        Value::Text { letter: '€', text: "größer".into() },
        Value::Bytes("bytes".into(), vec![1, 200], [3, 4, 5]),
        Value::Map([("key".into(), accounts.into())].into()),
        Value::Standard(Duration::new(3, 4), ([127, 0, 0, 1], 80).into(), Err(Pair(1, ()))),
    ];
    let seed = |form, value| [vec![form], encode(form, value)].concat();
    let forms = [OPERATION, NAMED_OPERATION, STATE, NAMED_STATE];
    values.iter().flat_map(|value| forms.map(|form| seed(form, value))).collect()
}

/// Returns whether the input is a value. A value must survive a round trip through every encoding.
pub fn check(input: &[u8]) -> bool {
    let Some((&form, bytes)) = input.split_first() else { return false };
    let value = decode(form, bytes);
    // Replicas of earlier releases decode with bincode, and all replicas must agree.
    let config = bincode::config::standard().with_limit::<{ 1 << 20 }>();
    if form == OPERATION {
        let expected = decode_from_slice::<Value, _>(bytes, config.with_fixed_int_encoding()).ok();
        let expected = expected.filter(|(_, read)| *read == bytes.len()).map(|(value, _)| value);
        assert_eq!(format!("{value:?}"), format!("{expected:?}"));
    } else if form == STATE {
        let expected = decode_from_slice::<Value, _>(bytes, config).ok().map(|(value, _)| value);
        assert_eq!(format!("{value:?}"), format!("{expected:?}"));
    }
    let Some(value) = value else { return false };
    for form in [OPERATION, NAMED_OPERATION, STATE, NAMED_STATE] {
        // Compared as text, because NaN differs from itself.
        assert_eq!(
            format!("{:?}", decode(form, &encode(form, &value))),
            format!("{:?}", Some(&value))
        );
    }
    true
}

fn decode(form: u8, mut bytes: &[u8]) -> Option<Value> {
    let mut state = Value::Unit;
    match form {
        OPERATION => Value::decode(bytes.to_vec().into()).ok(),
        NAMED_OPERATION => Value::decode_named(&bytes.to_vec().into(), 0..bytes.len()).ok(),
        STATE => state.restore(&mut bytes).ok().map(|()| state),
        NAMED_STATE => state.restore_named(&mut bytes).ok().map(|()| state),
        _ => None,
    }
}

fn encode(form: u8, value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    let write =
        |frozen: Frozen, to: &mut Vec<u8>| frozen.write(to).expect("the state can be restored");
    match form {
        OPERATION => value.encode_checked(&mut bytes).expect("the operation can be decoded"),
        NAMED_OPERATION => value.encode_named(&mut bytes).expect("the operation can be decoded"),
        STATE => write(value.snapshot(), &mut bytes),
        _ => write(value.snapshot_named(), &mut bytes),
    }
    bytes
}
