//! One check for each parser that has a public API. This is both a test binary and the library of the fuzz
//! package in `tests/fuzz`.
//!
//! Each module has `seeds`, which returns valid inputs, and `check`, which panics if an input breaks a
//! property.

pub mod archive;
pub mod directory;
mod files;
mod input;
pub mod messages;
pub mod payloads;
pub mod snapshots;
#[cfg(test)]
mod tests;
mod types;

pub use input::with_bounded_memory;
