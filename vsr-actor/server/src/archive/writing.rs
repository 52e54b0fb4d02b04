//! Runs the writer of a replica's archive.

use super::Location;
use crate::replica::BoxFuture;
use std::{io, thread, time::Duration};
use tokio::{runtime, sync::oneshot};
use vsr_actor::{
    Config,
    archive::{Archive, Writer, WriterConfig},
};

/// The validated settings of an archive.
#[derive(Clone, Debug)]
pub(crate) struct ArchiveOptions {
    pub(crate) archive: Archive,
    pub(crate) location: Location,
    pub(crate) keep: Duration,
    pub(crate) holds_effects: bool,
}

// `Options` contains this, and programs may rely on these traits, which the store's type does not declare.
impl std::panic::UnwindSafe for ArchiveOptions {}
impl std::panic::RefUnwindSafe for ArchiveOptions {}

impl ArchiveOptions {
    pub(crate) fn writer(&self, config: &Config) -> Writer {
        let config = WriterConfig::new(self.keep, self.holds_effects, config.actor_memory_bytes);
        Writer::new(self.archive.clone(), config)
    }
}

/// The writer has its own thread, so that neither TLS nor a long listing delays a heartbeat. It ends with its replica.
#[derive(Debug)]
pub(crate) struct WriterThread {
    /// Closed when the writer has ended.
    ended: oneshot::Receiver<!>,
}

impl WriterThread {
    pub(crate) fn spawn(writing: BoxFuture<'static, ()>) -> io::Result<Self> {
        const NAME: &str = "vsr-archive";

        let (is_writing, ended) = oneshot::channel();
        let runtime =
            runtime::Builder::new_current_thread().thread_name(NAME).enable_all().build()?;
        let run = move || {
            runtime.block_on(writing);
            drop(is_writing);
            // A write may hang on a network file system.
            runtime.shutdown_background();
        };

        thread::Builder::new().name(NAME.into()).spawn(run)?;
        Ok(Self { ended })
    }

    /// Waits for the last write of a replica that has stopped, which takes a few seconds at most.
    pub(crate) async fn finish(self) {
        _ = self.ended.await;
    }
}
