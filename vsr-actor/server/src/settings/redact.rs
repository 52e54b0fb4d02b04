//! Rewrites errors of the configuration file so that they cannot reveal a password.

use serde::de::Error as _;
use toml::de::Error;

/// Returns the error with its position and key, but without the line that the parser quotes and the value
/// that serde quotes.
///
/// Every line is treated alike, because a misspelt key or a missing quote can put a password on any of them.
pub(super) fn redact(error: Error, text: &str) -> Error {
    let offset = error.span().map(|span| span.start);
    located(without_values(error), text, offset)
}

/// Like [`redact`], for an error that does not know its key, or the offset of its value.
pub(super) fn redact_entry(error: Error, text: &str, key: &str, offset: usize) -> Error {
    located(format!("{} in `{key}`", without_values(error)), text, Some(offset))
}

fn without_values(mut error: Error) -> String {
    error.set_input(None);
    let mut message = error.to_string().trim_end().replace('\n', " ");
    if ["invalid type", "invalid value"].iter().any(|start| message.starts_with(start)) {
        let expected =
            message.rsplit_once(", expected ").map_or("another value", |(_, expected)| expected);
        message = format!("expected {expected}");
    }
    message
}

fn located(message: String, text: &str, offset: Option<usize>) -> Error {
    let Some(before) = offset.and_then(|offset| text.get(..offset)) else {
        return Error::custom(message);
    };
    let line = before.split('\n').count();
    let column = before.chars().rev().take_while(|it| *it != '\n').count() + 1;
    Error::custom(format!("line {line}, column {column}: {message}"))
}
