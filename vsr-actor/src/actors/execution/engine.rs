//! Executes one request or tick, and records its steps.

use super::{
    Buffers, Committed, Fork, RESULT_BYTES,
    handler::{Delivery, Source},
};
#[cfg(feature = "inject")]
use crate::actors::inject::{self, Bug};
use crate::{
    Commit,
    actors::{
        ActorId, Encoded, Failure,
        context::{Call, Output},
        limits::{OVERFLOW_FACTOR, at_most, check_idempotency_key, check_key, is_full, nanoseconds},
        operation::{Command, Idempotency, append, split_request},
        results::{Change, Cursor, Header, Step, patch},
        state::{
            Envelope, Head,
            head::shortened,
            idempotency::{Stored, scoped},
            record::Record,
            store::Timers,
        },
        types::Failed,
        value::encode,
    },
    encoding::results::Slice,
    util::{panics::caught, random::mix},
};
use smol_str::SmolStr;
use std::time::Duration;

/// How long one result continues with timers and queued messages. Later ticks do the rest.
const DELIVERY_TIME: Duration = Duration::from_millis(50);

pub(super) struct Engine<'a> {
    fork: &'a mut Fork,
    committed: &'a Committed,
    commit: &'a Commit,
    slice: &'a Slice,
    cursor: Cursor,
}

impl<'a> Engine<'a> {
    pub(super) fn begin(
        fork: &'a mut Fork,
        committed: &'a Committed,
        commit: &'a Commit,
        slice: &'a Slice,
    ) -> Self {
        let (distance, writer) = (commit.op.0.wrapping_sub(fork.head.history.head().op), fork.binary.version);
        let result = &mut fork.buffers.result;
        result.clear();
        result.push(0);
        append(&Header { distance, writer }, result);
        let cursor = Cursor::begin(&mut fork.head, commit, writer);
        Self { fork, committed, commit, slice, cursor }
    }

    fn emit(&mut self, step: &Step<'_>) -> u64 {
        emit(step, &mut self.cursor, &mut self.fork.head, &mut self.fork.buffers.result)
    }

    pub(super) fn request(mut self, operation: &[u8]) {
        // A caller waits for its own messages, but hardly for those of others.
        let has_backlog = self.fork.head.queue.len() > 0;
        let mut reply = Vec::new();
        let executed = self.execute(operation, &mut reply);
        if self.fork.head.queue.len() > 0 {
            let is_over = self.slice.timer(if has_backlog { Slice::LENGTH } else { DELIVERY_TIME });
            self.deliver_queued(self.fork.head.limits.deliveries_per_request, &is_over);
        }
        match executed {
            Ok(()) => self.emit(&Step::Reply(&reply)),
            Err(failure) => {
                encode(&failure, &mut reply).expect("a failure can always be encoded");
                self.emit(&Step::Refusal(&reply))
            }
        };
    }

    pub(super) fn tick(mut self) {
        let (count, is_over) = (self.fork.head.limits.deliveries_per_tick, self.slice.timer(DELIVERY_TIME));
        self.emit(&Step::Tick);
        self.expire_keys(count);
        self.fire_timers(count, &is_over);
        self.deliver_queued(count, &is_over);
        self.emit(&Step::Reply(&[]));
    }

    fn execute(&mut self, operation: &[u8], reply: &mut Vec<u8>) -> Result<(), Failure> {
        let (command, message) =
            split_request(operation).map_err(|why| Failure::unencodable::<Command>(why.to_string()))?;
        at_most("message_bytes_max", message.len() as u64, self.fork.head.limits.message_bytes_max)?;
        match command {
            Command::Call { to, idempotency } => return self.call(&to, idempotency, message, reply),
            Command::SetLimits(ref limits) => limits.check()?,
            // The message is stored as this binary's, although a newer one may have sent it.
            Command::FinishEffect { ref type_name, .. } if !message.is_empty() => {
                let decode = (self.fork.binary.find)(type_name)?.decode_message;
                caught(|| decode(message).map(drop)).map_err(|_| Failure::Panicked)??;
            }
            _ => {}
        }
        encode(&self.emit(&Step::Command(command, message)), reply)
    }

