//! Reads operations and replies in bincode's form with integers of fixed width.
//!
//! bincode reads that, too, but takes some thirty instructions for each byte of an array or a `Vec<u8>`, and every replica reads every operation. With 64 such
//! bytes an operation of three replicas takes 5 000 instructions less this way. What is read, what is refused, and why, is the same.

use super::{DECODED_BYTES_MAX, nesting};
use bincode::{
    error::{AllowedEnumVariants, DecodeError},
    serde::DecodeError as SerdeError,
};
use serde::{
    Deserializer,
    de::{
        DeserializeOwned, DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess, SeqAccess, VariantAccess,
        Visitor,
    },
};
use std::mem::needs_drop;

/// A value, and how many bytes it takes.
///
/// # Errors
/// As bincode's.
#[inline]
pub(super) fn read<T: DeserializeOwned>(from: &[u8]) -> Result<(T, usize), DecodeError> {
    let mut reader = Reader::new(from, nesting::SHALLOW);
    let value = T::deserialize(&mut reader);
    if reader.is_too_deep {
        return nesting::on_large_stack(|| {
            let mut reader = Reader::new(from, nesting::READ_MAX);
            Ok((T::deserialize(&mut reader)?, reader.consumed()))
        });
    }
    Ok((value?, reader.consumed()))
}

/// bincode counts the bytes of each value before it looks whether they are there, and reads nothing more once there were too many. That matters to types that
/// catch an error and go on, and replicas must agree on them: so here the bytes behind the limit are withheld.
struct Reader<'de> {
    rest: &'de [u8],
    /// How many bytes behind `rest` may not be read.
    withheld: usize,
    /// Of everything.
    length: usize,
    /// Bytes of values that ended too early. With what is consumed they fit into a `usize`: beyond the limit nothing is consumed any more.
    missing: usize,
    /// How many more levels may be entered.
    levels: u32,
    /// A flag and not only an error, because a type may catch errors.
    is_too_deep: bool,
}

impl<'de> Reader<'de> {
    #[inline]
    fn new(from: &'de [u8], levels: u32) -> Self {
        let mut reader =
            Self { rest: from, withheld: 0, length: from.len(), missing: 0, levels, is_too_deep: false };
        reader.withhold(DECODED_BYTES_MAX);
        reader
    }

    /// Reads the parts of a value. The limit keeps crafted bytes from overflowing the stack.
    #[inline]
    fn nested<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<T, DecodeError> {
        // A recursive value owns memory, so one that is not dropped needs no counting.
        if !needs_drop::<T>() {
            return read(self);
        }
        if self.levels == 0 {
            self.is_too_deep = true;
            return Err(DecodeError::OtherString(nesting::too_deep(nesting::READ_MAX)));
        }
        self.levels -= 1;
        let value = read(self);
        self.levels += 1;
        value
    }

    #[inline]
    fn consumed(&self) -> usize {
        self.length - self.withheld - self.rest.len()
    }

    /// Leaves at most so many bytes.
    #[inline]
    fn withhold(&mut self, room: usize) {
        if self.rest.len() > room {
            self.withheld += self.rest.len() - room;
            self.rest = &self.rest[..room];
        }
    }

    /// What to say of a value for which there is too little.
    #[cold]
    fn ends(&mut self, wanted: usize) -> DecodeError {
        let Some(counted) = (self.consumed() + self.missing).checked_add(wanted) else {
            return DecodeError::LimitExceeded;
        };
        let additional = wanted.saturating_sub(self.rest.len() + self.withheld);
        self.missing += wanted;
        self.withhold(DECODED_BYTES_MAX.saturating_sub(counted));
        if counted > DECODED_BYTES_MAX {
            DecodeError::LimitExceeded
        } else {
            DecodeError::UnexpectedEnd { additional }
        }
    }

