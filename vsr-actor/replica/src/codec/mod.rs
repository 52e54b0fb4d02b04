//! Encodes serde types as bytes, and verifies that the bytes can be decoded again.
//!
//! The default encoding is bincode, which stores no field or variant names ([`unnamed`]). Types that change
//! between versions use MessagePack instead ([`named`]).
//!
//! Several serde attributes make `Serialize` and `Deserialize` disagree: some always, some for certain
//! values, and some without an error. A value therefore makes a [`round_trip`] before anything depends on its
//! bytes. That costs several times as much as encoding, so it runs once per case of a type ([`verified`]).
//!
//! Only actors use [`in_place`] and [`sorted`]. They are here because they plug into the wrappers around serde, which
//! would otherwise have to be exported. What actors do with encoded bytes is in the `codec` of `vsr-actor`.

mod bulk;
mod description;
mod deserializer;
mod error;
mod formats;
mod ignored;
mod in_place;
mod layout;
mod lost_fields;
pub mod message_pack;
mod named;
mod nesting;
mod read_observer;
mod read_trace;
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
mod verified;

pub(crate) use description::Description;
pub use error::PayloadError;
pub(crate) use error::UnreadableState;
pub use formats::write_bincode;
pub use ignored::Ignored;
pub(crate) use layout::Layout;
pub(crate) use lost_fields::missing_field;
pub use lost_fields::{lost_field, lost_field_where};
pub use named::{
    MARK, decode_unmarked, encode_unmarked, encode_unmarked_checked, encode_unmarked_leniently,
    sample,
};
pub(crate) use named::{
    MARK_BYTES, decode_named, encode_named, is_named, named_schema, restore_named,
};
pub use nesting::with_stack_for;
pub use sorted::encode_sorted;
pub(crate) use startup_check::{unfit_operation, unfit_state};
pub use stored_type::StoredType;
pub(crate) use unnamed::{WrittenState, decode, decode_checked, encode, encode_checked, restore};
