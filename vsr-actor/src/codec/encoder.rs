//! Writes values in bincode's form, byte for byte. Numbers and texts are written by bincode itself.
//!
//! serde hands over an array of bytes, such as a key or a hash, one byte at a time, and bincode appends each to the output. Here they are collected on the
//! stack first, in a loop that the compiler makes one copy of. A replica stands still while its state is written.

use bincode::{
    Encode,
    config::Config,
    enc::{EncoderImpl, write::Writer},
    error::EncodeError,
    serde::EncodeError as SerdeError,
};
use serde::ser::{
    Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};
use std::mem::take;

type Written<T = ()> = Result<T, EncodeError>;

/// Appends a value. After an error a part of it may be there.
#[inline]
pub(super) fn write<T: Serialize + ?Sized>(value: &T, into: &mut Vec<u8>, format: impl Config) -> Written {
    value.serialize(Encoder { into, format, pending: None })
}

/// Writes one value.
struct Encoder<'a, C> {
    into: &'a mut Vec<u8>,
    format: C,
    /// Only for one of many [`Elements`].
    pending: Option<&'a mut Pending>,
}

/// Writes the elements of an array or a tuple.
struct Elements<'a, C> {
    into: &'a mut Vec<u8>,
    format: C,
    are_many: bool,
    pending: Pending,
}

/// Fewer bytes are appended sooner one by one.
const COLLECTED_MIN: usize = 8;
/// The longest array that serde knows.
const COLLECTED_MAX: usize = 32;

/// Bytes that belong behind the output, before anything else.
#[derive(Default)]
struct Pending {
    bytes: [u8; COLLECTED_MAX],
    /// Goes on counting when `bytes` is full and used again: only so does the compiler see that an array never gets there.
    count: usize,
}

// `bytes` is copied before it is appended: a reference to it would keep `count` out of a register.
impl Pending {
    #[inline(always)]
    fn push(&mut self, byte: u8, into: &mut Vec<u8>) {
        let at = self.count;
        if at < COLLECTED_MAX {
            self.bytes[at] = byte;
        } else {
            if at.is_multiple_of(COLLECTED_MAX) {
                into.extend_from_slice(&{ self.bytes });
            }
            self.bytes[at % COLLECTED_MAX] = byte;
        }
        self.count = at + 1;
    }

    #[inline(always)]
    fn flush(&mut self, into: &mut Vec<u8>) {
        if let Some(last) = take(&mut self.count).checked_sub(1) {
            into.extend_from_slice(&{ self.bytes }[..=last % COLLECTED_MAX]);
        }
    }
}

struct Output<'a>(&'a mut Vec<u8>);

impl Writer for Output<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Written {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

impl<'a, C: Config> Encoder<'a, C> {
    /// For every value but a byte.
    #[inline]
    fn flushed(self) -> Self {
        if let Some(pending) = self.pending {
            pending.flush(self.into);
        }
        Self { pending: None, ..self }
    }

    #[inline]
    fn put(self, value: impl Encode) -> Written<Self> {
        let this = self.flushed();
        value.encode(&mut EncoderImpl::new(Output(this.into), this.format))?;
        Ok(this)
    }
}

macro_rules! leaves {
    ($($method:ident $type:ty),* $(,)?) => {$(
        #[inline]
        fn $method(self, value: $type) -> Written {
            self.put(value).map(drop)
        }
    )*};
}

impl<'a, C: Config> Serializer for Encoder<'a, C> {
    type Ok = ();
    type Error = EncodeError;
    type SerializeSeq = Self;
    type SerializeTuple = Elements<'a, C>;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    leaves! {
        serialize_bool bool, serialize_char char, serialize_str &str, serialize_bytes &[u8], serialize_f32 f32, serialize_f64 f64,
        serialize_i8 i8, serialize_i16 i16, serialize_i32 i32, serialize_i64 i64, serialize_i128 i128,
        serialize_u16 u16, serialize_u32 u32, serialize_u64 u64, serialize_u128 u128,
    }

    #[inline]
    fn serialize_u8(self, byte: u8) -> Written {
        match self.pending {
            Some(pending) => pending.push(byte, self.into),
            None => self.into.push(byte),
        }
        Ok(())
    }

