//! Requests that the primary's host executes before they are logged, and their results.

use crate::{
    heads::Origin,
    id::{OpNumber, ViewNumber},
    run::Run,
    trace_context::TraceContext,
};
use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;
use core::ops::Range;

/// Requests and ticks that the host must execute in order, each on the state that all earlier results leave.
///
/// It comes from [`Replica::take_work`](crate::Replica::take_work). The host alternates between
/// [`next_request`](Self::next_request) and [`push_result`](Self::push_result), on any thread, and may stop
/// after any result. It then passes the work to [`Replica::executed`](crate::Replica::executed).
#[derive(Clone, Debug, Hash)]
pub struct Work {
    pub(crate) view: ViewNumber,
    /// Counts the work of the view.
    pub(crate) number: u64,
    pub(crate) starts_over: bool,
    pub(crate) version: u32,
    pub(crate) result_generation: u8,
    pub(crate) first: OpNumber,
    pub(crate) timestamp: u64,
    pub(crate) result_bytes_max: usize,
    pub(crate) outstanding: usize,
    pub(crate) run: Arc<Run>,
    /// The requests of `run` that have no result yet.
    pub(crate) left: Range<usize>,
    /// Registrations, and the requests of evicted sessions. Their result is empty.
    pub(crate) skipped: Vec<usize>,
    /// The results and parts, concatenated.
    pub(crate) bytes: Vec<u8>,
    /// The length of each, and the index of its request unless it is a part.
    pub(crate) items: Vec<(usize, Option<usize>)>,
}

/// One request or tick of a [`Work`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WorkItem {
    /// The op-number that its result, or the first part of it, will have.
    pub op: OpNumber,
    /// The replicated time of that operation.
    pub timestamp: u64,
    /// A [`Request`](Origin::Request) or a [`Tick`](Origin::Tick).
    pub origin: Origin,
    /// The bytes that the client sent.
    pub operation: Bytes,
    /// The client's trace context.
    pub trace: Option<TraceContext>,
}

impl Work {
    /// Returns the view that this work belongs to.
    #[must_use]
    pub fn view(&self) -> ViewNumber {
        self.view
    }

    /// Returns whether the host must forget all earlier results, and continue from the state machine. That
    /// has then applied the whole log.
    #[must_use]
    pub fn starts_over(&self) -> bool {
        self.starts_over
    }

    /// Returns the active version of the state machine.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Returns whether a member has reported the active version with release `7e24123`. The host must then write only
    /// results which that release can read.
    #[must_use]
    pub fn has_older_member(&self) -> bool {
        self.result_generation == 1
    }

    /// Returns which results the oldest member that has reported the active version can read: 1 for release `7e24123`,
    /// 2 for `a2346846`, 3 for `42f9a8ff` and `bce76742`, and more for later ones.
    #[must_use]
    pub fn result_generation(&self) -> u8 {
        self.result_generation
    }

    /// Returns the largest size of a result, and of a part.
    #[must_use]
    pub fn result_bytes_max(&self) -> usize {
        self.result_bytes_max
    }

    /// Returns about how many requests the primary had when this work began: in its queue, in this work, and in the log
    /// without being applied.
    #[doc(hidden)]
    #[must_use]
    pub fn outstanding(&self) -> usize {
        self.outstanding
    }

    /// Returns the total size of the results so far.
    #[must_use]
    pub fn result_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the number of results and parts so far. Each becomes one operation in the log.
    #[must_use]
    pub fn result_count(&self) -> usize {
        self.items.len()
    }

    /// Returns the first request that has no result yet.
    pub fn next_request(&mut self) -> Option<WorkItem> {
        while !self.left.is_empty() && self.skipped.binary_search(&self.left.start).is_ok() {
            self.push_result(&[]);
        }

        let index = self.left.clone().next()?;
        let place = self.items.len() as u64;
        Some(WorkItem {
            op: OpNumber(self.first.0 + place),
            timestamp: self.timestamp.saturating_add(place),
            origin: self.run.origin(index),
            operation: self.run.operation(index),
            trace: self.run.trace(index),
        })
    }

    /// Adds the result of the [next request](Self::next_request).
    ///
    /// # Panics
    /// Panics if no request is left, or if the result is [too large](Self::result_bytes_max).
    pub fn push_result(&mut self, result: &[u8]) {
        let index = self.left.next().expect("each result belongs to a request");
        self.push(result, Some(index));
    }

    /// Adds a leading part of a result that is too large for one operation. The part is logged as a tick with
    /// these bytes. A view can end between two parts, so only the last one may take effect.
    ///
    /// # Panics
    /// Panics if the part is [too large](Self::result_bytes_max).
    pub fn push_part(&mut self, part: &[u8]) {
        self.push(part, None);
    }

    /// Iterates over the operations that have no result yet, so that the host can load what they need.
    pub fn waiting_operations(&self) -> impl Iterator<Item = &[u8]> {
        self.left.clone().map(|index| &self.run.body()[self.run.part(index)])
    }

    fn push(&mut self, bytes: &[u8], request: Option<usize>) {
        assert!(bytes.len() <= self.result_bytes_max, "a larger result is split into parts");
        self.bytes.extend_from_slice(bytes);
        self.items.push((bytes.len(), request));
    }
}
