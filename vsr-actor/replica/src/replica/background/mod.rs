//! Writes, receives and reads snapshots on background threads, so that heartbeats and commits never wait for
//! a disk.

mod chunks;
mod job;
mod replaced;
mod same_thread;
mod snapshots;
mod staging;

use chunks::ChunkReader;
pub(crate) use job::Job;
use replaced::Replaced;
use snapshots::Snapshots;
pub(crate) use snapshots::{Prepare, write_state};
use staging::Staging;
use std::{
    future::{Future, poll_fn},
    pin::pin,
    task::Poll,
};

/// The background work of one replica. Dropping it discards the results of running jobs.
#[derive(Default)]
pub(crate) struct Background {
    /// The snapshot that this replica is writing.
    pub(crate) snapshots: Snapshots,
    /// The snapshot that this replica is receiving.
    pub(crate) staging: Staging,
    /// Chunks that other replicas have requested.
    pub(crate) chunks: ChunkReader,
    /// Snapshots to be freed.
    pub(crate) replaced: Replaced,
}

impl Background {
    /// Returns whether any job is running.
    pub(crate) fn is_busy(&self) -> bool {
        self.snapshots.is_writing() || self.staging.is_busy() || self.chunks.is_busy()
    }

    /// Waits until a job has finished. Cancel-safe.
    pub(crate) async fn done(&mut self) {
        let Self { snapshots, staging, chunks, replaced: _ } = self;
        let mut snapshots = pin!(snapshots.done());
        let mut staging = pin!(staging.done());
        let mut chunks = pin!(chunks.done());

        poll_fn(|context| {
            let done = snapshots.as_mut().poll(context).is_ready()
                | staging.as_mut().poll(context).is_ready()
                | chunks.as_mut().poll(context).is_ready();
            if done { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}
