//! Compares the stored values of actors with what another release's types make of them.
//!
//! Everything here works on MessagePack, without knowing the types. The encoding itself is the replica's, and is
//! re-exported.

mod carried_fields;
mod changed_structs;
mod changed_values;
mod contents;
mod defaults;
mod difference;
mod field_paths;
mod removals;
mod renamed_fields;
mod unread_fields;

pub(crate) use carried_fields::with_unknown_fields;
pub(crate) use changed_values::{
    Rewrite, changed_field, lost_field_except, lost_variant, map_entries, narrowed_field,
    unknown_field,
};
pub(crate) use defaults::{Marker, lost_zero, without_unknown_defaults};
pub(crate) use difference::Difference;
pub(crate) use renamed_fields::Writer;
pub(crate) use unread_fields::Rewritten;
pub(crate) use vsr_replica::internal::codec::{
    Ignored, MARK, decode_unmarked, encode_sorted, encode_unmarked, encode_unmarked_checked,
    encode_unmarked_leniently, lost_field, message_pack::are_permutations, payload_error, sample,
    write_bincode,
};

use vsr_replica::internal::codec::{lost_field_where, message_pack, with_stack_for};
