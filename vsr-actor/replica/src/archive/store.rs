//! Where the objects of an archive are kept.

use super::error::Result;
use async_trait::async_trait;
use bytes::Bytes;
use std::fmt::Debug;

/// The length of a page of a listing. A shorter page is the last.
pub const PAGE_OBJECTS: usize = 1000;

/// A directory or a bucket. No method is conditional, because a name determines its content (A4).
///
/// A request that has failed may still take effect later, and a listing may be outdated.
#[async_trait]
pub trait Store: Debug + Send + Sync + 'static {
    /// Stores an object durably. It appears whole, or not at all.
    async fn put(&self, name: &str, object: Bytes) -> Result<()>;

    /// Returns an object, or `None` if it does not exist. Of a longer object, it reads only `bytes_max` bytes.
    async fn get(&self, name: &str, bytes_max: usize) -> Result<Option<Bytes>>;

    /// Returns the first [`PAGE_OBJECTS`] objects below `folder` whose names follow `after`, in order.
    /// Those names are relative to the folder, and may have slashes.
    async fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>>;

    /// Deletes an object, if it exists.
    async fn delete(&self, name: &str) -> Result<()>;
}

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Relative to the folder.
    pub name: String,
    /// Its size.
    pub bytes: u64,
}
