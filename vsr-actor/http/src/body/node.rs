//! One level of a JSON text. Its parts stay text, so it takes little memory, and keeps repeated keys and exact numbers.

use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;

pub(super) type Fields<'a> = Vec<(String, &'a str)>;

pub(super) enum Node<'a> {
    Object(Fields<'a>),
    Array(Vec<&'a RawValue>),
    String(String),
    Number(&'a str),
    Boolean,
    Null,
}

impl<'a> Node<'a> {
    /// Returns `None` for what only a type that ignores it can have accepted, such as half of a surrogate pair.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let text = text.trim();
        Some(match text.as_bytes().first()? {
            b'{' => Self::Object(
                serde_json::Deserializer::from_str(text).deserialize_map(AllFields).ok()?,
            ),
            b'[' => Self::Array(serde_json::from_str(text).ok()?),
            b'"' => Self::String(serde_json::from_str(text).ok()?),
            b't' | b'f' => Self::Boolean,
            b'n' => Self::Null,
            _ => Self::Number(text),
        })
    }

    /// Returns the narrowest name of its type in JSON Schema.
    pub(super) fn type_name(&self) -> &'static str {
        match self {
            Self::Object(_) => "object",
            Self::Array(_) => "array",
            Self::String(_) => "string",
            Self::Number(text) if text.contains(['.', 'e', 'E']) => "number",
            Self::Number(_) => "integer",
            Self::Boolean => "boolean",
            Self::Null => "null",
        }
    }

    /// Like [`parse`](Self::parse), but leaves an object or an array empty.
    pub(super) fn outline(text: &'a str) -> Option<Self> {
        match text.as_bytes().first()? {
            b'{' => Some(Self::Object(Vec::new())),
            b'[' => Some(Self::Array(Vec::new())),
            _ => Self::parse(text),
        }
    }
}

struct AllFields;

impl<'a> Visitor<'a> for AllFields {
    type Value = Fields<'a>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Fields<'a>, A::Error> {
        let mut fields = Vec::new();
        while let Some((name, value)) = map.next_entry::<String, &RawValue>()? {
            fields.push((name, value.get()));
        }
        Ok(fields)
    }
}
