//! Finds the floats that JSON cannot express. `serde_json` writes them as `null`, and does not tell.

use serde::{Serialize, Serializer, ser};
use std::fmt::Error;

/// Whether a value has no NaN and no infinity.
pub(crate) fn is_finite(value: &impl Serialize) -> bool {
    value.serialize(Finite).is_ok()
}

struct Finite;

/// Defines methods that accept their arguments, and return a value.
macro_rules! accept {
    ($value:expr, $output:ty: $($method:ident($($argument:ty),*)),*) => {$(
        fn $method(self, $(_: $argument),*) -> Result<$output, Error> {
            Ok($value)
        }
    )*};
}

/// Defines methods that check their last argument.
macro_rules! descend {
    ($receiver:ty: $($method:ident($($argument:ty),*)),*) => {$(
        fn $method<T: Serialize + ?Sized>(self: $receiver, $(_: $argument,)* value: &T) -> Result<(), Error> {
            value.serialize(Finite)
        }
    )*};
}

macro_rules! compound {
    ($name:ident: $($methods:tt)*) => {
        impl ser::$name for Finite {
            type Ok = ();
            type Error = Error;

            descend!(&mut Self: $($methods)*);
            accept!((), (): end());
        }
    };
}

type Name = &'static str;

impl Serializer for Finite {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    fn serialize_f32(self, value: f32) -> Result<(), Error> {
        self.serialize_f64(value.into())
    }

    fn serialize_f64(self, value: f64) -> Result<(), Error> {
        if value.is_finite() { Ok(()) } else { Err(Error) }
    }

    accept!((), (): serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64), serialize_i128(i128));
    accept!((), (): serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64), serialize_u128(u128));
    accept!((), (): serialize_bool(bool), serialize_char(char), serialize_str(&str), serialize_bytes(&[u8]));
    accept!((), (): serialize_none(), serialize_unit(), serialize_unit_struct(Name));
    accept!((), (): serialize_unit_variant(Name, u32, Name));
    accept!(Self, Self: serialize_seq(Option<usize>), serialize_map(Option<usize>), serialize_tuple(usize));
    accept!(Self, Self: serialize_tuple_struct(Name, usize), serialize_tuple_variant(Name, u32, Name, usize));
    accept!(Self, Self: serialize_struct(Name, usize), serialize_struct_variant(Name, u32, Name, usize));
    descend!(Self: serialize_some(), serialize_newtype_struct(Name), serialize_newtype_variant(Name, u32, Name));
}

compound!(SerializeSeq: serialize_element());
compound!(SerializeTuple: serialize_element());
compound!(SerializeTupleStruct: serialize_field());
compound!(SerializeTupleVariant: serialize_field());
compound!(SerializeMap: serialize_key(), serialize_value());
compound!(SerializeStruct: serialize_field(Name));
compound!(SerializeStructVariant: serialize_field(Name));
