//! Finds the starts of workflows that wait in the queue, because a transaction must not take their keys.

use crate::actors::{
    model::{ActorId, workflow::is_start},
    state::ResidentState,
};
use foldhash::HashMap;

/// An index of the queue. It is only brought up to date when a transaction asks, so other messages pay nothing for it.
///
/// Messages are numbered from 1, in the order in which they were ever [queued](ResidentState::enqueued).
#[derive(Default)]
pub(super) struct QueuedStarts {
    /// The last message that was looked at.
    seen: u64,
    /// The last start for each workflow. It may have left the queue.
    latest: HashMap<ActorId, u64>,
}

impl QueuedStarts {
    pub(super) fn contains(&mut self, head: &ResidentState, workflow: &ActorId) -> bool {
        let dequeued = head.enqueued - head.queue.len();
        self.catch_up(head, dequeued);

        let is_queued = self.latest.get(workflow).is_some_and(|number| *number > dequeued);
        let mut parked = head.waiting.messages_of(workflow);
        is_queued || parked.any(|(_, parked)| is_start(&parked.envelope.message))
    }

    fn catch_up(&mut self, head: &ResidentState, dequeued: u64) {
        if self.latest.len() as u64 > 2 * head.queue.len() {
            self.latest.retain(|_, number| *number > dequeued);
            self.latest.shrink_to_fit();
        }

        // The places of the queue have no gaps, but start again at 0 whenever it is empty.
        let first_new = self.seen.max(dequeued) + 1;
        let new_count = head.enqueued + 1 - first_new;
        let last_seen_place = head.queue.last().and_then(|(place, _)| place.checked_sub(new_count));

        for ((_, envelope), number) in head.queue.iter_after(last_seen_place).zip(first_new..) {
            if is_start(&envelope.message) {
                self.latest.insert(envelope.to.clone(), number);
            }
        }
        self.seen = head.enqueued;
    }
}
