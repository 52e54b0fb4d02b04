//! Keeps an update until the code has reacted to all that came before it.
//!
//! Later signals and outcomes wait behind it, because the code of a busy workflow would otherwise never catch up. Each
//! keeps the time of its arrival.

use super::{JournalWriter, room::Share};
use crate::{
    actors::{
        handler::{failed::guarded, sites},
        model::{Encoded, Failure, value::append},
        spans::{
            self,
            handler::{Arrival, Ending, HandlerSpan},
        },
        workflow_data::{
            control::encoded,
            inbox::{BUSY, Queued, QueuedEntry, QueuedUpdate, UpdateReply},
            journal::Entry,
        },
        workflows::{WorkflowMessage, describing::milliseconds, messages::Untyped},
    },
    guard::Code,
};
use smol_str::SmolStr;
use std::{mem, time::Duration};

const UPDATES_MAX: usize = 1024;

/// How long a caller has at least to read a late reply, which expires like an idempotency key.
const READING_TIME: Duration = Duration::from_secs(10);

impl JournalWriter<'_, '_> {
    pub(super) fn has_queue(&self) -> bool {
        !self.safeguards.inbox.queue.is_empty()
    }

    /// Returns the milliseconds for which an update can wait, or `None` if the group can have no queue.
    pub(super) fn patience_max(&self) -> Option<u64> {
        if !self.call.format.queues_updates() {
            return None;
        }

        let half = self.call.limits.idempotency_retention / 2;
        (half >= READING_TIME).then(|| milliseconds(half))
    }

    /// Returns the reply that tells the caller where to find the verdict.
    pub(super) fn queue_update(
        &mut self,
        name: SmolStr,
        value: Encoded,
        patience: u64,
    ) -> Result<Encoded, Failure> {
        let inbox = &self.safeguards.inbox;
        let bytes: usize =
            inbox.updates().map(|update| update.value.len() + update.slot.key.len()).sum();
        if inbox.updates().count() >= UPDATES_MAX || bytes as u64 > self.bytes_of(Share::Signals) {
            return Err(Failure::TooManyUpdates);
        }

        // The update must not overtake a deadline whose timer is late.
        self.end_due_timers();
        if self.has_overdue_timer() {
            return Err(BUSY);
        }

        let slot = self.call.outputs.reply_later(self.call.commit.timestamp);
        let reply = encoded(&UpdateReply::Queued(slot.key.clone()));
        // It must outlast this call, whose own reply would replace the late one.
        let expires_at = self.now.saturating_add(patience.max(1));
        let update = QueuedUpdate { name, value, slot, arrived_at: self.now, expires_at };
        self.safeguards.inbox.queue.push_back(Queued::Update(update));
        Ok(reply)
    }

    pub(super) fn queue_entry(&mut self, entry: &Entry) {
        let operation = match entry {
            Entry::Signal(_) => None,
            Entry::Done(id, ..) => Some(*id),
            // The next decision depends on any other entry, such as a cancellation.
            _ => {
                self.release_entries();
                return self.feed_now(entry);
            }
        };

        let mut bytes = Vec::new();
        append(entry, &mut bytes);
        let queued = QueuedEntry { operation, bytes: Encoded(bytes.into()), arrived_at: self.now };
        let inbox = &mut self.safeguards.inbox;
        inbox.queue.push_back(Queued::Entry(queued));

        // Code that drains its signals must find this one before it hears that there are no more.
        let drain = self.safeguards.drain.filter(|_| operation.is_none());
        let end_of_drain = drain.and_then(|drain| inbox.take_outcome_of(drain.id));
        inbox.queue.extend(end_of_drain.map(Queued::Entry));
    }

    /// Lets one outcome pass the queue, because the code must not continue without it.
    pub(super) fn release_outcome(&mut self, id: u32) {
        if let Some(entry) = self.safeguards.inbox.take_outcome_of(id) {
            self.feed_encoded(entry.arrived_at, &entry.bytes);
        }
    }

    /// Leaves only the updates in the queue.
    fn release_entries(&mut self) {
        for queued in mem::take(&mut self.safeguards.inbox.queue) {
            match queued {
                Queued::Entry(entry) => self.feed_queued(&entry),
                update => self.safeguards.inbox.queue.push_back(update),
            }
        }
    }

    /// Fails all updates, and leaves the queue empty.
    pub(super) fn close_queue(&mut self, failure: &Failure) {
        self.fail_updates(u64::MAX, failure);
        self.release_entries();
    }

    /// Takes from the front of the queue, up to the first update that has to wait for a turn.
    pub(super) fn serve_queue(&mut self) {
        if let Err(failure) = self.check_updatable() {
            return self.close_queue(&failure);
        }
        self.fail_updates(self.now, &BUSY);

        while let Some(first) = self.safeguards.inbox.queue.pop_front() {
            match first {
                Queued::Entry(entry) => self.feed_queued(&entry),
                Queued::Update(update) if self.has_caught_up() => self.answer_update(update),
                update => {
                    self.progress.needs_turn |= !self.progress.is_in_turn;
                    return self.safeguards.inbox.queue.push_front(update);
                }
            }
        }
    }

    fn answer_update(&mut self, update: QueuedUpdate) {
        let QueuedUpdate { name, value, slot, arrived_at, .. } = update;

        // A panic or a hang must fail this update, and not the turn whose end is being recorded.
        let message =
            encoded(&WorkflowMessage::<Untyped>::QueueUpdate(name.to_string(), value.clone(), 0));
        let site = sites::of_message(Code::Handler, self.call.actor, &message);

        let span = spans::are_wanted().then(|| {
            let trace = self.safeguards.trace;
            HandlerSpan::enter(self.call.actor, Arrival::Stored, trace, &|| Some(name.clone()))
        });
        let applied = guarded(site, || self.apply_update(name, &value, arrived_at));
        if let Some(span) = span {
            span.end(match &applied {
                Ok(_) => Ending::Done,
                Err(failed) => Ending::Failed(&failed.failure),
            });
        }

        let reply = applied.map_err(|failed| {
            failed.warn_of_fault(self.call.actor);
            if failed.is_of_culprit() {
                self.call.outputs.culprit = Some(message);
            }
            failed.failure
        });
        self.call.outputs.late_replies.push((slot, reply));
    }

    fn fail_updates(&mut self, expired_by: u64, failure: &Failure) {
        self.safeguards.inbox.queue.retain(|queued| match queued {
            Queued::Update(update) if update.expires_at <= expired_by => {
                self.call.outputs.late_replies.push((update.slot.clone(), Err(failure.clone())));
                false
            }
            _ => true,
        });
    }

    fn feed_queued(&mut self, entry: &QueuedEntry) {
        self.feed_encoded(entry.arrived_at, &entry.bytes);
        if let Some(id) = entry.operation {
            self.note_end_of_drain(id);
        }
    }

    pub(super) fn feed_encoded(&mut self, arrived_at: u64, entry: &[u8]) {
        append(&(arrived_at - self.progress.started_at), self.journal);
        self.journal.extend_from_slice(entry);
        self.progress.needs_turn = true;
    }
}
