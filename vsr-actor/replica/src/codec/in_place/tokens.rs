//! Reads the tokens of MessagePack. Nothing here is generic, so it is compiled once instead of once per visitor.

use super::{Decoder, Names, Reason, Result, error, mismatch};
use rmp::Marker;
use std::io::{self, ErrorKind::UnexpectedEof};

pub(super) const NIL: u8 = 0xc0;
pub(super) const EMPTY_LIST: u8 = 0x90;
/// A text of up to 31 bytes adds its length to this marker.
const SHORT_TEXT: u8 = 0xa0;

/// The start of a value.
pub(super) enum Token<'de> {
    /// The marker of a scalar, whose bytes are still unread.
    Scalar(u8),
    Text(&'de [u8]),
    Bytes(&'de [u8]),
    List(u32),
    Map(u32),
    Extension(i8, &'de [u8]),
}

pub(super) enum Scalar {
    Nil,
    Bool(bool),
    U8(u8),
    U16(u16),
    U32(u32),
    U64(u64),
    I8(i8),
    I16(i16),
    I32(i32),
    I64(i64),
    F32(f32),
    F64(f64),
}

impl<'de> Decoder<'de> {
    #[inline]
    pub(super) fn marker(&mut self) -> Result<u8> {
        self.rest
            .split_off_first()
            .copied()
            .ok_or_else(|| error(Reason::InvalidMarkerRead(self.end_of_data())))
    }

    /// Returns the error for a missing marker or number. A round trip words it as `rmp_serde` does, so that all
    /// releases refuse a value with the same text.
    #[cold]
    fn end_of_data(&self) -> io::Error {
        match self.trace {
            Some(_) => io::Error::new(UnexpectedEof, "failed to fill whole buffer"),
            None => UnexpectedEof.into(),
        }
    }

    #[inline]
    pub(super) fn skips(&mut self, marker: u8) -> bool {
        self.rest.first() == Some(&marker) && self.rest.split_off_first().is_some()
    }

    /// Moves past the next value if that is one of the names, and returns its index.
    #[inline]
    pub(super) fn declared_name(&mut self, names: Names) -> Option<usize> {
        let (marker, rest) = self.rest.split_first()?;
        let length = Some(marker.wrapping_sub(SHORT_TEXT)).filter(|length| *length < 32)?;
        let (found, rest) = rest.split_at_checked(length.into())?;
        let index = names.iter().position(|name| is_same(name.as_bytes(), found))?;
        self.rest = rest;
        Some(index)
    }

    #[inline]
    pub(super) fn token(&mut self) -> Result<Token<'de>> {
        let marker = self.marker()?;
        Ok(match marker {
            0x80..=0x8f => Token::Map((marker & 0xf).into()),
            0x90..=0x9f => Token::List((marker & 0xf).into()),
            0xa0..=0xbf => Token::Text(self.bytes((marker - SHORT_TEXT).into())?),
            _ => return self.long_token(marker),
        })
    }

    fn long_token(&mut self, marker: u8) -> Result<Token<'de>> {
        let length = match marker {
            0xc4..=0xc6 => self.length(marker - 0xc4)?,
            0xc7..=0xc9 => self.length(marker - 0xc7)?,
            0xd4..=0xd8 => 1 << (marker - 0xd4),
            0xd9..=0xdb => self.length(marker - 0xd9)?,
            0xdc..=0xdf => self.length(1 + (marker & 1))?,
            _ => return Ok(Token::Scalar(marker)),
        };
        Ok(match Marker::from_u8(marker) {
            Marker::Bin8 | Marker::Bin16 | Marker::Bin32 => Token::Bytes(self.bytes(length)?),
            Marker::Str8 | Marker::Str16 | Marker::Str32 => Token::Text(self.bytes(length)?),
            Marker::Array16 | Marker::Array32 => Token::List(length),
            Marker::Map16 | Marker::Map32 => Token::Map(length),
            _ => Token::Extension(i8::from_be_bytes(self.array()?), self.bytes(length)?),
        })
    }

    #[inline]
    pub(super) fn scalar(&mut self, marker: u8) -> Result<Scalar> {
        Ok(match marker {
            ..=0x7f => Scalar::U8(marker),
            NIL => Scalar::Nil,
            0xc2 | 0xc3 => Scalar::Bool(marker == 0xc3),
            0xca => Scalar::F32(f32::from_be_bytes(self.array()?)),
            0xcb => Scalar::F64(f64::from_be_bytes(self.array()?)),
            0xcc => Scalar::U8(u8::from_be_bytes(self.array()?)),
            0xcd => Scalar::U16(u16::from_be_bytes(self.array()?)),
            0xce => Scalar::U32(u32::from_be_bytes(self.array()?)),
            0xcf => Scalar::U64(u64::from_be_bytes(self.array()?)),
            0xd0 => Scalar::I8(i8::from_be_bytes(self.array()?)),
            0xd1 => Scalar::I16(i16::from_be_bytes(self.array()?)),
            0xd2 => Scalar::I32(i32::from_be_bytes(self.array()?)),
            0xd3 => Scalar::I64(i64::from_be_bytes(self.array()?)),
            0xe0.. => Scalar::I8(marker.cast_signed()),
            _ => return Err(mismatch(marker)),
        })
    }

    pub(super) fn wide_number(&mut self) -> Result<i128> {
        serde::Deserialize::deserialize(&mut rmp_serde::Deserializer::new(&mut self.rest))
            .map_err(error)
    }

    /// Reads a value that must be an extension, and returns its tag and its data.
    pub(super) fn extension(&mut self) -> Result<(i8, &'de [u8])> {
        let marker = self.marker()?;
        match self.long_token(marker)? {
            Token::Extension(tag, data) => Ok((tag, data)),
            _ => Err(mismatch(marker)),
        }
    }

    #[inline]
    fn bytes(&mut self, count: u32) -> Result<&'de [u8]> {
        self.rest
            .split_off(..count as usize)
            .ok_or_else(|| error(Reason::InvalidDataRead(UnexpectedEof.into())))
    }

    #[inline]
    fn number_bytes(&mut self, count: usize) -> Result<&'de [u8]> {
        self.rest
            .split_off(..count)
            .ok_or_else(|| error(Reason::InvalidDataRead(self.end_of_data())))
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        Ok(self.number_bytes(N)?.try_into().expect("it has that length"))
    }

    /// Reads a length of 1, 2 or 4 bytes, which are the sizes 0, 1 and 2.
    fn length(&mut self, size: u8) -> Result<u32> {
        Ok(self
            .number_bytes(1 << size)?
            .iter()
            .fold(0, |length, byte| length << 8 | u32::from(*byte)))
    }
}

/// Compares names of less than 32 bytes by their two ends, which is cheaper than a call to `memcmp`.
#[inline]
fn is_same(left: &[u8], right: &[u8]) -> bool {
    #[inline]
    fn ends<const N: usize>(bytes: &[u8]) -> (Option<&[u8; N]>, Option<&[u8; N]>) {
        (bytes.first_chunk(), bytes.last_chunk())
    }

    left.len() == right.len()
        && match left.len() {
            4..8 => ends::<4>(left) == ends(right),
            8..16 => ends::<8>(left) == ends(right),
            2..4 => ends::<2>(left) == ends(right),
            0..2 => left.first() == right.first(),
            16.. => ends::<16>(left) == ends(right),
        }
}
