//! The traits that a user implements, and the types in their signatures.

pub(crate) mod callbacks;
#[doc(hidden)]
pub mod encoding;
pub(crate) mod replies;
pub mod results;
pub(crate) mod snapshot;
