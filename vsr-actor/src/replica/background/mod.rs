//! What a replica does beside its task, on threads that may wait for a disk: states are written out, received, and read to be sent.
//! Heartbeats and commits go on meanwhile.

mod chunks;
mod job;
mod replaced;
mod snapshots;
mod staging;

use chunks::ChunkReader;
pub(crate) use job::Job;
use replaced::Replaced;
use snapshots::Snapshots;
pub(crate) use snapshots::write_state;
use staging::Staging;
use std::{
    future::{Future, poll_fn},
    pin::pin,
    task::Poll,
};

/// All of it. When this is dropped, what the threads still do comes to nothing.
#[derive(Default)]
pub(crate) struct Background {
    /// The own state, being written out.
    pub(crate) snapshots: Snapshots,
    /// The state of a snapshot that arrives.
    pub(crate) staging: Staging,
    /// Pieces that others asked for.
    pub(crate) chunks: ChunkReader,
    /// Snapshots to be freed.
    pub(crate) replaced: Replaced,
}

impl Background {
    /// Whether anything is under way.
    pub(crate) fn is_busy(&self) -> bool {
        self.snapshots.is_writing() || self.staging.is_busy() || self.chunks.is_busy()
    }

    /// Waits until one of them has got something done. Cancel-safe.
    pub(crate) async fn done(&mut self) {
        let Self { snapshots, staging, chunks, replaced: _ } = self;
        let (mut snapshots, mut staging, mut chunks) =
            (pin!(snapshots.done()), pin!(staging.done()), pin!(chunks.done()));
        poll_fn(|context| {
            let done = snapshots.as_mut().poll(context).is_ready()
                | staging.as_mut().poll(context).is_ready()
                | chunks.as_mut().poll(context).is_ready();
            if done { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}
