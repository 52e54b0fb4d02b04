//! Compares the decoder with `rmp_serde`, on seeded values and on damaged bytes.

use super::Decoder;
use crate::codec::{
    formats::{Format, Named},
    named::{trace_copying, trace_in_place},
    nesting::DepthLimit,
    read_trace::ReadTrace,
};
use bytes::Bytes;
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeOwned, IgnoredAny},
};
use std::{any::TypeId, collections::BTreeMap, fmt::Debug, net::Ipv4Addr};
use vsr_test_support::Random;

#[derive(Debug, Serialize, Deserialize)]
struct Unit;

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename = "_ExtStruct")]
struct Extension((i8, Bytes));

#[derive(Debug, Serialize, Deserialize)]
enum Shape {
    Plain,
    One(Option<char>),
    Two(Unit, f32),
    Named {
        #[serde(alias = "b")]
        a: i16,
        middle_name: u8,
        #[serde(default)]
        a_name_that_has_more_than_31_bytes: bool,
    },
    #[serde(other)]
    Other,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Any {
    Number(f64),
    Text(String),
    List(Vec<Any>),
    Map(BTreeMap<String, Any>),
}

/// `rmp_serde` has two texts for the end of the data. Only a round trip must choose the same one.
const END_IN_NUMBER: &str = "failed to fill whole buffer";
const END_IN_BYTES: &str = "unexpected end of file";

/// Returns what a decoder has made of some bytes.
fn outcome<T: Debug>(result: Result<T, impl ToString>) -> Result<String, String> {
    result.map(|value| format!("{value:?}")).map_err(|error| error.to_string())
}

fn assert_same<T: Debug + DeserializeOwned + 'static>(bytes: &[u8]) {
    assert_same_with::<T>(bytes, None);
}

fn assert_same_with<T: Debug + DeserializeOwned + 'static>(
    bytes: &[u8],
    trace: Option<&ReadTrace>,
) {
    let mut rest = bytes;
    let expected = T::deserialize(&mut rmp_serde::Deserializer::new(&mut rest));
    let expected = outcome(expected.map(|value| (value, rest)));

    let mut decoder = Decoder::new(bytes, trace);
    let found = outcome(T::deserialize(&mut decoder).map(|value| (value, decoder.rest)));
    if found == expected {
        return;
    }

    let [reworded, expected_reworded] = [&found, &expected]
        .map(|read| read.as_ref().map_err(|error| error.replace(END_IN_NUMBER, END_IN_BYTES)));
    if trace.is_none() && reworded == expected_reworded {
        return;
    }

    // `rmp_serde` checks the type of an extension before it reads the data, so it may find another fault first.
    let has_extension = TypeId::of::<T>() == TypeId::of::<Extension>()
        || bytes.iter().any(|byte| matches!(byte, 0xc7..=0xc9 | 0xd4..=0xd8));
    let is_truncated = reworded.is_err_and(|error| error.ends_with(END_IN_BYTES));
    assert!(
        has_extension && is_truncated && expected.is_err(),
        "{bytes:x?}: {found:?} != {expected:?}"
    );
}

/// Checks that a round trip learns the same from both decoders.
fn assert_same_trace<T: Debug + DeserializeOwned>(bytes: &[u8]) -> Result<String, String> {
    let [found, expected] = [trace_in_place::<T>, trace_copying::<T>].map(|read| {
        let trace = ReadTrace::default();
        let value = outcome(read(bytes, DepthLimit::LARGE_STACK, &trace));
        (value, trace.has_untyped.get(), trace.fields.take())
    });
    assert_eq!(found, expected, "{bytes:x?}");
    found.0
}

fn assert_same_with_any_byte<T: Debug + Serialize + DeserializeOwned + 'static>(value: T) {
    for bytes in [rmp_serde::to_vec_named(&value).unwrap(), rmp_serde::to_vec(&value).unwrap()] {
        T::deserialize(&mut Decoder::new(&bytes, None)).unwrap();
        assert_same_trace::<T>(&bytes).unwrap();

        for index in 0..bytes.len() {
            assert_same::<T>(&bytes[..index]);

            let mut changed = bytes.clone();
            for byte in 0..=u8::MAX {
                changed[index] = byte;
                assert_same::<T>(&changed);
                assert_same_with::<T>(&changed, Some(&ReadTrace::default()));
                assert_same::<Any>(&changed);
                assert_same::<IgnoredAny>(&changed);
            }
        }
    }
}

#[test]
fn every_kind_of_value_is_read_as_rmp_serde_reads_it() {
    assert_same_with_any_byte((u64::MAX, i64::MIN, 70_000_u32, -200_i32, 0.5, ()));
    assert_same_with_any_byte((u128::MAX, -1_i128, Ipv4Addr::LOCALHOST));
    assert_same_with_any_byte(vec![
        Shape::Plain,
        Shape::One(Some('é')),
        Shape::One(None),
        Shape::Two(Unit, 1.5),
    ]);
    assert_same_with_any_byte(Shape::Named {
        a: -3,
        middle_name: 1,
        a_name_that_has_more_than_31_bytes: true,
    });
    assert_same_with_any_byte(BTreeMap::from([("key".to_owned(), vec![0, 0, 0, 1_u8, 2])]));
    assert_same_with_any_byte((vec![0_u8; 17], BTreeMap::from_iter((0..17_u8).zip(0..17_u8))));
    assert_same_with_any_byte(rmp_serde::from_slice::<Extension>(&[0xc7, 3, 5, 1, 2, 3]).unwrap());
}

