//! Reads the actors and idempotency keys of waiting requests in parallel, ahead of the handlers, which would wait
//! for each in turn.

use super::Committed;
use crate::{
    actors::{model::command::Command, state::idempotency::scoped, wire::operation::split_request},
    encoding::{on_disk::Reading, results::ExecutionBudget},
};
use std::{collections::HashSet, sync::Arc, time::Duration};
use tokio::task::spawn_blocking;
use vsr_core::{Work, checksum};

/// Faster reads come from the page cache, and are cheaper than waking a thread.
const SLOW_READ: Duration = Duration::from_micros(200);

/// The most reads in flight, and how many requests ahead they may be.
const READS_MAX: usize = 16;
const AHEAD_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Loader {
    /// The checksums of the requests that it has looked at. A work is offered again until it is done.
    seen: HashSet<u64>,
    /// Each read in flight has a reference.
    in_flight: Arc<()>,
}

impl Loader {
    /// The reads only fill caches, so the handlers' own reads report any error.
    pub(super) fn load_ahead(
        &mut self,
        work: &Work,
        committed: &Committed,
        budget: &ExecutionBudget,
    ) {
        if budget.mean_read() < SLOW_READ {
            return;
        }
        if self.seen.len() > 16 * AHEAD_MAX {
            self.seen.clear();
        }
        for operation in work.waiting_operations().skip(1).take(AHEAD_MAX) {
            if Arc::strong_count(&self.in_flight) > READS_MAX {
                return;
            }
            let request = self
                .seen
                .insert(checksum(operation))
                .then(|| split_request(operation).ok())
                .flatten();
            let Some((Command::Call { to, idempotency }, _)) = request else { continue };
            let key =
                idempotency.map_or(Reading::Now(None), |it| committed.key(&scoped(&to, &it.key)));
            if let Reading::Later(read) = key.zip(committed.record(&to)) {
                let in_flight = self.in_flight.clone();
                spawn_blocking(
                    Box::new(move || drop((read(), in_flight))) as Box<dyn FnOnce() + Send>
                );
            }
        }
    }
}
