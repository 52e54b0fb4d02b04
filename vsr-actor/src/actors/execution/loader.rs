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

        // The handlers read for the first request at once, so it gains nothing.
        for operation in work.waiting_operations().skip(1).take(AHEAD_MAX) {
            if Arc::strong_count(&self.in_flight) > READS_MAX {
                return;
            }
            let is_new = self.seen.insert(checksum(operation));
            if is_new {
                self.start_read(operation, committed);
            }
        }
    }

    /// Reads the actor and the key of a call in the background, unless both are in memory.
    fn start_read(&self, operation: &[u8], committed: &Committed) {
        let Ok((Command::Call { to, idempotency }, _)) = split_request(operation) else { return };
        let key = match idempotency {
            Some(idempotency) => committed.key(&scoped(&to, &idempotency.key)),
            None => Reading::Now(None),
        };
        let Reading::Later(read) = key.zip(committed.record(&to)) else { return };

        let in_flight = self.in_flight.clone();
        let job: Box<dyn FnOnce() + Send> = Box::new(move || {
            drop(read());
            drop(in_flight);
        });
        spawn_blocking(job);
    }
}