#[derive(Debug, Serialize, Deserialize)]
struct Order {
    number: i64,
    note: Option<String>,
    shapes: Vec<Shape>,
    extra: Option<Any>,
    picture: Bytes,
    parts: BTreeMap<u32, Order>,
}

/// Draws a number of any width.
fn draw_number(random: &mut Random) -> i64 {
    random.below(u64::MAX).cast_signed() >> random.below(64)
}

fn draw_text(random: &mut Random) -> String {
    ["a", "é", "middle_name"][random.below(3) as usize].repeat(random.below(30) as usize)
}

fn draw_shape(random: &mut Random) -> Shape {
    match random.below(4) {
        0 => Shape::Plain,
        1 => Shape::One(draw_text(random).chars().next()),
        2 => Shape::Two(Unit, draw_number(random) as f32),
        _ => Shape::Named {
            a: draw_number(random) as i16,
            middle_name: draw_number(random) as u8,
            a_name_that_has_more_than_31_bytes: random.below(2) == 0,
        },
    }
}

fn draw_order(random: &mut Random, depth: u64) -> Order {
    Order {
        number: draw_number(random),
        note: (random.below(2) == 0).then(|| draw_text(random)),
        shapes: (0..random.below(20)).map(|_| draw_shape(random)).collect(),
        extra: (random.below(4) == 0).then(|| Any::List(vec![Any::Text(draw_text(random))])),
        picture: draw_text(random).into(),
        parts: (0..random.below(depth))
            .map(|_| (draw_number(random) as u32, draw_order(random, depth - 1)))
            .collect(),
    }
}

#[test]
fn seeded_values_are_read_as_rmp_serde_reads_them() {
    for seed in 0..200 {
        let mut random = Random(seed);
        let order = draw_order(&mut random, 3);
        let mut bytes = Vec::new();
        Named::write(&order, &mut bytes).unwrap();
        assert_eq!(assert_same_trace::<Order>(&bytes), Ok(format!("{order:?}")), "seed {seed}");

        for _ in 0..10 {
            let mut damaged = bytes.clone();
            damaged[random.below(bytes.len() as u64) as usize] = random.below(256) as u8;
            assert_same::<Order>(&damaged);
            assert_same_with::<Order>(&damaged, Some(&ReadTrace::default()));
            assert_same::<Order>(&damaged[..random.below(bytes.len() as u64) as usize]);
        }
    }
}

#[test]
fn both_round_trips_refuse_too_few_and_too_many_bytes_in_the_same_words() {
    let mut bytes = Vec::new();
    Named::write(&draw_order(&mut Random(1), 1), &mut bytes).unwrap();
    for length in 0..bytes.len() {
        let [found, expected] = [trace_in_place::<Order>, trace_copying::<Order>].map(|read| {
            read(&bytes[..length], DepthLimit::LARGE_STACK, &ReadTrace::default()).unwrap_err()
        });
        assert_eq!(found, expected, "{length} bytes");
    }

    bytes.extend([1, 2]);
    assert_eq!(assert_same_trace::<Order>(&bytes), Err("2 bytes are left over".into()));
}

/// Decodes as `T`, which may borrow, and keeps nothing.
macro_rules! borrower {
    ($name:ident, $borrowed:ty) => {
        #[derive(Debug)]
        struct $name;

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                <$borrowed>::deserialize(deserializer).map(|_| Self)
            }
        }
    };
}

/// Reads a struct that declares its field, and borrows that field's name.
#[derive(Debug)]
struct BorrowsName;

impl<'de> Deserialize<'de> for BorrowsName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_struct("BorrowsName", &["name"], Self)
    }
}

impl<'de> serde::de::Visitor<'de> for BorrowsName {
    type Value = Self;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("a struct")
    }

    fn visit_map<A: serde::de::MapAccess<'de>>(self, mut fields: A) -> Result<Self, A::Error> {
        fields.next_entry::<&str, u8>().map(|_| self)
    }
}

#[test]
fn only_a_round_trip_refuses_types_that_borrow() {
    fn assert_refused<T: Debug + DeserializeOwned>(value: impl Serialize) {
        let bytes = rmp_serde::to_vec_named(&value).unwrap();
        T::deserialize(&mut Decoder::new(&bytes, None)).unwrap();

        let error = assert_same_trace::<T>(&bytes).unwrap_err();
        assert!(error.contains("expected a borrowed"), "{error}");
    }

    borrower!(BorrowsText, &str);
    borrower!(BorrowsBytes, &[u8]);
    assert_refused::<BorrowsText>("ada");
    assert_refused::<BorrowsBytes>(Bytes::from("ada"));
    assert_refused::<BorrowsName>(BTreeMap::from([("name", 1)]));
}

#[test]
fn a_declared_name_matches_only_itself() {
    const LETTERS: &str = "abcdefghijklmnopqrstuvwxyz01234";

    for length in 0..=LETTERS.len() {
        let names = vec![&LETTERS[..length]].leak();
        let bytes = rmp_serde::to_vec(names[0]).unwrap();
        assert_eq!(Decoder::new(&bytes, None).declared_name(names), Some(0));

        for index in 1..bytes.len() {
            let mut other = bytes.clone();
            other[index] = b'_';
            assert_eq!(Decoder::new(&other, None).declared_name(names), None, "{other:?}");
        }
    }
}
