//! Encodes serde types as bytes, and verifies that the bytes can be decoded again.
//!
//! The default encoding is bincode, which stores no field or variant names ([`unnamed`]). Types that change
//! between versions use MessagePack instead ([`named`]).
//!
//! Several serde attributes make `Serialize` and `Deserialize` disagree: some always, some for certain
//! values, and some without an error. A value therefore makes a [`round_trip`] before anything depends on its
//! bytes. That costs several times as much as encoding, so it runs once per case of a type ([`verified`]).

mod bulk;
mod carried_fields;
mod changed_structs;
mod contents;
mod defaults;
mod description;
mod deserializer;
mod difference;
mod error;
mod field_paths;
mod formats;
mod ignored;
mod in_place;
mod layout;
mod lost_fields;
mod named;
mod nesting;
mod read_observer;
mod read_trace;
mod removals;
mod renamed_fields;
mod round_trip;
mod serializer;
mod sorted;
mod startup_check;
mod stored_type;
mod strings;
#[cfg(test)]
mod tests;
mod type_number;
mod unnamed;
mod unread_fields;
mod verified;

pub use carried_fields::with_unknown_fields;
pub use defaults::{Marker, lost_zero, without_unknown_defaults};
pub(crate) use description::Description;
pub use difference::Difference;
pub use error::PayloadError;
pub(crate) use error::UnreadableState;
pub use formats::write_bincode;
pub use ignored::Ignored;
pub(crate) use layout::Layout;
pub(crate) use lost_fields::missing_field;
pub use lost_fields::{
    Rewrite, are_permutations, changed_field, lost_field, lost_field_except, lost_variant,
    map_entries, narrowed_field, unknown_field,
};
pub use named::{
    MARK, decode_unmarked, encode_unmarked, encode_unmarked_checked, encode_unmarked_leniently,
    sample,
};
pub(crate) use named::{
    MARK_BYTES, decode_named, encode_named, is_named, named_schema, restore_named,
};
pub use renamed_fields::Writer;
pub use sorted::encode_sorted;
pub(crate) use startup_check::{unfit_operation, unfit_state};
pub use stored_type::StoredType;
pub(crate) use unnamed::{WrittenState, decode, decode_checked, encode, encode_checked, restore};
pub use unread_fields::Rewritten;
