//! Decides whether code may use a value of which its type has not read every field.
//!
//! Actors, calls, stored messages, effects and reads all ask a [`Comparison`]:
//!
//! | the writer's version is | an unknown field with a value |
//! |---|---|
//! | the same or higher | is refused. A read accepts it, unless it may be renamed |
//! | lower, or not known | is dropped, unless it may be renamed and the type declares its removals |
//!
//! A field may be renamed if the value also misses a field, and its removal is not declared. If a later version may have
//! written it, both must be in one struct.

use super::{
    Failure, MigrationRules,
    value::{decode_stored, known_part, lost_part, rewrite},
};
use crate::{
    PayloadError,
    codec::{self, Ignored, Rewrite, Rewritten, Writer},
};
use serde::{Serialize, de::DeserializeOwned};
use std::cmp::Ordering;

/// Why a value is refused. Each variant has the path of a field.
pub(in crate::actors) enum Loss {
    Unknown(String),
    Renamed(String),
}

impl Loss {
    /// Returns the failure for a `T` that the version `writer` has stored.
    pub(in crate::actors) fn into_failure<T>(self, writer: u32) -> Failure {
        match self {
            Self::Unknown(field) => Failure::unknown_field::<T>(&field, writer),
            Self::Renamed(field) => Failure::unencodable::<T>(describe_renaming(&field)),
        }
    }
}

pub(in crate::actors) fn describe_renaming(field: &str) -> String {
    format!(
        "this binary does not know its field `{field}`, and would use a default for another one. If the field was \
         renamed, keep its stored name with `#[serde(rename)]`. If it was removed, list that path with `removes` in the \
         type's `MIGRATION`"
    )
}

/// An encoded value, and the different bytes that its type makes of it.
pub(in crate::actors) struct Comparison<'a> {
    written: &'a [u8],
    pub(in crate::actors) known: Vec<u8>,
    ignored: Ignored,
    rewrite: Rewrite,
    rules: MigrationRules,
}

impl<'a> Comparison<'a> {
    /// Returns `None` if the type has read all of `written`, which is the usual case and needs no encoding.
    #[inline]
    pub(in crate::actors) fn if_ignored<T: Serialize + DeserializeOwned>(
        value: &T,
        written: &'a [u8],
        ignored: Ignored,
        rules: MigrationRules,
    ) -> Result<Option<Self>, Failure> {
        if ignored == Ignored::Nothing {
            Ok(None)
        } else {
            Self::of(value, written, ignored, rules)
        }
    }

    /// Returns `None` if `value` is encoded as it was `written`.
    pub(in crate::actors) fn of<T: Serialize + DeserializeOwned>(
        value: &T,
        written: &'a [u8],
        ignored: Ignored,
        rules: MigrationRules,
    ) -> Result<Option<Self>, Failure> {
        let known = known_part(value, written)?;
        Ok(known.map(|known| Self { written, known, ignored, rewrite: rewrite::<T>, rules }))
    }

    /// Checks that a handler or an effect may run. `writer` compares the writer's version with that of this binary.
    pub(in crate::actors) fn check(&self, writer: Ordering) -> Result<(), Loss> {
        if writer.is_ge()
            && let Some(field) = self.lost()
        {
            return Err(Loss::Unknown(field));
        }

        // This binary cannot declare what a later version has changed.
        if writer.is_le()
            && self.rules.removed.is_some()
            && let Some(field) = self.renamed(Writer::NotLater)
        {
            return Err(Loss::Renamed(field));
        }
        Ok(())
    }

    /// Like [`check`](Self::check), for a read. That drops nothing, so only a default in place of a value is wrong.
    pub(in crate::actors) fn check_read(&self, writer: Ordering) -> Result<(), Loss> {
        let relation = if writer.is_gt() { Writer::MayBeLater } else { Writer::NotLater };
        if self.renamed(relation).is_some() { self.check(writer) } else { Ok(()) }
    }

    /// Returns a field that is set, and that the type does not know.
    pub(in crate::actors) fn lost(&self) -> Option<String> {
        lost_part(self.rules.declared(), self.written, &self.known, self.ignored, self.rewrite)
    }

    fn renamed(&self, writer: Writer) -> Option<String> {
        if self.ignored == Ignored::Nothing {
            return None;
        }
        self.rewritten().renamed_field(self.rules.declared(), writer)
    }

    fn rewritten(&self) -> Rewritten<'_> {
        Rewritten { stored: self.written, rewritten: &self.known, rewrite: self.rewrite }
    }

    /// Returns any value that is dropped or narrowed without a declaration. The trial can be this strict, because it
    /// fails no message.
    pub(in crate::actors) fn undeclared(&self) -> Option<String> {
        let Self { written, known, .. } = self;
        let removed = self.rules.removed?;

        self.rewritten()
            .unread_field(removed)
            .or_else(|| codec::lost_field_except(removed, written, known, Ignored::Unknown))
            .or_else(|| codec::narrowed_field(removed, written, known))
            .or_else(|| self.renamed(Writer::NotLater))
    }
}

/// Whether `T` no longer reads a value in `bytes`, even if that removal is declared.
pub(in crate::actors) fn loses_value<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> bool {
    let Ok((value, ignored)) = decode_stored::<T>(bytes) else { return false };
    let comparison = Comparison::if_ignored(&value, bytes, ignored, MigrationRules::LENIENT);
    matches!(comparison, Ok(Some(comparison)) if comparison.rewritten().has_unread_value())
}

/// Checks a message, a reply or an effect that the version `writer` has stored. Returns a field that `binary` drops.
#[inline]
pub(in crate::actors) fn check_written<T: Serialize + DeserializeOwned>(
    (value, ignored): &(T, Ignored),
    bytes: &[u8],
    writer: u32,
    binary: u32,
    rules: MigrationRules,
) -> Result<Option<String>, Failure> {
    let Some(comparison) = Comparison::if_ignored(value, bytes, *ignored, rules)? else {
        return Ok(None);
    };
    comparison.check(writer.cmp(&binary)).map_err(|loss| loss.into_failure::<T>(writer))?;
    Ok(comparison.lost())
}

/// Decodes a value that passes [`check_written`].
pub(in crate::actors) fn decode_written<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    writer: u32,
    binary: u32,
    rules: MigrationRules,
) -> Result<(T, Option<String>), Failure> {
    let decoded = decode_stored(bytes)?;
    let dropped = check_written(&decoded, bytes, writer, binary, rules)?;
    Ok((decoded.0, dropped))
}

/// Decodes a value that does not tell the version of its writer, such as a reply or an event.
#[inline]
pub(in crate::actors) fn decode_received<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    rules: MigrationRules,
) -> Result<T, PayloadError> {
    decode_unless_renamed(bytes, rules, Writer::MayBeLater)
}

/// Decodes the argument of a query, which is as strict about a renamed field as that of a call.
pub(in crate::actors) fn decode_argument<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    rules: MigrationRules,
) -> Result<T, PayloadError> {
    decode_unless_renamed(bytes, rules, Writer::NotLater)
}

#[inline]
fn decode_unless_renamed<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    rules: MigrationRules,
    writer: Writer,
) -> Result<T, PayloadError> {
    let (value, ignored) = codec::decode_unmarked(bytes)?;

    // The receiver need not be able to encode the value.
    if rules.removed.is_some()
        && let Ok(Some(comparison)) = Comparison::if_ignored(&value, bytes, ignored, rules)
        && let Some(field) = comparison.renamed(writer)
    {
        return Err(codec::payload_error::<T>(describe_renaming(&field)));
    }
    Ok(value)
}
