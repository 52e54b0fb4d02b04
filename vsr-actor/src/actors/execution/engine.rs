//! Executes one request or tick, and records its steps.

use super::{
    Buffers, Committed, Fork,
    capacity::{check_call, check_delivery},
    handler::{Delivery, Source},
};
#[cfg(feature = "inject")]
use crate::actors::inject::{self, Bug};
use crate::{
    Commit, TraceContext,
    actors::{
        ActorId, Failure,
        context::{Call, Fired, Output},
        limits::{at_most, check_idempotency_key, check_key, nanoseconds},
        operation::{Command, Idempotency, append, split_request},
        results::{Change, Cursor, Header, Step, patch},
        state::{
            Head,
            idempotency::{Stored, scoped},
            record::Record,
            store::Timers,
            waiting::Cause,
        },
        types::Failed,
        value::encode,
    },
    encoding::results::Slice,
    observe::commit_span,
    util::{panics::caught, random::mix},
};
use smol_str::SmolStr;
use std::time::Duration;

/// How long one result continues with timers and queued messages. Later ticks do the rest.
const DELIVERY_TIME: Duration = Duration::from_millis(50);

pub(super) struct Engine<'a> {
    pub(super) fork: &'a mut Fork,
    pub(super) committed: &'a Committed,
    pub(super) commit: &'a Commit,
    pub(super) slice: &'a Slice,
    cursor: Cursor,
}

/// A message for a handler.
pub(super) struct Message<'a> {
    pub(super) to: &'a ActorId,
    pub(super) from: Option<&'a ActorId>,
    pub(super) bytes: &'a [u8],
    pub(super) trace: Option<TraceContext>,
    pub(super) timer: Option<Fired>,
    /// The step that removes it from where it is stored.
    pub(super) take: Option<&'a Step<'a>>,
}

