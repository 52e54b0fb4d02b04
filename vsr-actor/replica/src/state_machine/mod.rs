//! The traits that a user implements, and the types in their signatures.

#[doc(hidden)]
pub mod encoding;
pub(crate) mod machine;
pub mod on_disk;
pub(crate) mod payload;
pub(crate) mod replies;
pub mod results;
pub(crate) mod snapshot;
