//! Reads the chunks of a snapshot from disk before they are sent, so that transports never wait for a disk.

use crate::util::panics::caught;
use std::future::pending;
use tokio::task::JoinSet;
use vsr_core::{BlobError, Message, ReplicaId};

/// Reads at most one chunk at a time for each replica, so that requests do not pile up on a slow disk.
#[derive(Default)]
pub(crate) struct ChunkReader {
    reading: JoinSet<Loaded>,
    /// The replicas that wait for a chunk.
    asking: Vec<ReplicaId>,
    /// A result that `done` has received, and `take` has not returned yet.
    arrived: Option<Loaded>,
}

/// The recipient, and the message with its chunk.
type Loaded = (ReplicaId, Result<Message, BlobError>);

impl ChunkReader {
    /// Loads the chunk for `message`. Drops the message if the recipient already waits for a chunk; it will
    /// ask again.
    pub(crate) fn read(&mut self, to: ReplicaId, mut message: Message) {
        if self.asking.contains(&to) {
            return;
        }
        self.asking.push(to);
        self.reading.spawn_blocking(move || {
            let loaded =
                caught(|| message.load()).unwrap_or_else(|panic| Err(BlobError::new(panic)));
            (to, loaded.map(|()| message))
        });
    }

    pub(super) fn is_busy(&self) -> bool {
        !self.asking.is_empty()
    }

    pub(super) async fn done(&mut self) {
        if self.arrived.is_some() {
            return;
        }
        match self.reading.join_next().await {
            Some(Ok(loaded)) => self.arrived = Some(loaded),
            // The runtime is shut down.
            Some(Err(_)) => {}
            None => pending().await,
        }
    }

    /// Returns a message whose chunk has been read.
    pub(crate) fn take(&mut self) -> Option<(ReplicaId, Result<Message, BlobError>)> {
        let (to, message) =
            self.arrived.take().or_else(|| self.reading.try_join_next().and_then(Result::ok))?;
        self.asking.retain(|asking| *asking != to);
        Some((to, message))
    }
}
