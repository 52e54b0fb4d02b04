//! The wrappers around bincode must not change what it writes, reads or refuses, because replicas of earlier
//! releases must agree with this one.

use super::{
    formats::{Format, OPERATION_BYTES_MAX, Operation, State, write_bincode},
    nesting::{UNNAMED_MAX, on_large_stack, read_nested},
    serializer::{Observed, WriteObserver},
    unnamed,
};
use bincode::{
    config::{self, Config},
    error::DecodeError,
    serde::encode_to_vec,
};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeOwned, Visitor},
    ser::SerializeTuple,
};
use std::{array, cell::RefCell, collections::BTreeMap, fmt::Debug, net::Ipv6Addr};

#[derive(Serialize, Deserialize, Debug)]
enum Order {
    Nothing,
    Key([u8; 3]),
    Pair(i8, f32),
    Named { text: String, bytes: Vec<u8>, sign: char, more: Option<Box<Order>> },
}

#[derive(Serialize, Deserialize, Debug)]
struct Unit;

#[derive(Serialize, Deserialize, Debug)]
struct Numbers(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128, f32, f64, bool, char);

/// A byte buffer that is read either owned or borrowed.
#[derive(Debug)]
struct Raw<const OWNED: bool>(Vec<u8>);

impl<const OWNED: bool> Serialize for Raw<OWNED> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

struct BytesVisitor;

impl Visitor<'_> for BytesVisitor {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("bytes")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        Ok(bytes.to_vec())
    }
}

impl<'de, const OWNED: bool> Deserialize<'de> for Raw<OWNED> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if OWNED {
            from.deserialize_byte_buf(BytesVisitor)
        } else {
            from.deserialize_bytes(BytesVisitor)
        }
        .map(Self)
    }
}

/// Catches the error of a string that cannot be read.
fn or_empty<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Ok(String::deserialize(from).unwrap_or_default())
}

#[derive(Serialize, Deserialize, Debug)]
struct Lenient {
    #[serde(deserialize_with = "or_empty")]
    name: String,
    #[serde(deserialize_with = "or_empty")]
    other: String,
    number: u32,
}

/// Asserts that plain and wrapped bincode return the same value or error, and returns it as text.
fn both<T: DeserializeOwned + Debug>(bytes: &[u8]) -> String {
    let shown = |read: Result<(T, usize), DecodeError>| format!("{read:?}");
    // Plain bincode needs its limit, or it would allocate any announced length.
    let limited =
        bincode::config::standard().with_fixed_int_encoding().with_limit::<OPERATION_BYTES_MAX>();
    let theirs = shown(bincode::serde::decode_from_slice(bytes, limited));
    let ours = shown(read_nested(|depth| Operation::read_prefix(bytes, depth, ())));
    // A length beyond both the limit and the input may be reported as either.
    if theirs == "Err(LimitExceeded)" && bytes.len() <= OPERATION_BYTES_MAX {
        assert!(ours.starts_with("Err(UnexpectedEnd"), "{ours}");
        return theirs;
    }
    assert_eq!(ours, theirs, "{} bytes: {:?}", bytes.len(), &bytes[..bytes.len().min(200)]);
    theirs
}

/// Compares both decoders on a value, on each of its prefixes, and with each byte changed.
fn is_read_like_bincode<T: Serialize + DeserializeOwned + Debug>(value: &T) {
    let bytes =
        bincode::serde::encode_to_vec(value, Operation::config()).expect("serde can write it");
    assert_eq!(both::<T>(&bytes), format!("Ok(({value:?}, {}))", bytes.len()));
    for at in 0..bytes.len() {
        both::<T>(&bytes[..at]);
        for change in [1, 2, 4, 0x40, 0x80, 0xff] {
            let mut changed = bytes.clone();
            changed[at] ^= change;
            both::<T>(&changed);
        }
    }
}

#[test]
fn everything_is_read_as_bincode_reads_it() {
    for sign in ['a', 'ß', '€', '🦀'] {
        let inner = Order::Named { text: "häuser".into(), bytes: vec![1, 0xff], sign, more: None };
        let more = Some(Box::new(inner));
        is_read_like_bincode(&Order::Named { text: String::new(), bytes: Vec::new(), sign, more });
    }
    for first in 0..=u8::MAX {
        both::<char>(&[first, 0x90, 0x80, 0x80]);
    }
    is_read_like_bincode(&(Order::Nothing, Order::Key([7, 8, 9]), Order::Pair(-3, 0.5), Unit, ()));
    is_read_like_bincode(&BTreeMap::from([
        ("one".to_owned(), vec![Some(1_u16), None]),
        (String::new(), vec![]),
    ]));
    is_read_like_bincode(&(Raw::<true>(vec![1, 2, 3]), Raw::<false>(vec![4, 5])));
    let (least, most) = ((i8::MIN, i16::MIN, i32::MIN, i64::MIN, i128::MIN), u128::MAX - 5);
    is_read_like_bincode(&Numbers(
        7,
        0x0102,
        0x0102_0304,
        1 << 40,
        most,
        least.0,
        least.1,
        least.2,
        least.3,
        least.4,
        -0.0,
        1e300,
        true,
        '€',
    ));
    assert!(both::<serde_json::Value>(&[0; 8]).contains("AnyNotSupported"));
}