/// Why a handler's changes were dropped.
pub(super) enum Stopped {
    Failed(Failed),
    /// Nothing was recorded, and the handler runs again later.
    Waits(Cause),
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
        let begins_era = !std::mem::replace(&mut fork.has_era, true);
        #[cfg(feature = "inject")]
        let begins_era = begins_era && !inject::has(Bug::KeepEra);
        let mut engine = Self { fork, committed, commit, slice, cursor };
        if begins_era {
            engine.emit(&Step::BeginEra(mix(commit.seed ^ mix(commit.view.0))));
        }
        engine
    }

    pub(super) fn emit(&mut self, step: &Step<'_>) -> u64 {
        emit(step, &mut self.cursor, &mut self.fork.head, &mut self.fork.buffers.result)
    }

    pub(super) fn request(mut self, operation: &[u8], trace: Option<TraceContext>) {
        // A caller waits for its own messages, but hardly for those of others.
        let has_backlog = self.fork.head.has_deliveries();
        let mut reply = Vec::new();
        let span = trace.map(|trace| commit_span(trace, self.commit.op, self.commit.view).entered());
        let executed = self.execute(operation, trace, &mut reply);
        drop(span);
        if self.fork.head.has_deliveries() {
            let is_over = self.slice.timer(if has_backlog { Slice::LENGTH } else { DELIVERY_TIME });
            self.resume_waiting(self.fork.head.limits.deliveries_per_request, &is_over);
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
        self.resume_waiting(count, &is_over);
        self.fire_timers(count, &is_over);
        self.deliver_queued(count, &is_over);
        self.emit(&Step::Reply(&[]));
    }

    fn execute(
        &mut self,
        operation: &[u8],
        trace: Option<TraceContext>,
        reply: &mut Vec<u8>,
    ) -> Result<(), Failure> {
        let (command, message) =
            split_request(operation).map_err(|why| Failure::unencodable::<Command>(why.to_string()))?;
        // The message for an effect often contains the effect, so it may be twice as large.
        let bytes_max = self.fork.head.limits.message_bytes_max;
        if !matches!(command, Command::FinishEffect { .. }) || message.len() as u64 > 2 * bytes_max {
            at_most("message_bytes_max", message.len() as u64, bytes_max)?;
        }
        match command {
            Command::Call { to, idempotency } => return self.call(&to, idempotency, (message, trace), reply),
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
        (message, trace): (&[u8], Option<TraceContext>),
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
        let message = Message { to, from: None, bytes: message, trace, timer: None, take: None };
        if let Err(stopped) = self.handle(message, (old.as_deref(), record), Source::Caller(reply)) {
            let Stopped::Failed(Failed { failure, panic }) = stopped else {
                unreachable!("a call never waits")
            };
            if let Some(panic) = panic {
                tracing::warn!(target: "vsr::actors", actor = %to, panic, "an actor panicked in a request");
            }
            return Err(failure);
        }
        if self.fork.head.waiting.get(to).is_some_and(|it| matches!(it.cause, Cause::Effects(_))) {
            // The call may have removed the need for the effect, as by cancelling a timer.
            self.emit(&Step::Wait(to.into(), Cause::Turn));
        }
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

    /// Runs a handler on `record`, which replaces the bytes `old`. Records all that it did, or nothing.
    pub(super) fn handle(
        &mut self,
        Message { to, from, bytes: message, trace, timer, take }: Message<'_>,
        (old, mut record): (Option<&[u8]>, Record<'_>),
        source: Source<'_>,
    ) -> Result<(), Stopped> {
        let mut outputs = std::mem::take(&mut self.fork.buffers.outputs);
        let (Fork { head, binary, warned, .. }, commit) = (&mut *self.fork, self.commit);
        let is_request = matches!(source, Source::Caller(_));
        let handled = (|| {
            let actor_type = (binary.find)(&to.type_name)?;
            self.slice.enter(identity(to, message)).map_err(|timed_out| {
                tracing::error!(target: "vsr::actors", actor = %to, "a handler has timed out");
                Failure::from(timed_out)
            })?;
            let call = Call {
                commit,
                actor: to,
                sender: from,
                limits: &head.limits,
                find: binary.find,
                seed: (commit.seed ^ mix(head.handled + 1)).into(),
                writer: Some(binary.version),
                position: head.history.head(),
                timer,
                outputs: &mut outputs,
            };
            (actor_type.handle)(call, &mut record, Delivery { message, version: binary.version, source })?;
            if let Some(field) = outputs.dropped_field.as_ref().filter(|_| warned.insert(actor_type.name)) {
                tracing::warn!(
                    target: "vsr::actors", actor = %to, field,
                    "this version does not know a stored field, and drops it once the version is active: if it \
                     was renamed, give it a serde alias"
                );
            }
            Ok(())
        })();
        let handled = handled.map_err(Stopped::Failed).and_then(|()| {
            if is_request {
                check_call(head, to, &outputs.list, !self.slice.holds_deliveries && !head.is_paused())
                    .map_err(|failure| Stopped::Failed(failure.into()))
            } else {
                check_delivery(head, to, &outputs.list, timer.is_none().into())
            }
        });
        let ended = match &handled {
            Ok(()) => Some(None),
            Err(Stopped::Failed(failed)) => Some(Some(failed)),
            Err(Stopped::Waits(_)) => None,
        };
        if let Some(failed) = ended {
            #[cfg(feature = "inject")]
            inject::handled(to, from, &outputs, failed, head.history.head(), Some(record.state));
            take.into_iter().for_each(|step| _ = self.emit(step));
            self.emit(&if failed.is_none() { Step::Handled(to.into()) } else { Step::Failed(to.into()) });
        }
        if handled.is_ok() {
            let record = Record { version: commit.version, state: &outputs.bytes, ..record };
            self.write(to, old, Some(&record).filter(|_| !outputs.deletes));
            self.emit_outputs(&outputs.list, trace);
        }
        outputs.clear();
        self.fork.buffers.outputs = outputs;
        handled
    }

    fn emit_outputs(&mut self, outputs: &[Output], trace: Option<TraceContext>) {
        for output in outputs {
            if self.cursor.trace != trace && matches!(output, Output::Send(..) | Output::Effect(..)) {
                self.emit(&Step::Trace(trace));
            }
            match output {
                Output::Send(to, message) => self.emit(&Step::Send(to.into(), message)),
                Output::Effect(name, effect) => self.emit(&Step::Effect(name, effect)),
                Output::CancelEffect(id) => self.emit(&Step::CancelEffect(*id)),
                Output::Event(event) => self.emit(&Step::Event(event)),
                Output::SetTimer { .. } | Output::CancelTimer(_) => 0,
            };
        }
    }

    /// Records that an actor's bytes change from `old` to `record`, unless they stay the same.
    pub(super) fn write(&mut self, actor: &ActorId, old: Option<&[u8]>, record: Option<&Record<'_>>) {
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
