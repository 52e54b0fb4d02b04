//! Chooses the replica for each attempt of a read.

use super::{
    endpoints::{Endpoint, EndpointsView, next_open},
    read_job::ReadJob,
};
use crate::ClientConfig;
use tokio::sync::mpsc;

pub(super) struct ReadRoute<R> {
    pub(super) endpoints: EndpointsView<R>,
    /// The only replica that may be asked, if the client is tied to one.
    pub(super) only: Option<usize>,
    pub(super) config: ClientConfig,
}

impl<R> ReadRoute<R> {
    /// Returns the client's current replica first, and then one replica after the other.
    pub(super) fn choose(
        &self,
        endpoints: &[Endpoint<R>],
        current: usize,
        last: Option<usize>,
    ) -> Option<(usize, mpsc::Sender<ReadJob>)> {
        let open = |index: usize| endpoints[index].reads.is_some();
        let index = match (self.only, last) {
            (Some(only), _) => only,
            (None, None) if open(current) => current,
            (None, last) => next_open(last.unwrap_or(current), endpoints.len(), open)?,
        };
        endpoints[index].reads.clone().map(|queue| (index, queue))
    }
}