    fn call(
        &mut self,
        to: &ActorId,
        idempotency: Option<Idempotency>,
        message: &[u8],
        reply: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        check_key(to.key())?;
        let mut new_key = None;
        if let Some(idempotency) = idempotency {
            let Some(key) = self.check_repeat(to, &idempotency, message, reply)? else { return Ok(()) };
            new_key = Some(key);
        }
        let old = self.fork.overlay.record(self.committed, to);
        let record = old.as_deref().map_or_else(Record::default, Record::of);
        self.handle((to, None), old.as_deref(), record, message, Source::Caller(reply)).map_err(|failed| {
            if let Some(panic) = failed.panic {
                tracing::warn!(target: "vsr::actors", actor = %to, panic, "an actor panicked in a request");
            }
            failed.failure
        })?;
        if let Some((key, fingerprint)) = new_key {
            self.emit(&Step::Key(&key, fingerprint));
            let stored = Stored::new(&key, fingerprint, reply, reply.len() as u64);
            self.fork.overlay.put_key(self.commit.op.0, key, stored);
        }
        Ok(())
    }

    /// Returns the scoped key and the fingerprint of a new call. For a repeat, writes the first reply
    /// instead.
    fn check_repeat(
        &mut self,
        to: &ActorId,
        Idempotency { key, hash }: &Idempotency,
        message: &[u8],
        reply: &mut Vec<u8>,
    ) -> Result<Option<(SmolStr, u64)>, Failure> {
        check_idempotency_key(key)?;
        // More keys expire than are added, so that a full table accepts new ones without a tick.
        let makes_room = self.expire_keys(2);
        let (key, compare) = (scoped(to, key), (self.fork.binary.find)(&to.type_name)?.compare);
        let first = self.fork.overlay.key(self.committed, &key);
        // With the handler's identity, a repeat would fail while an equal message is overdue.
        self.slice.enter(!identity(to, message))?;
        let compared = caught(|| compare(message, first.map(|it| it.hash))).map_err(|_| Failure::Panicked)?;
        let bytes = self.committed.keys.bytes + self.fork.overlay.key_bytes;
        match (first, compared?) {
            // Format 1 has stored the caller's hash.
            (Some(first), (_, is_repeat)) if is_repeat || first.hash == *hash => {
                reply.extend_from_slice(&first.reply);
                Ok(None)
            }
            (Some(_), _) => Err(Failure::KeyReused),
            (None, _) if bytes >= self.fork.head.limits.idempotency_bytes_max && !makes_room => {
                Err(Failure::overloaded("idempotency_bytes_max"))
            }
            (None, (fingerprint, _)) => Ok(Some((key, fingerprint))),
        }
    }

    /// Returns whether any key is old enough.
    fn expire_keys(&mut self, count: u64) -> bool {
        let retention = nanoseconds(self.fork.head.limits.idempotency_retention);
        let is_due = self.committed.keys.has_expired(self.commit.timestamp, retention);
        if is_due {
            self.emit(&Step::ExpireKeys(count));
        }
        is_due
    }

    /// Whether another message may be delivered after `done` others. The first always is, unless all wait.
    fn may_deliver(&self, done: u64, is_over: &impl Fn() -> bool) -> bool {
        !self.slice.holds_deliveries
            && !self.fork.head.is_paused()
            && (done == 0 || self.fork.buffers.result.len() < RESULT_BYTES && !is_over())
    }

