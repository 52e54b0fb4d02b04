//! The keys of indexes. Their encodings sort as the values do, and none is the start of another.

use super::keys::put_text;
use humantime_serde::re::humantime;
use sealed::Encode;
use serde::{Deserialize, Serialize};
use std::{
    cmp::Reverse,
    fmt,
    time::{SystemTime, UNIX_EPOCH},
};

/// A longer text is stored as this many bytes and a hash, so that no input can make an index fail.
pub(in crate::actors) const TEXT_BYTES_MAX: usize = 512;

/// The key of an [`Index`](crate::actors::reads::Index): a `String`, an integer of up to 64 bits, a `bool`, a `SystemTime`, a
/// `Reverse` of one of them, or a tuple of up to four.
///
/// Convert other types, such as an enum to its name. Texts are sorted by their first 512 bytes.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the key of an index",
    note = "use a `String`, an integer, a `bool`, a `SystemTime`, a `Reverse` of one of them, or a tuple of those"
)]
pub trait IndexKey: sealed::Encode {
    /// The first part of a tuple, or else the key itself.
    type First: IndexKey;
}

pub(in crate::actors) mod sealed {
    pub trait Encode: 'static {
        fn encode(&self, into: &mut Vec<u8>);
        fn parts() -> Vec<crate::actors::state::index_key::KeyPart>;
    }
}

/// Describes one part of an index's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyPart {
    pub(in crate::actors) kind: Kind,
    pub(in crate::actors) is_reversed: bool,
}

// The log stores the index of a variant, so a new one comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::actors) enum Kind {
    Text,
    Unsigned,
    Signed,
    Bool,
    Time,
}

impl KeyPart {
    /// Returns the parts of a key.
    #[must_use]
    pub fn all_of<K: IndexKey>() -> Vec<Self> {
        K::parts()
    }

    /// Appends the encoding of a value that is written as text.
    pub(in crate::actors) fn parse(self, text: &str, into: &mut Vec<u8>) -> Result<(), String> {
        let start = into.len();
        let parsed = match self.kind {
            Kind::Text => Ok(text.to_owned()).map(|it| it.encode(into)),
            Kind::Unsigned => {
                text.parse().map(|it: u64| it.encode(into)).or(Err("a whole number from 0"))
            }
            Kind::Signed => text.parse().map(|it: i64| it.encode(into)).or(Err("a whole number")),
            Kind::Bool => text.parse().map(|it: bool| it.encode(into)).or(Err("true or false")),
            Kind::Time => humantime::parse_rfc3339(text)
                .map(|it| it.encode(into))
                .or(Err("a time from 1970 on, in UTC, such as 2027-01-31T12:00:00Z")),
        };
        if self.is_reversed {
            invert(&mut into[start..]);
        }
        parsed.map_err(|wanted| format!("{text:?} is not {wanted}"))
    }
}

impl fmt::Display for KeyPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            Kind::Text => "text",
            Kind::Unsigned => "unsigned integer",
            Kind::Signed => "integer",
            Kind::Bool => "boolean",
            Kind::Time => "time",
        };
        write!(f, "{kind}{}", if self.is_reversed { " (descending)" } else { "" })
    }
}

pub(in crate::actors) fn invert(bytes: &mut [u8]) {
    bytes.iter_mut().for_each(|byte| *byte = !*byte);
}

macro_rules! scalars {
    ($kind:ident: $($type:ty)* => |$it:ident, $into:ident| $encode:expr) => {$(
        impl IndexKey for $type {
            type First = Self;
        }

        impl Encode for $type {
            fn encode(&self, $into: &mut Vec<u8>) {
                let $it = self;
                $encode;
            }

            fn parts() -> Vec<KeyPart> {
                vec![KeyPart { kind: Kind::$kind, is_reversed: false }]
            }
        }
    )*};
}

scalars!(Unsigned: u8 u16 u32 u64 => |it, into| into.extend((u128::from(*it) as u64).to_be_bytes()));
scalars!(Signed: i8 i16 i32 i64 => |it, into| into.extend(((i128::from(*it) + (1 << 63)) as u64).to_be_bytes()));
scalars!(Bool: bool => |it, into| into.push((*it).into()));
scalars!(Time: SystemTime => |it, into| {
    let since = it.duration_since(UNIX_EPOCH);
    let nanos = since.map_or_else(|before| -(before.duration().as_nanos() as i128), |it| it.as_nanos() as i128);
    // A duration has fewer than 2^95 nanoseconds.
    into.extend(&(nanos + (1 << 95)).to_be_bytes()[4..]);
});
scalars!(Text: String => |it, into| {
    let start = into.len();
    put_text(it, into);
    if it.len() > TEXT_BYTES_MAX {
        into.truncate(start + TEXT_BYTES_MAX);
        into.push(1);
        into.extend(vsr_core::checksum(it.as_bytes()).to_be_bytes());
    }
});

impl<K: IndexKey<First = K>> IndexKey for Reverse<K> {
    type First = Self;
}

impl<K: Encode> Encode for Reverse<K> {
    fn encode(&self, into: &mut Vec<u8>) {
        let start = into.len();
        self.0.encode(into);
        invert(&mut into[start..]);
    }

    fn parts() -> Vec<KeyPart> {
        K::parts()
            .into_iter()
            .map(|part| KeyPart { is_reversed: !part.is_reversed, ..part })
            .collect()
    }
}

macro_rules! tuple {
    ($($part:ident $at:tt),*) => {
        impl<$($part: IndexKey),*> IndexKey for ($($part),*) {
            type First = A;
        }

        impl<$($part: Encode),*> Encode for ($($part),*) {
            fn encode(&self, into: &mut Vec<u8>) {
                $(self.$at.encode(into);)*
            }

            fn parts() -> Vec<KeyPart> {
                [$($part::parts()),*].concat()
            }
        }
    };
}

tuple!(A 0, B 1);
tuple!(A 0, B 1, C 2);
tuple!(A 0, B 1, C 2, D 3);

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn assert_order<K: IndexKey<First = K> + Ord + Clone + fmt::Debug>(values: &[K]) {
        let pairs = values
            .iter()
            .flat_map(|one| values.iter().map(|it| (one.clone(), Reverse(it.clone()))));
        let encoded = |pair: &(K, Reverse<K>)| {
            let mut bytes = Vec::new();
            pair.encode(&mut bytes);
            bytes
        };
        for (one, other) in
            pairs.clone().flat_map(|one| pairs.clone().map(move |it| (one.clone(), it)))
        {
            assert_eq!(
                encoded(&one).cmp(&encoded(&other)),
                one.cmp(&other),
                "{one:?} and {other:?}"
            );
            assert_eq!(encoded(&one).starts_with(&encoded(&other)), one == other);
        }
    }

    #[test]
    fn encodings_sort_as_their_values_and_none_starts_with_another() {
        let long = |length| "a".repeat(length);
        assert_order(
            &["", "\0", "a", "a\0", "ab", "\u{10ffff}", &long(512), &long(513)].map(String::from),
        );
        assert_order(&[0, 1, 255, 256, u64::MAX]);
        assert_order(&[i64::MIN, -256, -1, 0, 1, i64::MAX]);
        assert_order(&[false, true]);
        let (tick, ages) = (Duration::from_micros(1), Duration::from_secs(1 << 38));
        assert_order(&[UNIX_EPOCH - tick, UNIX_EPOCH, UNIX_EPOCH + tick, UNIX_EPOCH + ages]);
    }
}