    #[inline]
    fn serialize_none(self) -> Written {
        self.put(0_u8).map(drop)
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Written {
        value.serialize(self.put(1_u8)?)
    }

    #[inline]
    fn serialize_unit(self) -> Written {
        Ok(())
    }

    #[inline]
    fn serialize_unit_struct(self, _: &str) -> Written {
        Ok(())
    }

    #[inline]
    fn serialize_unit_variant(self, _: &str, index: u32, _: &str) -> Written {
        self.put(index).map(drop)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Written {
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        index: u32,
        _: &str,
        value: &T,
    ) -> Written {
        value.serialize(self.put(index)?)
    }

    #[inline]
    fn serialize_seq(self, length: Option<usize>) -> Written<Self> {
        self.serialize_map(length)
    }

    #[inline]
    fn serialize_tuple(self, length: usize) -> Written<Elements<'a, C>> {
        let Self { into, format, .. } = self.flushed();
        Ok(Elements { into, format, are_many: length >= COLLECTED_MIN, pending: Pending::default() })
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &str, _: usize) -> Written<Self> {
        Ok(self.flushed())
    }

    #[inline]
    fn serialize_tuple_variant(self, _: &str, index: u32, _: &str, _: usize) -> Written<Self> {
        self.put(index)
    }

    #[inline]
    fn serialize_map(self, length: Option<usize>) -> Written<Self> {
        let Some(length) = length else { return Err(EncodeError::Serde(SerdeError::SequenceMustHaveLength)) };
        self.put(length)
    }

    #[inline]
    fn serialize_struct(self, _: &str, _: usize) -> Written<Self> {
        Ok(self.flushed())
    }

    #[inline]
    fn serialize_struct_variant(self, _: &str, index: u32, _: &str, _: usize) -> Written<Self> {
        self.put(index)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl<C: Config> SerializeTuple for Elements<'_, C> {
    type Ok = ();
    type Error = EncodeError;

    #[inline(always)]
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Written {
        let pending = self.are_many.then_some(&mut self.pending);
        value.serialize(Encoder { into: self.into, format: self.format, pending })
    }

    #[inline(always)]
    fn end(mut self) -> Written {
        self.pending.flush(self.into);
        Ok(())
    }
}

macro_rules! fields {
    ($($trait:ident: $($method:ident($($name:ty)?)),*;)*) => {$(
        impl<C: Config> $trait for Encoder<'_, C> {
            type Ok = ();
            type Error = EncodeError;

            $(#[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $(_: $name,)? value: &T) -> Written {
                write(value, self.into, self.format)
            })*

            #[inline]
            fn end(self) -> Written {
                Ok(())
            }
        }
    )*};
}

fields! {
    SerializeSeq: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key(), serialize_value();
    SerializeStruct: serialize_field(&str);
    SerializeStructVariant: serialize_field(&str);
}

#[cfg(test)]
mod tests {
    use super::{super::Operation, *};
    use bincode::{config, serde::encode_to_vec};
    use serde::Serialize;
    use std::{array, collections::BTreeMap, net::Ipv6Addr};

    #[derive(Serialize, Clone)]
    enum Variants {
        Unit,
        Newtype(u8),
        Tuple(u8, i64),
        Struct { byte: u8, text: String },
    }

    #[derive(Serialize)]
    struct Unit;

    #[derive(Serialize)]
    struct Newtype(u8);

    #[derive(Serialize)]
    struct Numbers(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128, f32, f64, bool, char);

    #[derive(Serialize)]
    struct Fields {
        byte: u8,
        #[serde(skip_serializing_if = "Option::is_none")]
        skipped: Option<u8>,
    }

    /// A tuple of bytes that says one length and has another, as those write who want no length in the output.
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

    /// In both forms; alone, and between bytes that are being collected.
    fn agrees_with_bincode(value: impl Serialize) {
        fn agrees(value: &impl Serialize, format: impl Config) {
            let mut bytes = Vec::new();
            let ours = write(value, &mut bytes, format).map(|()| bytes);
            assert_eq!(format!("{ours:?}"), format!("{:?}", encode_to_vec(value, format)));
        }
        let both = (&value, (1_u8, 2_u8, 3_u8, &value, 5_u8, 6_u8, &value, 8_u8));
        agrees(&both, Operation::format());
        agrees(&both, config::standard());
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
        .for_each(agrees_with_bincode);
        [None, Some(9_u8)].iter().for_each(agrees_with_bincode);
        agrees_with_bincode(Numbers(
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
        agrees_with_bincode(((), Unit));
        agrees_with_bincode(Newtype(9));
        agrees_with_bincode(Fields { byte: 9, skipped: None });
        agrees_with_bincode(BTreeMap::from([(1_u8, vec![7_u8; 300]), (2, vec![])]));
        agrees_with_bincode(bytes::Bytes::from_static(b"raw"));
        agrees_with_bincode(format_args!("{:3}", 7));
        agrees_with_bincode(Ipv6Addr::LOCALHOST);
        agrees_with_bincode([array::from_fn::<u8, 32, _>(|at| at as u8); 8]);
        agrees_with_bincode(WithoutLength);
    }

    #[test]
    fn bytes_of_any_number_stay_in_their_order() {
        for count in 0..100 {
            [0, COLLECTED_MIN, count.into()]
                .into_iter()
                .for_each(|said| agrees_with_bincode(Tuple(said, count)));
        }
    }
}