    fn fire_timers(&mut self, count: u64, is_over: &impl Fn() -> bool) {
        let now = self.commit.timestamp;
        #[cfg(feature = "inject")]
        let now = if inject::has(Bug::FireEarly) { now + 1_000_000_000 } else { now };
        let mut due = self.fork.overlay.due(self.committed, now, count);
        for fired in 0..count {
            // Timers wait for a full queue, but not forever, because it may never drain.
            let Head { queue, queue_bytes, limits, .. } = &self.fork.head;
            if !self.may_deliver(fired, is_over)
                || fired > 0 && is_full(queue.len(), *queue_bytes, limits.queue_max, 1)
            {
                return;
            }
            let Some((_, to)) = due.pop_first() else { return };
            let old = self.fork.overlay.record(self.committed, &to).expect("an actor with a timer exists");
            let mut record = Record::of(&old);
            let timer = record.timers.remove(0);
            let (writer, message) = (record.writer_of(&timer), Encoded(timer.message.into()));
            #[cfg(feature = "inject")]
            if fired == 1 && inject::has(Bug::LoseTimer) {
                self.emit(&Step::Handled((&to).into()));
                self.write(&to, Some(&old), Some(&record));
                continue;
            }
            #[cfg(feature = "inject")]
            inject::fires();
            let envelope = Envelope { to, from: None, message, writer };
            if !self.deliver(&envelope, Some(&old), record.clone()) {
                record.set_writer(record.writer());
                self.write(&envelope.to, Some(&old), Some(&record));
            }
            let next = self.fork.overlay.record(self.committed, &envelope.to);
            let next = next.and_then(|bytes| Record::of(&bytes).first_due()).filter(|due| *due <= now);
            due.extend(next.map(|due| (due, envelope.to)));
        }
    }

    fn deliver_queued(&mut self, count: u64, is_over: &impl Fn() -> bool) {
        for done in 0..count {
            let next = self.fork.head.queue.first().filter(|_| self.may_deliver(done, is_over));
            let Some((_, envelope)) = next.cloned() else { return };
            self.emit(&Step::Dequeue);
            #[cfg(feature = "inject")]
            if self.fork.head.queue.len() == 0 && inject::has(Bug::DoubleDelivery) {
                self.deliver_message(&envelope);
            }
            self.deliver_message(&envelope);
        }
    }

    fn deliver_message(&mut self, envelope: &Envelope) {
        let old = self.fork.overlay.record(self.committed, &envelope.to);
        self.deliver(envelope, old.as_deref(), old.as_deref().map_or_else(Record::default, Record::of));
    }

    /// Handles a message for which no caller waits. Returns false if it has become a dead letter.
    fn deliver(&mut self, envelope: &Envelope, old: Option<&[u8]>, record: Record<'_>) -> bool {
        let Envelope { to, from, message, writer } = envelope;
        #[cfg(feature = "inject")]
        inject::delivers(message);
        let handled = self.handle((to, from.as_ref()), old, record, message, Source::Stored(*writer));
        let Err(failed) = handled else { return true };
        let (id, reason) = (self.fork.head.failed, failed.reason());
        let reason = shortened(&reason);
        tracing::warn!(target: "vsr::actors", actor = %to, id, reason, "a message became a dead letter");
        self.emit(&Step::DeadLetter {
            from: from.as_ref().map(Into::into),
            message,
            writer: *writer,
            reason,
        });
        false
    }

