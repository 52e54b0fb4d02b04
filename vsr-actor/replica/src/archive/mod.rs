//! Archives every committed entry, and restores a group to any operation. **This is not a public API**: applications
//! reach it through the settings and commands of `vsr-server`.
//!
//! docs/internals/archive.md has the rules A1 to A10, which comments cite.

mod base_reader;
mod catalog;
mod directory;
mod error;
mod keys;
mod log_feed;
mod log_reader;
mod names;
mod objects;
mod proof;
mod pruning;
mod replay;
mod seal;
mod store;
mod writer;

pub use catalog::{Catalog, Cut, Range};
pub use directory::DirectoryStore;
pub use error::{ArchiveError, Cause};
pub use keys::{KeyId, Keys};
pub use log_feed::Provenance;
pub use names::{Base, Chunk, Line, Point};
pub use objects::{Archive, Progress, REQUESTS};
pub use proof::verify;
pub use pruning::forget;
pub use replay::{Restore, Scanner, scan};
pub use store::{Listed, PAGE_OBJECTS, Store};
pub use writer::{Report, Watch, Writer, WriterConfig, delay_of_effects};

/// The parsers of objects, for fuzzing and for the simulator's checks.
pub mod parsers {
    pub use super::{
        base_reader::check_backup,
        log_reader::decode_entries,
        seal::{seal, unseal},
    };
}

/// Runs work that takes the processor or the disk for a while.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(output) => output,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down, and will drop this task.
        Err(_) => std::future::pending().await,
    }
}
