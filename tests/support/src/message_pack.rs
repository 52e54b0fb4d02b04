//! Writes MessagePack for the tests of the codecs.

use serde_json::Value;

/// Encodes JSON as MessagePack. Its numbers must be whole and not negative.
#[must_use]
pub fn message_pack(json: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    rmpv::encode::write_value(&mut bytes, &convert(json)).expect("a vector takes all bytes");
    bytes
}

/// `rmp_serde` would write each number as a struct, because of the feature `arbitrary_precision`.
fn convert(json: &Value) -> rmpv::Value {
    match json {
        Value::Null => rmpv::Value::Nil,
        Value::Bool(value) => (*value).into(),
        Value::Number(number) => number.as_u64().expect("it is whole").into(),
        Value::String(text) => text.as_str().into(),
        Value::Array(elements) => elements.iter().map(convert).collect(),
        Value::Object(fields) => rmpv::Value::Map(
            fields.iter().map(|(name, value)| (name.as_str().into(), convert(value))).collect(),
        ),
    }
}
