//! Delivers the messages for which no caller waits: those of timers, of the queue, and of waiting actors.

use super::{
    RESULT_BYTES,
    engine::{Engine, Message, Stopped},
    handler::Source,
};
#[cfg(feature = "inject")]
use crate::actors::inject::{self, Bug};
use crate::{
    actors::{
        ActorId, Encoded,
        context::Fired,
        limits::is_full,
        results::Step,
        state::{Envelope, Head, head::shortened, record::Record, waiting::Cause},
    },
    observe::commit_span,
};

/// How a delivery has ended.
#[derive(PartialEq)]
enum Delivered {
    Handled,
    DeadLetter,
    Waits,
}

impl Engine<'_> {
    /// Whether another message may be delivered after `done` others. The first always is, unless all wait.
    fn may_deliver(&self, done: u64, is_over: &impl Fn() -> bool) -> bool {
        !self.slice.holds_deliveries
            && !self.fork.head.is_paused()
            && (done == 0 || self.fork.buffers.result.len() < RESULT_BYTES && !is_over())
    }

    /// Gives up to `count` turns to the actors whose wait is over.
    pub(super) fn resume_waiting(&mut self, count: u64, is_over: &impl Fn() -> bool) {
        for done in 0..count {
            let next = self.fork.head.next_waiter().filter(|_| self.may_deliver(done, is_over));
            let Some(to) = next.cloned() else { return };
            let first = self.fork.head.waiting.messages_of(&to).next().map(|(_, parked)| parked.clone());
            // The older one goes first, so that neither timers nor messages starve.
            let until = first.as_ref().map_or(self.commit.timestamp, |parked| parked.since);
            let proceed = |takes_message| Step::Proceed((&to).into(), takes_message);
            if self.due_by(&to, until).is_some() {
                self.fire(&to, Some(&proceed(false)));
            } else if let Some(parked) = first {
                self.deliver_message(&parked.envelope, Some(&proceed(true)));
            } else {
                self.emit(&proceed(false));
            }
        }
    }

    pub(super) fn fire_timers(&mut self, count: u64, is_over: &impl Fn() -> bool) {
        let now = self.commit.timestamp;
        #[cfg(feature = "inject")]
        let now = if inject::has(Bug::FireEarly) { now + 1_000_000_000 } else { now };
        let mut due = self.fork.overlay.due(self.committed, &self.fork.head.waiting, now, count);
        for fired in 0..count {
            // Timers wait for a full queue, but not forever, because it may never drain.
            let Head { queue, queue_bytes, limits, .. } = &self.fork.head;
            if !self.may_deliver(fired, is_over)
                || fired > 0 && is_full(queue.len(), *queue_bytes, limits.queue_max, 1)
            {
                return;
            }
            let Some((_, to)) = due.pop_first() else { return };
            #[cfg(feature = "inject")]
            if fired == 1 && inject::has(Bug::LoseTimer) {
                let old =
                    self.fork.overlay.record(self.committed, &to).expect("an actor with a timer exists");
                let mut record = Record::of(&old);
                record.timers.remove(0);
                self.emit(&Step::Handled((&to).into()));
                self.write(&to, Some(&old), Some(&record));
                continue;
            }
            if self.fire(&to, None) != Delivered::Waits {
                due.extend(self.due_by(&to, now).map(|due| (due, to)));
            }
        }
    }

    /// Returns the time of an actor's first timer, unless that is after `time`.
    fn due_by(&self, actor: &ActorId, time: u64) -> Option<u64> {
        Record::of(&self.fork.overlay.record(self.committed, actor)?).first_due().filter(|due| *due <= time)
    }

    /// Fires an actor's first timer.
    fn fire(&mut self, to: &ActorId, take: Option<&Step<'_>>) -> Delivered {
        let old = self.fork.overlay.record(self.committed, to).expect("an actor with a timer exists");
        let mut record = Record::of(&old);
        let (timer, missed) = record.take_timer(self.commit.timestamp);
        let (writer, fired) =
            (record.writer_of(&timer), Fired { due: timer.due, missed, repeats: timer.period > 0 });
        let envelope = Envelope {
            to: to.clone(),
            from: None,
            message: Encoded(timer.message.into()),
            writer,
            trace: None,
        };
        let delivered = self.deliver(&envelope, (Some(&old), record.clone()), Some(fired), take);
        if delivered == Delivered::DeadLetter {
            record.set_writer(record.writer());
            self.write(to, Some(&old), Some(&record));
        }
        delivered
    }

    pub(super) fn deliver_queued(&mut self, count: u64, is_over: &impl Fn() -> bool) {
        for done in 0..count {
            let next = self.fork.head.queue.first().filter(|_| self.may_deliver(done, is_over));
            let Some((_, envelope)) = next.cloned() else { return };
            let is_behind_others = self.fork.head.waiting.get(&envelope.to).is_some();
            #[cfg(feature = "inject")]
            let is_behind_others = is_behind_others && !inject::has(Bug::OvertakeWaiting);
            #[cfg(feature = "inject")]
            if self.fork.head.queue.len() == 1 && inject::has(Bug::DoubleDelivery) {
                self.deliver_message(&envelope, None);
            }
            if is_behind_others || self.deliver_message(&envelope, Some(&Step::Dequeue)) == Delivered::Waits {
                self.emit(&Step::Park);
            }
        }
    }

    fn deliver_message(&mut self, envelope: &Envelope, take: Option<&Step<'_>>) -> Delivered {
        let old = self.fork.overlay.record(self.committed, &envelope.to);
        let record = old.as_deref().map_or_else(Record::default, Record::of);
        self.deliver(envelope, (old.as_deref(), record), None, take)
    }

    /// Handles a message, or makes its actor wait. `take` is the step that removes the message from its place.
    fn deliver(
        &mut self,
        Envelope { to, from, message, writer, trace }: &Envelope,
        stored: (Option<&[u8]>, Record<'_>),
        timer: Option<Fired>,
        take: Option<&Step<'_>>,
    ) -> Delivered {
        let _span = trace.map(|trace| commit_span(trace, self.commit.op, self.commit.view).entered());
        #[cfg(feature = "inject")]
        inject::delivers(message, timer.is_some());
        let handled = if self.fork.head.pauses(to) {
            Err(Stopped::Waits(Cause::DeadLetters))
        } else {
            let message = Message { to, from: from.as_ref(), bytes: message, trace: *trace, timer, take };
            self.handle(message, stored, Source::Stored(*writer))
        };
        match handled {
            Ok(()) => Delivered::Handled,
            Err(Stopped::Waits(cause)) => {
                self.emit(&Step::Wait(to.into(), cause));
                Delivered::Waits
            }
            Err(Stopped::Failed(failed)) => {
                let (id, reason) = (self.fork.head.failed, failed.reason());
                let (from, reason) = (from.as_ref().map(Into::into), shortened(&reason));
                tracing::warn!(target: "vsr::actors", actor = %to, id, reason, "a message became a dead letter");
                self.emit(&Step::DeadLetter { from, message, writer: *writer, reason });
                Delivered::DeadLetter
            }
        }
    }
}
