//! Parses a JSON body, and makes sure that its type gets what the caller has sent.
//!
//! serde ignores unknown fields and repeated keys, and knows nothing of the bounds in the OpenAPI document. So a body that
//! its type has accepted is also compared with the type's schema.

mod bounds;
mod inspection;
mod node;
mod schemas;
mod unknown;

use crate::Problem;
use inspection::Inspection;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::fmt::Display;

/// Returns the value, and the paths of the fields that it has ignored.
pub(crate) fn parse<T: DeserializeOwned>(
    body: &[u8],
    schema: Option<&Value>,
    is_strict: bool,
) -> Result<(T, Vec<String>), Problem> {
    // Windows tools put a byte order mark into the files that they save.
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    let text = str::from_utf8(body).map_err(|_| invalid("it is not UTF-8"))?;

    let mut parser = serde_json::Deserializer::from_str(text);
    let value = serde_path_to_error::deserialize(&mut parser).map_err(invalid)?;
    parser.end().map_err(invalid)?;

    let Some(schema) = schema else { return Ok((value, Vec::new())) };
    let unlisted = Inspection::run(text, schema, is_strict).map_err(invalid)?;
    let accepts = |text: &str| serde_json::from_str::<T>(text).is_ok();
    let ignored = unknown::check(text, unlisted, accepts, is_strict).map_err(invalid)?;
    Ok((value, ignored))
}

/// Whether a body says nothing. Many clients send an empty object to a route that takes no body.
pub(crate) fn is_blank(body: &[u8]) -> bool {
    let letters = || body.iter().filter(|byte| !byte.is_ascii_whitespace());
    letters().next().is_none() || letters().eq(b"{}")
}

fn invalid(reason: impl Display) -> Problem {
    Problem::bad_request(format!("the JSON body is invalid: {reason}"))
}
