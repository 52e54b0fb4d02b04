//! One level of a JSON text. Its parts stay text, so it takes little memory, and keeps repeated keys and exact numbers.

use super::outline::Outline;
use smol_str::SmolStr;

/// `serde_json` gives no type more levels than these.
pub(super) const DEPTH_MAX: usize = 128;

type Fields<'a> = Vec<Field<'a>>;

#[derive(Clone)]
pub(super) struct Field<'a> {
    pub(super) name: SmolStr,
    /// The name and the value as parts of the text.
    pub(super) quoted: &'a str,
    pub(super) value: &'a str,
}

impl Field<'_> {
    /// Returns a number that no other field of the text has, and that grows with its position.
    pub(super) fn id(&self) -> usize {
        self.value.as_ptr().addr()
    }
}

pub(super) enum Node<'a> {
    Object(Fields<'a>),
    Array(Vec<&'a str>),
    String(String),
    Number(&'a str),
    Boolean,
    Null,
}

impl<'a> Node<'a> {
    /// Returns `None` for what only a type that ignores it can have accepted, such as half of a surrogate pair.
    pub(super) fn parse(text: &'a str, outline: &Outline) -> Option<Self> {
        let text = text.trim();
        Some(match text.as_bytes().first()? {
            b'{' => Self::Object(fields_of(outline.parts(text)?)?),
            b'[' => Self::Array(outline.parts(text)?.collect()),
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
}

fn fields_of<'a>(mut parts: impl Iterator<Item = &'a str>) -> Option<Fields<'a>> {
    let mut fields = Vec::new();
    while let Some(quoted) = parts.next() {
        let name = serde_json::from_str(quoted).ok()?;
        fields.push(Field { name, quoted, value: parts.next()? });
    }
    Some(fields)
}