    #[inline]
    fn bytes<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        match self.rest.split_first_chunk() {
            Some((bytes, rest)) => {
                self.rest = rest;
                Ok(*bytes)
            }
            None => Err(self.ends(N)),
        }
    }

    #[inline]
    fn split_off(&mut self, length: usize) -> Result<&'de [u8], DecodeError> {
        match self.rest.split_at_checked(length) {
            Some((slice, rest)) => {
                self.rest = rest;
                Ok(slice)
            }
            None => Err(self.ends(length)),
        }
    }

    #[inline]
    fn length(&mut self) -> Result<usize, DecodeError> {
        let length = u64::from_le_bytes(self.bytes()?);
        length.try_into().map_err(|_| DecodeError::OutsideUsizeRange(length))
    }

    /// What says its length first. No memory is taken for bytes that are not there.
    #[inline]
    fn slice(&mut self) -> Result<&'de [u8], DecodeError> {
        let length = self.length()?;
        self.split_off(length)
    }

    #[inline]
    fn text(&mut self) -> Result<&'de str, DecodeError> {
        std::str::from_utf8(self.slice()?).map_err(|inner| DecodeError::Utf8 { inner })
    }

    /// In UTF-8, without a length.
    fn char(&mut self) -> Result<char, DecodeError> {
        let mut bytes = [0; 4];
        [bytes[0]] = self.bytes()?;
        let width = match bytes[0] {
            ..0x80 => return Ok(char::from(bytes[0])),
            0xc2..0xe0 => 2,
            0xe0..0xf0 => 3,
            0xf0..0xf5 => 4,
            _ => return Err(DecodeError::InvalidCharEncoding(bytes)),
        };
        bytes[1..width].copy_from_slice(self.split_off(width - 1)?);
        let text = std::str::from_utf8(&bytes[..width]).ok();
        text.and_then(|text| text.chars().next()).ok_or(DecodeError::InvalidCharEncoding(bytes))
    }
}

macro_rules! numbers {
    ($($deserialize:ident $visit:ident $number:ident;)+) => {$(
        #[inline]
        fn $deserialize<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
            visitor.$visit($number::from_le_bytes(self.bytes()?))
        }
    )+};
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = DecodeError;

    numbers! {
        deserialize_u8 visit_u8 u8;
        deserialize_u16 visit_u16 u16;
        deserialize_u32 visit_u32 u32;
        deserialize_u64 visit_u64 u64;
        deserialize_u128 visit_u128 u128;
        deserialize_i8 visit_i8 i8;
        deserialize_i16 visit_i16 i16;
        deserialize_i32 visit_i32 i32;
        deserialize_i64 visit_i64 i64;
        deserialize_i128 visit_i128 i128;
        deserialize_f32 visit_f32 f32;
        deserialize_f64 visit_f64 f64;
    }

    #[inline]
    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.bytes()? {
            [0] => visitor.visit_bool(false),
            [1] => visitor.visit_bool(true),
            [other] => Err(DecodeError::InvalidBooleanValue(other)),
        }
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_char(self.char()?)
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_borrowed_str(self.text()?)
    }

    #[inline]
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_string(self.text()?.to_owned())
    }

    #[inline]
    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_borrowed_bytes(self.slice()?)
    }

    #[inline]
    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_byte_buf(self.slice()?.to_owned())
    }

    #[inline]
    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.bytes()? {
            [0] => visitor.visit_none(),
            [1] => self.nested(|reader| visitor.visit_some(reader)),
            [other] => Err(DecodeError::UnexpectedVariant {
                type_name: "Option<T>",
                allowed: &AllowedEnumVariants::Range { min: 0, max: 1 },
                found: other.into(),
            }),
        }
    }

    #[inline]
    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_unit()
    }

    #[inline]
    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_unit()
    }

    #[inline]
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.nested(|reader| visitor.visit_newtype_struct(reader))
    }

    #[inline]
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let left = self.length()?;
        self.nested(|reader| visitor.visit_seq(Parts { reader, left }))
    }

    #[inline]
    fn deserialize_tuple<V: Visitor<'de>>(self, left: usize, visitor: V) -> Result<V::Value, DecodeError> {
        self.nested(|reader| visitor.visit_seq(Parts { reader, left }))
    }

    #[inline]
    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        left: usize,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.nested(|reader| visitor.visit_seq(Parts { reader, left }))
    }

    #[inline]
    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        let left = self.length()?;
        self.nested(|reader| visitor.visit_map(Parts { reader, left }))
    }

    #[inline]
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.nested(|reader| visitor.visit_seq(Parts { reader, left: fields.len() }))
    }

    #[inline]
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        visitor.visit_enum(self)
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, DecodeError> {
        Err(DecodeError::Serde(SerdeError::AnyNotSupported))
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, _: V) -> Result<V::Value, DecodeError> {
        Err(DecodeError::Serde(SerdeError::IdentifierNotSupported))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, DecodeError> {
        Err(DecodeError::Serde(SerdeError::IgnoredAnyNotSupported))
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        false
    }
}

impl<'de> EnumAccess<'de> for &mut Reader<'de> {
    type Error = DecodeError;
    type Variant = Self;

    #[inline]
    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self), DecodeError> {
        let variant = u32::from_le_bytes(self.bytes()?);
        Ok((seed.deserialize(variant.into_deserializer())?, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Reader<'de> {
    type Error = DecodeError;

    #[inline]
    fn unit_variant(self) -> Result<(), DecodeError> {
        Ok(())
    }

    #[inline]
    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, DecodeError> {
        self.nested(|reader| seed.deserialize(reader))
    }

    #[inline]
    fn tuple_variant<V: Visitor<'de>>(self, left: usize, visitor: V) -> Result<V::Value, DecodeError> {
        self.nested(|reader| visitor.visit_seq(Parts { reader, left }))
    }

    #[inline]
    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.nested(|reader| visitor.visit_seq(Parts { reader, left: fields.len() }))
    }
}

