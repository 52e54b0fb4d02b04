//! Passes an operator's JSON to code whose types the server does not know.

use serde::{Serialize, Serializer};
use serde_json::Value;

/// Writes numbers as numbers, which a `Value` does not if any crate enables `arbitrary_precision`.
pub(super) struct Plain<'a>(pub(super) &'a Value);

impl Serialize for Plain<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Array(items) => to.collect_seq(items.iter().map(Plain)),
            Value::Object(fields) => {
                to.collect_map(fields.iter().map(|(name, value)| (name, Plain(value))))
            }
            Value::Number(number) => match (number.as_u64(), number.as_i64()) {
                (Some(number), _) => to.serialize_u64(number),
                (_, Some(number)) => to.serialize_i64(number),
                _ => number.as_f64().serialize(to),
            },
            other => other.serialize(to),
        }
    }
}
