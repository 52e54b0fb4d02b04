//! The encodings of serde types, and the checks of those types.

mod changed_types;
mod nesting;
mod serde_types;
