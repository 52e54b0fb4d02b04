//! Compares the decoder with `rmp_serde`, also on damaged bytes.

use super::Decoder;
use bytes::Bytes;
use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IgnoredAny},
};
use std::{collections::BTreeMap, fmt::Debug, net::Ipv4Addr};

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

fn assert_same<T: Debug + DeserializeOwned>(bytes: &[u8]) {
    let mut rest = bytes;
    let expected = T::deserialize(&mut rmp_serde::Deserializer::new(&mut rest))
        .ok()
        .map(|value| (value, rest));
    let mut decoder = Decoder::new(bytes);
    let found = T::deserialize(&mut decoder).ok().map(|value| (value, decoder.rest));
    assert_eq!(format!("{found:?}"), format!("{expected:?}"), "{bytes:x?}");
}

fn assert_same_with_any_byte<T: Debug + Serialize + DeserializeOwned>(value: T) {
    for bytes in [rmp_serde::to_vec_named(&value).unwrap(), rmp_serde::to_vec(&value).unwrap()] {
        T::deserialize(&mut Decoder::new(&bytes)).unwrap();
        for index in 0..bytes.len() {
            assert_same::<T>(&bytes[..index]);

            let mut changed = bytes.clone();
            for byte in 0..=u8::MAX {
                changed[index] = byte;
                assert_same::<T>(&changed);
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
