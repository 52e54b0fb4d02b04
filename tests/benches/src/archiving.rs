//! Gives a replica an archive as a server does: encrypted, and written by a thread of its own.

use crate::deployment::{Fallible, TIMEOUT};
use bytes::Bytes;
use std::{path::Path, sync::Arc, thread, time::Duration};
use tokio::time::{sleep, timeout};
use vsr_actor::{
    Config, Handle, StateMachine,
    archive::{
        Archive, ArchiveError, Catalog, DirectoryStore, Keys, Listed, Store, Watch, Writer,
        WriterConfig,
    },
};

/// A group in a directory with this name has an archive.
pub const ARCHIVED: &str = "archived";
/// In one with this name, its effects also wait for the archive.
pub const ARCHIVED_FIRST: &str = "archived-first";

/// The content of the key file.
pub const KEY: &str = "the-key-of-all-archives-in-the-benchmarks";

/// What a write to a bucket in the same region takes.
const WRITE_DELAY: Duration = Duration::from_millis(30);

/// Returns the archive in this directory.
#[must_use]
pub fn archive_in(directory: &Path) -> Archive {
    let keys = Keys::parse(KEY.as_bytes()).expect("the key is long enough");
    Archive::new(Arc::new(SlowStore(DirectoryStore::new(directory))), keys)
}

/// Returns the default settings.
#[must_use]
pub fn writer_config(holds_effects: bool) -> WriterConfig {
    let week = Duration::from_secs(7 * 24 * 3600);
    WriterConfig::new(week, holds_effects, Config::default().actor_memory_bytes)
}

/// An archive with a writer that runs.
pub struct Archiving {
    archive: Archive,
    watch: Watch,
}

impl Archiving {
    /// Starts the writer of a replica that it was attached to.
    ///
    /// # Errors
    /// Its thread cannot start.
    pub fn start<M: StateMachine>(
        archive: Archive,
        writer: Writer,
        replica: &Handle<M>,
    ) -> Fallible<Self> {
        let watch = writer.watch();
        let writing = writer.run(replica);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        thread::Builder::new().spawn(move || runtime.block_on(writing))?;
        Ok(Self { archive, watch })
    }

    /// Waits until the archive reaches `op`, and returns its listing.
    ///
    /// # Errors
    /// It has a gap, so the writer has not kept up, and a rate would not include its work.
    pub async fn reach(&self, op: u64) -> Fallible<Catalog> {
        let reached = async {
            loop {
                let report = self.watch.report();
                match report.line.zip(report.restorable) {
                    Some((line, end)) if end.op >= op && report.proved_at.is_some() => return line,
                    _ => sleep(Duration::from_millis(20)).await,
                }
            }
        };
        let late =
            |_| format!("the archive does not reach operation {op}: {:?}", self.watch.report());
        let line = timeout(10 * TIMEOUT, reached).await.map_err(late)?;

        let catalog = Catalog::read(&self.archive, line).await?;
        if catalog.ranges().len() != 1 {
            return Err(format!("the archive has a gap: {:?}", catalog.ranges()).into());
        }
        Ok(catalog)
    }
}

/// A directory whose writes take as long as a bucket's.
#[derive(Debug)]
struct SlowStore(DirectoryStore);

#[async_trait::async_trait]
impl Store for SlowStore {
    async fn put(&self, name: &str, object: Bytes) -> Result<(), ArchiveError> {
        sleep(WRITE_DELAY).await;
        self.0.put(name, object).await
    }

    async fn get(&self, name: &str, bytes_max: usize) -> Result<Option<Bytes>, ArchiveError> {
        self.0.get(name, bytes_max).await
    }

    async fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, ArchiveError> {
        self.0.list(folder, after).await
    }

    async fn delete(&self, name: &str) -> Result<(), ArchiveError> {
        self.0.delete(name).await
    }
}