/// Elements, fields or entries, one after the other.
struct Parts<'a, 'de> {
    reader: &'a mut Reader<'de>,
    left: usize,
}

impl<'de> SeqAccess<'de> for Parts<'_, 'de> {
    type Error = DecodeError;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, DecodeError> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        seed.deserialize(&mut *self.reader).map(Some)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> MapAccess<'de> for Parts<'_, 'de> {
    type Error = DecodeError;

    #[inline]
    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, DecodeError> {
        self.next_element_seed(seed)
    }

    #[inline]
    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, DecodeError> {
        seed.deserialize(&mut *self.reader)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Operation, *};
    use serde::{Deserialize, Serialize, Serializer};
    use std::{collections::BTreeMap, fmt::Debug};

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
    struct Numbers(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128, f32, f64, bool, bool);

    /// Bytes that are written as such, and read in one of the two ways.
    #[derive(Debug)]
    struct Raw<const OWNED: bool>(Vec<u8>);

    impl<const OWNED: bool> Serialize for Raw<OWNED> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.serialize_bytes(&self.0)
        }
    }

    struct Taken;

    impl Visitor<'_> for Taken {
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
            if OWNED { from.deserialize_byte_buf(Taken) } else { from.deserialize_bytes(Taken) }.map(Self)
        }
    }

    /// What is not there is empty, as some have it who know JSON.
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

    /// Whether both read the same, or refuse it for the same reason; and what they say.
    fn both<T: DeserializeOwned + Debug>(bytes: &[u8]) -> String {
        let shown = |read: Result<(T, usize), DecodeError>| format!("{read:?}");
        let theirs = shown(bincode::serde::decode_from_slice(bytes, Operation::format()));
        assert_eq!(shown(read(bytes)), theirs, "{} bytes: {:?}", bytes.len(), &bytes[..bytes.len().min(200)]);
        theirs
    }

    /// The same whatever is cut off, and whatever byte is changed.
    fn agrees_with_bincode<T: Serialize + DeserializeOwned + Debug>(value: &T) {
        let bytes = bincode::serde::encode_to_vec(value, Operation::format()).expect("serde can write it");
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
            agrees_with_bincode(&Order::Named { text: String::new(), bytes: Vec::new(), sign, more });
        }
        for first in 0..=u8::MAX {
            both::<char>(&[first, 0x90, 0x80, 0x80]);
        }
        agrees_with_bincode(&(Order::Nothing, Order::Key([7, 8, 9]), Order::Pair(-3, 0.5), Unit, ()));
        agrees_with_bincode(&BTreeMap::from([
            ("one".to_owned(), vec![Some(1_u16), None]),
            (String::new(), vec![]),
        ]));
        agrees_with_bincode(&(Raw::<true>(vec![1, 2, 3]), Raw::<false>(vec![4, 5])));
        let (least, most) = ((i8::MIN, i16::MIN, i32::MIN, i64::MIN, i128::MIN), u128::MAX - 5);
        agrees_with_bincode(&Numbers(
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
            false,
        ));
        assert!(both::<serde_json::Value>(&[0; 8]).contains("AnyNotSupported"));
    }

    #[test]
    fn who_goes_on_after_an_error_reads_the_same() {
        agrees_with_bincode(&Lenient { name: "a".into(), other: "b".into(), number: 7 });
        let limit = DECODED_BYTES_MAX as u64;
        for lengths in [
            [limit, 0],
            [limit - 20, 0],
            [limit - 21, 0],
            [limit / 2, limit / 2],
            [u64::MAX, 0],
            [u64::MAX - 8, 0],
            [9, limit - 30],
        ] {
            let mut bytes: Vec<u8> = lengths.iter().flat_map(|length| length.to_le_bytes()).collect();
            bytes.extend(7_u32.to_le_bytes());
            both::<Lenient>(&bytes);
        }
    }

    #[test]
    fn more_than_the_limit_is_not_read() {
        let mut bytes = vec![0; DECODED_BYTES_MAX + 1];
        assert!(both::<u8>(&bytes).starts_with("Ok"));
        bytes[..8].copy_from_slice(&(DECODED_BYTES_MAX as u64 - 7).to_le_bytes());
        assert_eq!(both::<Raw<false>>(&bytes), "Err(LimitExceeded)");
    }
}