#[test]
fn a_type_that_catches_errors_skips_a_length_that_is_too_long() {
    let limit = OPERATION_BYTES_MAX as u64;
    for lengths in [
        [50, 0],
        [limit - 21, 0],
        [limit, 0],
        [limit / 2, limit / 2],
        [u64::MAX, 0],
        [u64::MAX - 8, 0],
    ] {
        let mut bytes: Vec<u8> = lengths.iter().flat_map(|length| length.to_le_bytes()).collect();
        bytes.extend(7_u32.to_le_bytes());
        let read = read_nested(|depth| Operation::read_prefix::<Lenient>(&bytes, depth, ()));
        assert_eq!(
            format!("{read:?}"),
            r#"Ok((Lenient { name: "", other: "", number: 7 }, 20))"#,
            "{lengths:?}"
        );
    }
}

#[test]
fn more_than_the_limit_is_not_read() {
    let mut bytes = vec![0; OPERATION_BYTES_MAX + 1];
    assert!(both::<u8>(&bytes).starts_with("Ok"));
    bytes[..8].copy_from_slice(&(OPERATION_BYTES_MAX as u64 - 7).to_le_bytes());
    assert_eq!(both::<Raw<false>>(&bytes), "Err(LimitExceeded)");
}

#[derive(Serialize, Clone)]
enum Variants {
    Unit,
    Newtype(u8),
    Tuple(u8, i64),
    Struct { byte: u8, text: String },
}

#[derive(Serialize)]
struct Newtype(u8);

#[derive(Serialize)]
struct Fields {
    byte: u8,
    #[serde(skip_serializing_if = "Option::is_none")]
    skipped: Option<u8>,
}

/// A tuple of bytes whose announced length differs from its real one.
struct Tuple(usize, u8);

impl Serialize for Tuple {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut tuple = serializer.serialize_tuple(self.0)?;
        (0..self.1).try_for_each(|byte| tuple.serialize_element(&byte))?;
        tuple.end()
    }
}

struct WithoutLength;

impl Serialize for WithoutLength {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq((0..9).filter(|it| it % 2 == 0))
    }
}

/// Compares both encoders in both formats, on the value alone and inside a tuple.
fn is_written_like_bincode(value: impl Serialize) {
    fn agrees<F: Format>(value: &impl Serialize, format: impl Config) {
        let (mut bytes, theirs) = (Vec::new(), encode_to_vec(value, format));
        let ours = write_bincode(&Observed::new(value, &()), &mut bytes, format).map(|()| bytes);
        assert_eq!(format!("{ours:?}"), format!("{theirs:?}"));
        let mut in_bulk = Vec::new();
        assert_eq!(
            unnamed::write::<F>(value, &(), &mut in_bulk).ok().map(|()| in_bulk),
            theirs.ok()
        );
    }
    let both = (&value, (1_u8, 2_u8, 3_u8, &value, 5_u8, 6_u8, &value, 8_u8));
    agrees::<Operation>(&both, Operation::config());
    agrees::<State>(&both, config::standard());
}

#[test]
fn everything_is_written_as_bincode_writes_it() {
    let text = "häuser".to_owned();
    [
        Variants::Unit,
        Variants::Newtype(251),
        Variants::Tuple(9, -300),
        Variants::Struct { byte: 9, text },
    ]
    .iter()
    .for_each(is_written_like_bincode);
    [None, Some(9_u8)].iter().for_each(is_written_like_bincode);
    is_written_like_bincode(Numbers(
        255,
        251,
        1 << 16,
        1 << 40,
        u128::MAX,
        -1,
        -200,
        i32::MIN,
        5,
        i128::MIN,
        -0.0,
        1e300,
        true,
        '€',
    ));
    is_written_like_bincode(((), Unit));
    is_written_like_bincode(Newtype(9));
    is_written_like_bincode(Fields { byte: 9, skipped: None });
    is_written_like_bincode(BTreeMap::from([(1_u8, vec![7_u8; 300]), (2, vec![])]));
    is_written_like_bincode(bytes::Bytes::from_static(b"raw"));
    is_written_like_bincode(format_args!("{:3}", 7));
    is_written_like_bincode(Ipv6Addr::LOCALHOST);
    is_written_like_bincode([array::from_fn::<u8, 32, _>(|at| at as u8); 8]);
    is_written_like_bincode(WithoutLength);
}

