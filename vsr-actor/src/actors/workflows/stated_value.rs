//! Checks the value that an operator states in an answer.

use crate::actors::model::{
    Encoded,
    value::{decode_whole, encoded_checked},
};
use serde::{Serialize, de::DeserializeOwned};

/// Checks the type of a value that an operator has stated, and encodes it as that type does.
pub(super) type CheckValue = fn(&Encoded) -> Result<Encoded, String>;

pub(super) fn check_value<T: Serialize + DeserializeOwned>(
    value: &Encoded,
) -> Result<Encoded, String> {
    // A command sends its JSON as it is, but a type such as a UUID is stored in another form.
    #[cfg(feature = "json")]
    if value.decode::<T>().is_err()
        && let Ok(json) = value.decode::<serde_json::Value>()
        && let Ok(value) = crate::actors::json::encoded::<T>(&json.to_string())
    {
        return Ok(value);
    }

    let name = std::any::type_name::<T>();
    value
        .decode::<T>()
        .map_err(|error| format!("the answer needs a value of the type {name} ({})", error.why))?;

    match decode_whole::<T>(value).map_err(|failure| failure.to_string())? {
        (_, Some(field)) => Err(format!("the type {name} has no field `{field}`")),
        (value, None) => encoded_checked(&value).map_err(|failure| failure.to_string()),
    }
}
