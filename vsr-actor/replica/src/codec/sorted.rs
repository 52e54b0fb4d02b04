//! Encodes a value with its hash maps and hash sets in a fixed order, so that similar values have similar bytes.

use super::{
    formats::{Format, Named},
    nesting::{NAMED_MAX, write_nested},
    serializer::{Observed, WriteObserver},
};
use serde::Serialize;

struct Sorting;

impl WriteObserver for Sorting {
    type Fields = ();

    const SORTS: bool = true;
}

/// Returns plain MessagePack, without a round trip.
pub fn encode_sorted(value: &impl Serialize) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    write_nested(NAMED_MAX, &mut bytes, |levels, exceeded, into| {
        Named::write(&Observed::new(value, &Sorting).within(levels, exceeded), into)
    })?;
    Ok(bytes)
}
