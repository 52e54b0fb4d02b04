//! Chooses the replica for each attempt of a read.

use super::{
    endpoints::{Endpoint, EndpointsView, latest, next_open, quiet_since},
    read_job::ReadJob,
};
use crate::{ClientConfig, util::timers::after};
use std::time::Duration;
use tokio::{sync::mpsc, time::Instant};
use vsr_core::{ReplicaId, ViewNumber};

/// When a remote client sent a query, and the latest view that it knew then.
#[derive(Clone, Copy)]
pub(super) struct Asked(Instant, Option<(ViewNumber, ReplicaId)>);

impl Asked {
    pub(super) fn at(now: Instant, endpoints: &[Endpoint]) -> Self {
        Self(now, latest(endpoints))
    }
}

pub(super) struct ReadRoute {
    pub(super) endpoints: EndpointsView,
    /// The only replica that may be asked, if the client is tied to one.
    pub(super) only: Option<usize>,
    pub(super) config: ClientConfig,
}

impl ReadRoute {
    /// Returns the replica at `index` if a remote client should keep waiting for its answer. A second answer
    /// would only share the line with the first. But a replica that lags keeps the read, so half of the `deadline`
    /// is left for another.
    pub(super) fn keep(
        &self,
        endpoints: &[Endpoint],
        index: usize,
        Asked(at, view): Asked,
        deadline: Duration,
    ) -> Option<(usize, mpsc::Sender<ReadJob>)> {
        let (endpoint, latest) = (&endpoints[index], latest(endpoints));
        let quiet_since = quiet_since(endpoint, at);
        let is_left_behind = latest > view && latest > endpoint.started && quiet_since == at;
        let patience = self.config.patience()?.min(deadline / 2);
        let is_patient = Instant::now() < after(quiet_since, patience) && !is_left_behind;
        endpoint.reads.clone().filter(|_| is_patient).map(|queue| (index, queue))
    }

    /// Returns the client's current replica first, and then one replica after the other.
    pub(super) fn choose(
        &self,
        endpoints: &[Endpoint],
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