#[test]
fn bytes_of_any_number_stay_in_their_order() {
    for count in 0..100 {
        [0, 8, count.into()]
            .into_iter()
            .for_each(|said| is_written_like_bincode(Tuple(said, count)));
    }
}

/// The types that are copied at once, and others with the same sizes.
#[derive(Serialize, Deserialize, Debug)]
struct Copied {
    id: [u8; 16],
    hash: [u8; 32],
    bytes: Vec<u8>,
    nested: Vec<Vec<u8>>,
    signed: ([i8; 16], Vec<i8>),
    others: ([bool; 32], [u8; 24], u128, String, Vec<u16>),
}

fn copied(length: usize) -> Copied {
    Copied {
        id: array::from_fn(|at| 250 - at as u8),
        hash: array::from_fn(|at| 8 * at as u8),
        bytes: (0..length).map(|at| at as u8).collect(),
        nested: vec![vec![], vec![0xff, 1]],
        signed: ([-2; 16], vec![-1, 2]),
        others: ([true; 32], [9; 24], 300, "häuser".into(), vec![300, 1]),
    }
}

#[test]
fn bytes_that_are_copied_at_once_keep_their_encoding() {
    // The length of a state's vector takes more bytes from 251 on.
    [0, 1, 250, 251, 70_000].map(copied).iter().for_each(is_written_like_bincode);
    is_read_like_bincode(&copied(5));
    is_read_like_bincode(&copied(0).id);
    is_read_like_bincode(&copied(9).bytes);
}

/// A case that is not reported gets no round trip.
#[test]
fn bytes_that_are_copied_at_once_report_the_same_cases() {
    #[derive(Default)]
    struct Cases(RefCell<Vec<(u64, u64)>>);

    impl WriteObserver for Cases {
        type Fields = ();

        fn case(&self, type_number: fn() -> u64, case: u64) {
            self.0.borrow_mut().push((type_number(), case));
        }
    }

    for value in [copied(0), copied(1)] {
        let (in_bulk, bytewise) = (Cases::default(), Cases::default());
        assert_eq!(unnamed::write::<Operation>(&value, &in_bulk, &mut Vec::new()), Ok(()));
        assert_eq!(Operation::write(&Observed::new(&value, &bytewise), &mut Vec::new()), Ok(()));
        assert_eq!(in_bulk.0, bytewise.0);
    }
}

#[test]
fn bytes_that_are_copied_at_once_have_the_same_nesting_limit() {
    struct Deep(u64);

    impl Serialize for Deep {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            if self.0 > 1 { (Self(self.0 - 1),).serialize(to) } else { (vec![7_u8],).serialize(to) }
        }
    }

    for (value, fits) in [(Deep((UNNAMED_MAX - 1).into()), true), (Deep(UNNAMED_MAX.into()), false)]
    {
        let bytewise =
            on_large_stack(|| Operation::write(&Observed::new(&value, &()), &mut Vec::new()));
        assert_eq!(bytewise.is_ok(), fits);
        assert_eq!(unnamed::write::<Operation>(&value, &(), &mut Vec::new()), bytewise);
    }
}

#[test]
fn a_type_that_catches_the_error_of_truncated_bytes_continues_where_bincode_does() {
    fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
        from: D,
    ) -> Result<T, D::Error> {
        Ok(T::deserialize(from).unwrap_or_default())
    }

    #[derive(Serialize, Deserialize, Debug)]
    struct Forgiving(
        #[serde(deserialize_with = "or_default")] (Vec<u8>, [u8; 16], [u8; 32]),
        #[serde(deserialize_with = "or_default")] u8,
    );

    let Copied { id, hash, bytes, .. } = copied(5);
    is_read_like_bincode(&Forgiving((bytes, id, hash), 7));
}

#[test]
fn a_small_stored_reply_is_checked_without_mapping_a_stack() {
    fn on_this_stack<'de, D: Deserializer<'de>>(from: D) -> Result<u8, D::Error> {
        assert!(stacker::remaining_stack() < Some(64 << 20), "it is decoded on the large stack");
        u8::deserialize(from)
    }

    #[derive(Serialize, Deserialize, Debug, PartialEq)]
    struct Reply(#[serde(deserialize_with = "on_this_stack")] u8);

    assert_eq!(super::unnamed::decode_checked(&[7]).map_err(|error| error.why), Ok(Reply(7)));
}