    /// Runs a handler on `record`, which replaces the bytes `old`. Records all that it did, or nothing.
    fn handle(
        &mut self,
        (to, from): (&ActorId, Option<&ActorId>),
        old: Option<&[u8]>,
        mut record: Record<'_>,
        message: &[u8],
        source: Source<'_>,
    ) -> Result<(), Failed> {
        let mut outputs = std::mem::take(&mut self.fork.buffers.outputs);
        outputs.clear();
        let (Fork { head, binary, warned, .. }, commit) = (&mut *self.fork, self.commit);
        let is_request = matches!(source, Source::Caller(_));
        let handled = (|| {
            let actor_type = (binary.find)(&to.type_name)?;
            self.slice.enter(identity(to, message)).map_err(|timed_out| {
                tracing::error!(target: "vsr::actors", actor = %to, "a handler has timed out");
                Failure::from(timed_out)
            })?;
            let (seed, limits, find) =
                ((commit.seed ^ mix(head.handled + 1)).into(), &head.limits, binary.find);
            let writer = Some(binary.version);
            let call =
                Call { commit, actor: to, sender: from, limits, find, seed, writer, outputs: &mut outputs };
            (actor_type.handle)(call, &mut record, Delivery { message, version: binary.version, source })?;
            check_capacity(head, &outputs.list, is_request)?;
            if let Some(field) = outputs.dropped_field.as_ref().filter(|_| warned.insert(actor_type.name)) {
                tracing::warn!(
                    target: "vsr::actors", actor = %to, field,
                    "this version does not know a stored field, and drops it once the version is active: if it \
                     was renamed, give it a serde alias"
                );
            }
            Ok(())
        })();
        #[cfg(feature = "inject")]
        inject::handled(to, from, &outputs, handled.as_ref().err(), head.history.head(), Some(record.state));
        self.emit(&if handled.is_ok() { Step::Handled(to.into()) } else { Step::Failed(to.into()) });
        if handled.is_ok() {
            let record = Record { version: commit.version, state: &outputs.bytes, ..record };
            self.write(to, old, Some(&record).filter(|_| !outputs.deletes));
            for output in &outputs.list {
                match output {
                    Output::Send(to, message) => self.emit(&Step::Send(to.into(), message)),
                    Output::Effect(name, effect) => self.emit(&Step::Effect(name, effect)),
                    Output::Event(event) => self.emit(&Step::Event(event)),
                    Output::SetTimer { .. } | Output::CancelTimer(_) => 0,
                };
            }
        }
        outputs.clear();
        self.fork.buffers.outputs = outputs;
        handled
    }

    /// Records that an actor's bytes change from `old` to `record`, unless they stay the same.
    fn write(&mut self, actor: &ActorId, old: Option<&[u8]>, record: Option<&Record<'_>>) {
        let Fork { overlay, head, buffers: Buffers { record: bytes, patch, result, .. }, .. } =
            &mut *self.fork;
        let new = record.map(|record| {
            record.write(bytes);
            &bytes[..]
        });
        if new == old {
            return;
        }
        let before = old.map(Record::of).filter(|it| it.written_by.is_some()).map(|it| Timers::of(&it));
        let change = match (old.filter(|_| before.is_some()), new) {
            (Some(old), Some(new)) if patch::write(old, new, patch) => Change::Patch(patch),
            (_, Some(new)) => Change::Put(new),
            (_, None) => Change::Delete,
        };
        emit(&Step::Write { before, change }, &mut self.cursor, head, result);
        #[cfg(feature = "inject")]
        if inject::has(Bug::ForgetOverlay) {
            return;
        }
        overlay.put(self.commit.op.0, actor, new);
    }
}

/// Adds a step to the result, and applies it to the head as every replica will.
fn emit(step: &Step<'_>, cursor: &mut Cursor, head: &mut Head, result: &mut Vec<u8>) -> u64 {
    append(step, result);
    cursor.step(head, step)
}

/// Identifies a message to an actor, so that it is recognised after its handler has timed out.
fn identity(to: &ActorId, message: &[u8]) -> u64 {
    mix(to.stable_hash()) ^ vsr_core::checksum(message)
}

/// Checks that the shared queues have room for a handler's outputs.
fn check_capacity(head: &Head, outputs: &[Output], is_request: bool) -> Result<(), Failure> {
    let (factor, limits) = (if is_request { 1 } else { OVERFLOW_FACTOR }, &head.limits);
    if is_full(head.queue.len(), head.queue_bytes, limits.queue_max, factor) {
        // A delivered message has made room for one more.
        let sends = outputs.iter().filter(|output| matches!(output, Output::Send(..))).count();
        if sends > usize::from(!is_request) {
            return Err(Failure::overloaded("queue_max"));
        }
    }
    if is_full(head.effects.pending.len(), head.effects.bytes, limits.effects_max, factor)
        && outputs.iter().any(|output| matches!(output, Output::Effect(..)))
    {
        return Err(Failure::overloaded("effects_max"));
    }
    Ok(())
}
