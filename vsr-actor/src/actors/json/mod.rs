//! Parses JSON for the gateway, the commands and the live page, and makes sure that the code gets what was sent.
//!
//! serde does not report all that it drops or changes, so the text is compared with the value that it has become:
//!
//! 1. The value must have the same `contents` after it is stored and loaded.
//! 2. Each of the text's `fields` must be at its place among those contents, or else a trial must show that it has an effect.
//! 3. The fields that have arrived must be within the `bounds` of the schema, if there is one. So must the value itself.

mod bounds;
mod contents;
mod fields;
mod node;
mod outline;
mod paths;
mod schemas;
mod trials;
mod variants;

use super::{
    handler::variant::variant_of,
    model::{
        Actor, ActorId, Encoded,
        value::{decode, encode, encoded_checked},
    },
    wire::operation::encode_call,
};
use crate::util::caught;
use contents::Contents;
use outline::Outline;
use paths::refusal;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use std::{any::type_name, convert::identity};
use trials::{Parse, Trials};

/// A set of two that is written as one text has the same order this many times with a probability of 2^-24.
const SHUFFLES: usize = 24;

/// Makes a message of the JSON of a `B`. Also returns the paths of the ignored fields, which a strict check refuses.
///
/// # Errors
/// Why the text is refused, behind the name of the field.
pub fn read<B: DeserializeOwned, M: Serialize + DeserializeOwned>(
    text: &str,
    schema: Option<&Value>,
    is_strict: bool,
    make: impl Fn(B) -> M,
) -> Result<(M, Vec<String>), String> {
    // Windows tools put a byte order mark into the files that they save.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let message = make(parse(text)?);
    let contents = Contents::with_body(&message, type_name::<B>());
    let parse_again = |text: &str| Some(Contents::of(&make(parse(text).ok()?)));

    check_stored(&message, &contents, || parse_again(text))?;
    let ignored = check_text(text.trim(), &contents, &parse_again, schema, is_strict)?;
    Ok((message, ignored))
}

/// Reads an operator's JSON strictly.
///
/// # Errors
/// Those of [`read`].
pub fn value<T: Serialize + DeserializeOwned>(text: &str) -> Result<T, String> {
    read::<T, T>(text, None, true, identity).map(|(value, _)| value)
}

/// What a file of messages needs to know about one of them before it is sent.
#[derive(Debug)]
pub struct CheckedCall {
    /// The name of its method or variant, if it has one.
    pub method: Option<&'static str>,
    /// Its size, as `message_bytes_max` counts it.
    pub bytes: u64,
    /// The version that it needs.
    pub version: u32,
}

/// Checks an operator's message with its keys, as far as that needs no group.
///
/// # Errors
/// Why it would be refused.
pub fn check_call<A: Actor>(
    key: &str,
    idempotency_key: &str,
    text: &str,
) -> Result<CheckedCall, String> {
    let message = caught(|| value::<A::Message>(text)).and_then(identity);
    let message = message.map_err(|reason| format!("the message is invalid: {reason}"))?;
    let (_, bytes) =
        encode_call::<A>(ActorId::of::<A>(key), Some(&idempotency_key.into()), &message)
            .map_err(|failure| failure.to_string())?;

    Ok(CheckedCall {
        method: variant_of::<A::Message>(&bytes),
        bytes: bytes.len() as u64,
        version: A::introduced_in(&message).max(A::SINCE),
    })
}

/// Like [`value`], for the update with this name. Returns `None` if `A` does not declare it.
#[must_use]
pub fn update<A: Actor>(name: &str, text: &str) -> Option<Result<Encoded, String>> {
    A::reads().0.updates.get(name).map(|update| (update.from_json)(text))
}

pub(super) fn encoded<T: Serialize + DeserializeOwned>(text: &str) -> Result<Encoded, String> {
    encoded_checked(&value::<T>(text)?).map_err(|failure| failure.to_string())
}

fn parse<B: DeserializeOwned>(text: &str) -> Result<B, String> {
    let mut parser = serde_json::Deserializer::from_str(text);
    let value = serde_path_to_error::deserialize(&mut parser).map_err(|error| error.to_string())?;
    parser.end().map_err(|error| error.to_string())?;
    Ok(value)
}

fn check_stored<M: Serialize + DeserializeOwned>(
    message: &M,
    contents: &Contents,
    again: impl Fn() -> Option<Contents>,
) -> Result<(), String> {
    let mut bytes = Vec::with_capacity(128);
    if encode(message, &mut bytes).is_err()
        && let Some(name) = &contents.empty_some
    {
        return Err(refusal(
            name,
            "the server cannot store this null, because its type nests two options",
        ));
    }

    // The request itself reports any other value that cannot be stored at all.
    let Ok(Ok(loaded)) = caught(|| decode::<M>(&bytes)) else { return Ok(()) };

    let reason = "the server's type would change this value when it is stored, because it does not read what it writes";
    let loaded = Contents::of(&loaded);
    let changed: Option<Vec<_>> =
        (0..SHUFFLES).map(|_| contents.changed_field(&loaded, &again)).collect();
    changed.map_or(Ok(()), |names| Err(refusal(&names[0], reason)))
}

fn check_text(
    text: &str,
    contents: &Contents,
    parse: Parse<'_>,
    schema: Option<&Value>,
    is_strict: bool,
) -> Result<Vec<String>, String> {
    let outline = Outline::of(text);
    let arrivals = fields::trace(Trials::new(text, contents, parse), &outline, schema, is_strict)?;
    if let Some(schema) = schema {
        variants::check_bounds(text, &outline, schema, &arrivals, contents)?;
        if let Some(result) = contents.body_json.as_ref().filter(|result| *result != text) {
            variants::check_result(result, schema, contents)?;
        }
    }
    Ok(arrivals.ignored.into_values().collect())
}
