//! Executes one request or tick, and records its steps.

use super::{
    Buffers, Committed, SpeculativeState,
    capacity::{Stopped, check_call, check_delivery, is_new_work},
};
#[cfg(feature = "inject")]
use crate::actors::inject;
use crate::{
    Commit, TraceContext,
    actors::{
        handler::{
            failed::Failed,
            sites,
            types::{Call, Delivery, Source},
        },
        model::{
            ActorId, Encoded, Failure,
            bugs::Bug,
            caller::Caller,
            command::{Command, Idempotency},
            error::DISK_RESERVE,
            limits::{at_most, check_key},
            outputs::{Fired, Output, Outputs},
            value::{append, encode},
            workflow::TURN,
        },
        results::{Before, Change, Cursor, Header, Step},
        state::{
            ResidentState,
            idempotency::Stored,
            indexes::difference,
            patch,
            pauses::PausedCode,
            record::ActorRecord,
            store::{Timers, first_at},
            waiting::Cause,
        },
        wire::operation::split_request,
    },
    encoding::results::ExecutionBudget,
    guard::{self, Code},
    observe::commit_span,
    util::random::mix,
};
use std::{ops::Range, time::Duration};
use vsr_disk::ReadError;

/// How long one result continues with timers and queued messages. Later ticks do the rest.
pub(super) const DELIVERY_TIME: Duration = Duration::from_millis(50);

/// Each turn changes about half of such a record, so the search for a patch would mostly be in vain.
const SHORT_WORKFLOW_BYTES: Range<usize> = patch::RECORD_BYTES_MIN..640;

/// Writes one result. Each step is also applied to `fork`, so that the next handler sees it.
pub(super) struct Engine<'a> {
    pub(super) fork: &'a mut SpeculativeState,
    pub(super) committed: &'a Committed,
    pub(super) commit: &'a Commit,
    pub(super) budget: &'a ExecutionBudget,
    cursor: Cursor,
    /// Whether the request stores its reply under an idempotency key.
    has_new_key: bool,
}

/// Why a request has no reply.
pub(super) enum Unanswered {
    Refused(Failure),
    /// It must not look like a failure of the actor, so it ends the whole work.
    Unread(ReadError),
}

impl<F: Into<Failure>> From<F> for Unanswered {
    fn from(failure: F) -> Self {
        Self::Refused(failure.into())
    }
}

/// A message for a handler.
pub(super) struct Message<'a> {
    pub(super) to: &'a ActorId,
    pub(super) from: Option<&'a ActorId>,
    pub(super) bytes: &'a [u8],
    pub(super) trace: Option<TraceContext>,
    pub(super) timer: Option<Fired>,
    /// The step that removes it from where it is stored.
    pub(super) removal: Option<&'a Step<'a>>,
}

impl<'a> Engine<'a> {
    /// Starts a result with its header, and with the steps that a new primary or version needs.
    pub(super) fn begin(
        fork: &'a mut SpeculativeState,
        committed: &'a Committed,
        commit: &'a Commit,
        budget: &'a ExecutionBudget,
    ) -> Self {
        let distance = commit.op.0.wrapping_sub(fork.head.history.head().op);
        let writer = fork.binary.version;
        let result = &mut fork.buffers.result;
        result.clear();
        // `results::split` writes the frame into this byte.
        result.push(0);
        append(&Header { distance, writer }, result);

        // This needs the version of the previous result, which `Cursor::begin` overwrites.
        let begins_format_6 = !fork.head.has_format_6 && fork.may_begin_format(6, commit.version);
        let begins_format_7 = fork.head.sagas.is_none() && fork.may_begin_format(7, commit.version);
        if fork.versions.active != commit.version {
            fork.versions = fork.head.versions(writer, commit.version);
        }
        fork.has_met_culprit = false;
        let cursor = Cursor::begin(&mut fork.head, commit, writer);
        let begins_era = !fork.has_era && !Bug::KeepEra.is_planted();
        fork.has_era = true;

        let mut engine = Self { fork, committed, commit, budget, cursor, has_new_key: false };
        if begins_era {
            engine.emit(&Step::BeginEra(mix(commit.seed ^ mix(commit.view.0))));
        }
        if begins_format_6 {
            engine.emit(&Step::BeginFormat6);
        }
        if begins_format_7 {
            engine.emit(&Step::BeginFormat7);
        }
        if engine.fork.catalog.redefines(&engine.fork.head) {
            engine.define();
        }
        engine.end_pauses_of_other_programs();
        engine
    }

    /// Records a step. Returns the count of a command, and 0 for any other step.
    pub(super) fn emit(&mut self, step: &Step<'_>) -> u64 {
        emit(step, &mut self.cursor, &mut self.fork.head, &mut self.fork.buffers.result)
    }

    pub(super) fn record(&self, actor: &ActorId) -> Result<Option<Encoded>, ReadError> {
        self.fork.overlay.record(self.committed, actor, self.budget)
    }

    /// Emits a step that takes a message from its place, or that makes its actor wait. `stored` is that actor.
    pub(super) fn emit_move(&mut self, step: &Step<'_>, actor: &ActorId, stored: Option<&[u8]>) {
        self.emit(step);
        if matches!(step, Step::Wait(..) | Step::Proceed(..))
            && let Some(due) = stored.and_then(|record| ActorRecord::of(record).first_due())
        {
            self.emit(&Step::Reindex(actor.into(), due));
            // The committed index does not know of this yet.
            self.fork.overlay.put(self.commit.op.0, actor, stored);
        }
    }

    /// Executes a request, delivers queued messages, and ends the result with the reply.
    pub(super) fn request(
        mut self,
        operation: &[u8],
        trace: Option<TraceContext>,
    ) -> Result<(), ReadError> {
        // A caller waits for its own messages, but hardly for those of others.
        let has_backlog = self.fork.head.has_deliveries();
        let mut reply = std::mem::take(&mut self.fork.buffers.reply);
        reply.clear();

        let span =
            trace.map(|trace| commit_span(trace, self.commit.op, self.commit.view).entered());
        let executed = match self.execute(operation, trace, &mut reply) {
            Err(Unanswered::Unread(error)) => return Err(error),
            Err(Unanswered::Refused(failure)) => Err(failure),
            Ok(()) => Ok(()),
        };
        drop(span);

        if self.fork.head.has_deliveries() {
            let time = if has_backlog { ExecutionBudget::LENGTH } else { DELIVERY_TIME };
            let is_over = self.budget.timer(time);
            let count = self.fork.head.limits.deliveries_per_request;
            self.resume_waiting(count, &is_over)?;
            self.deliver_queued(count, &is_over)?;
        }

        match executed {
            Ok(()) => self.emit(&Step::Reply(&reply)),
            Err(failure) => {
                encode(&failure, &mut reply).expect("a failure can always be encoded");
                self.emit(&Step::Refusal(&reply))
            }
        };
        self.fork.buffers.reply = reply;
        Ok(())
    }

    /// Does the work for which no caller waits.
    pub(super) fn tick(mut self) -> Result<(), ReadError> {
        let count = self.fork.head.limits.deliveries_per_tick;
        let is_over = self.budget.timer(DELIVERY_TIME);

        if self.budget.has_culprits && self.fork.head.pauses.has_trial_due(self.commit.timestamp) {
            guard::pardon_handlers();
        }
        self.emit(&Step::Tick);
        if !self.committed.is_nearly_full && self.fork.head.waiting.has_line(&Cause::DiskSpace) {
            self.emit(&Step::HasSpace);
        }
        self.resume_waiting(count, &is_over)?;
        self.fire_timers(count, &is_over)?;
        self.deliver_queued(count, &is_over)?;
        self.continue_pass(count)?;

        let head = &self.fork.head;
        if self.committed.is_on_disk && head.has_format_6 && head.erasures.next_due <= head.time {
            self.emit(&Step::Command(Command::Erase, &[]));
        }

        let now = self.commit.timestamp;
        let next = match self.due(now, 1)?.pop_first() {
            // The state must not keep the key of an actor that may be deleted before its timer is due.
            Some((due, _)) if due > now => Some(first_at(due)),
            next => next,
        };
        self.emit(&Step::NextTimer(next.as_ref().map(|(due, actor)| (*due, actor.into()))));
        self.emit(&Step::Reply(&[]));
        Ok(())
    }

    fn execute(
        &mut self,
        operation: &[u8],
        trace: Option<TraceContext>,
        reply: &mut Vec<u8>,
    ) -> Result<(), Unanswered> {
        let (command, message) = split_request(operation)
            .map_err(|why| Failure::unencodable::<Command>(why.to_string()))?;
        match &command {
            Command::FinishEffects => {
                let count = self.finish_effects(message)?;
                return Ok(encode(&count, reply)?);
            }
            Command::FinishEffect { type_name, .. } | Command::FinishUntried { type_name, .. } => {
                self.check_completion(type_name, message)?;
            }
            // A repeat gets its first reply, even if the limit is lower by now.
            Command::Call { idempotency: Some(_), .. } => {}
            _ => self.check_size(message)?,
        }

        match command {
            Command::Call { to, idempotency } => {
                return self.call(&to, idempotency, message, trace, Caller::of(operation), reply);
            }
            Command::Delete { type_name, key } => {
                let count = self.delete(&type_name, key).map_err(Unanswered::Unread)?;
                return Ok(encode(&count, reply)?);
            }
            Command::Follow(type_name) => {
                let actor_type = (self.fork.binary.find)(&type_name)?;
                self.follow(actor_type.name);
                return Ok(encode(&0_u64, reply)?);
            }
            Command::PauseEffect { type_name, name } => {
                self.pause_effect(PausedCode::effect(&type_name, &name));
                return Ok(encode(&0_u64, reply)?);
            }
            Command::EndPauses => guard::pardon_handlers(),
            Command::RetryDeadLetters(id) => self.pardon_dead_letters(id),
            Command::SetLimits(ref limits) => limits.check()?,
            Command::DiscardDeadLetters(id) => {
                self.rescue_dead_letters(id).map_err(Unanswered::Unread)?
            }
            _ => {}
        }

        let count = self.emit(&Step::Command(command, message));
        Ok(encode(&count, reply)?)
    }

    #[inline]
    pub(super) fn check_size(&self, message: &[u8]) -> Result<(), Failure> {
        at_most("message_bytes_max", message.len() as u64, self.fork.head.limits.message_bytes_max)
    }

    /// Runs the handler of a call, unless its idempotency key already has a reply.
    fn call(
        &mut self,
        to: &ActorId,
        idempotency: Option<Idempotency>,
        message: &[u8],
        trace: Option<TraceContext>,
        caller: Caller,
        reply: &mut Vec<u8>,
    ) -> Result<(), Unanswered> {
        check_key(to.key())?;

        let mut new_key = None;
        if let Some(idempotency) = idempotency {
            let Some(key) = self.check_repeat(to, &idempotency, message, caller, reply)? else {
                return Ok(());
            };
            new_key = Some(key);
            self.has_new_key = true;
        }

        self.check_pause(to, message)?;
        let old = self.record(to).map_err(Unanswered::Unread)?;
        let record = old.as_deref().map_or_else(ActorRecord::default, ActorRecord::of);
        self.fork.buffers.outputs.key.clone_from(&new_key);
        let message = Message { to, from: None, bytes: message, trace, timer: None, removal: None };
        match self.handle(message, old.as_deref(), record, Source::Caller(caller, reply)) {
            Ok(()) => {}
            Err(Stopped::Failed(failed)) => return Err(self.refusal(failed, to).into()),
            Err(Stopped::Waits(_)) => unreachable!("a call never waits"),
        }

        if let Some(waiter) = self.fork.head.waiting.get(to)
            && matches!(waiter.cause, Cause::Effects(_) | Cause::Pause | Cause::DiskSpace)
        {
            // The call may have removed the need to wait, as by cancelling a timer.
            self.emit(&Step::Wait(to.into(), Cause::Turn));
        }

        if let Some((key, fingerprint)) = new_key {
            self.emit(&Step::Key(&key, fingerprint));
            let stored =
                Stored::new(&key, fingerprint, reply, reply.len() as u64, self.commit.timestamp);
            self.fork.overlay.put_key(self.commit.op.0, key, stored);
        }
        Ok(())
    }

    /// Logs a fault, and returns the part of it that the caller may see.
    pub(super) fn refusal(&mut self, failed: Failed, actor: &ActorId) -> Failure {
        self.fork.has_met_culprit |= failed.is_of_culprit();
        failed.warn_of_fault(actor);
        failed.failure
    }

    /// Runs a handler on `record`, which replaces the bytes `old`. Records all that it did, or nothing.
    pub(super) fn handle(
        &mut self,
        message: Message<'_>,
        old: Option<&[u8]>,
        mut record: ActorRecord<'_>,
        source: Source<'_>,
    ) -> Result<(), Stopped> {
        let mut outputs = std::mem::take(&mut self.fork.buffers.outputs);
        outputs.trace = message.trace;

        self.forget_culprit();
        let is_request = matches!(source, Source::Caller(..));
        let handled = match self.run_handler(&message, &mut record, source, &mut outputs) {
            Ok(()) => self.check_room(&message, old, &outputs, is_request),
            Err(failed) => Err(Stopped::Failed(failed)),
        };
        #[cfg(feature = "inject")]
        self.note_in_journal(&message, &record, &outputs, &handled);

        match &handled {
            Ok(()) => {
                self.remove_message(&message, old);
                self.emit(&Step::Handled(message.to.into()));
                self.emit_changes(message.to, old, record, &outputs);
            }
            Err(Stopped::Failed(_)) => {
                // A failed message is removed too, or it would be delivered again without end.
                self.remove_message(&message, old);
                self.emit(&Step::Failed(message.to.into()));
            }
            Err(Stopped::Waits(_)) => {}
        }

        // An index that hangs fails no message, and so must not pause any.
        if self.budget.has_culprits
            && (matches!(handled, Err(Stopped::Failed(_))) || outputs.culprit.is_some())
        {
            self.strike_culprit(message.to, outputs.culprit.as_deref().unwrap_or(message.bytes));
        }
        self.note_refusal();
        outputs.clear();
        self.fork.buffers.outputs = outputs;
        handled
    }

    /// Runs the application's code. Its changes stay in `record` and `outputs`.
    #[inline]
    fn run_handler(
        &self,
        message: &Message<'_>,
        record: &mut ActorRecord<'_>,
        source: Source<'_>,
        outputs: &mut Outputs,
    ) -> Result<(), Failed> {
        let SpeculativeState { head, binary, catalog, versions, .. } = &*self.fork;
        let actor_type = (binary.find)(&message.to.type_name)?;

        let call = Call {
            commit: self.commit,
            actor: message.to,
            sender: message.from,
            limits: &head.limits,
            find: Some(binary.find),
            seed: (self.commit.seed ^ mix(head.handled + 1)).into(),
            writer: Some(binary.version),
            has_format_6: head.has_format_6,
            sagas: head.sagas.as_ref(),
            are_turns_held: actor_type.is_workflow && head.effects.is_held(TURN),
            position: head.history.head(),
            timer: message.timer,
            outputs,
        };
        let declared = &catalog.types[actor_type.name];
        let delivery = Delivery {
            message: message.bytes,
            versions: *versions,
            source,
            indexes: &declared.indexes,
        };

        self.budget.timing(&declared.handler_time, || (actor_type.handle)(call, record, delivery))
    }

    /// Checks that there is room for a handler's outputs. A stored message may wait for room,
    /// but a request is refused.
    #[inline]
    fn check_room(
        &self,
        message: &Message<'_>,
        old: Option<&[u8]>,
        outputs: &Outputs,
        is_request: bool,
    ) -> Result<(), Stopped> {
        let head = &self.fork.head;
        let actor = message.to;
        if !is_request {
            if outputs.is_held {
                return Err(Stopped::Waits(Cause::SagaHold));
            }
            let is_queued = message.timer.is_none();
            let may_wait = self.committed.is_nearly_full && !is_queued && head.sagas.is_some();
            if may_wait && is_new_work(head, actor, old, outputs, false, true) {
                return Err(Stopped::Waits(Cause::DiskSpace));
            }
            return check_delivery(head, actor, &outputs.list, is_queued);
        }

        if self.committed.is_nearly_full
            && is_new_work(head, actor, old, outputs, self.has_new_key, false)
        {
            return Err(Stopped::Failed(Failure::overloaded(DISK_RESERVE).into()));
        }
        if outputs.borrows_key {
            self.check_room_for_late_reply().map_err(|failure| Stopped::Failed(failure.into()))?;
        }
        check_call(head, actor, &outputs.list, !self.budget.holds_deliveries)
            .map_err(|failure| Stopped::Failed(failure.into()))
    }

    /// Tells the tests' journal how a handler has ended, unless it will run again.
    #[cfg(feature = "inject")]
    fn note_in_journal(
        &self,
        message: &Message<'_>,
        record: &ActorRecord<'_>,
        outputs: &Outputs,
        handled: &Result<(), Stopped>,
    ) {
        let failed = match handled {
            Ok(()) => None,
            Err(Stopped::Failed(failed)) => Some(failed),
            Err(Stopped::Waits(_)) => return,
        };
        let position = self.fork.head.history.head();
        inject::handled(message.to, message.from, outputs, failed, position, Some(record.state));
    }

    #[inline]
    fn remove_message(&mut self, message: &Message<'_>, old: Option<&[u8]>) {
        if let Some(step) = message.removal {
            self.emit_move(step, message.to, old);
        }
    }

    /// Records the new state and the outputs of a handler that has succeeded.
    #[inline]
    fn emit_changes(
        &mut self,
        actor: &ActorId,
        old: Option<&[u8]>,
        record: ActorRecord<'_>,
        outputs: &Outputs,
    ) {
        self.fork.warn_of_dropped(actor, outputs.dropped_field.as_deref());
        if outputs.is_retried {
            guard::pardon([sites::of_actor(Code::Workflow, actor)]);
        }

        let record = ActorRecord {
            version: self.commit.version,
            state: &outputs.bytes,
            entries: &outputs.entries,
            ..record
        };
        if outputs.list.iter().any(|output| matches!(output, Output::Event(_))) {
            self.begin_events(&actor.type_name);
        }
        let new = if outputs.deletes { None } else { Some(&record) };
        self.write(actor, old, new);
        self.emit_outputs(&outputs.list, outputs.trace);

        // A feed cannot know an actor that was never stored and has emitted nothing.
        if outputs.deletes && (old.is_some() || !outputs.list.is_empty()) {
            self.announce_deletion(actor);
        }
        if let Some((before, after)) = outputs.status {
            self.emit(&Step::Workflow(before, after));
            self.fork.catalog.count_end(&actor.type_name, before, after);
        }
        if outputs.is_first_saga {
            self.emit(&Step::FirstSaga);
        }
        for (effect, customer) in &outputs.customers {
            self.emit(&Step::Customer(*effect, *customer));
        }
        for (slot, outcome) in &outputs.late_replies {
            self.emit_late_reply(slot, outcome);
        }
    }

    /// An index that is refused fails no message. The work must still end, or the next timeout would discard it.
    pub(super) fn note_refusal(&mut self) {
        self.fork.has_met_culprit |= self.budget.is_stepwise && guard::take_refusal();
    }

    pub(super) fn emit_outputs(&mut self, outputs: &[Output], trace: Option<TraceContext>) {
        for output in outputs {
            if self.cursor.trace != trace && matches!(output, Output::Send(..) | Output::Effect(..))
            {
                self.emit(&Step::Trace(trace));
            }

            match output {
                Output::Send(to, message) => self.emit(&Step::Send(to.into(), message)),
                Output::Effect(name, effect) => self.emit(&Step::Effect(name, effect)),
                Output::CancelEffect(id) => self.emit(&Step::CancelEffect(*id)),
                Output::WithdrawEffect(id) => self.emit(&Step::WithdrawEffect(*id)),
                Output::Event(event) => self.emit(&Step::Event(event)),
                // Timers are part of the actor's record.
                Output::SetTimer { .. } | Output::CancelTimer(_) => continue,
            };
        }
    }

    /// Records that an actor's bytes change from `old` to `record`, unless they stay the same.
    pub(super) fn write(
        &mut self,
        actor: &ActorId,
        old: Option<&[u8]>,
        record: Option<&ActorRecord<'_>>,
    ) {
        let SpeculativeState { overlay, head, buffers, .. } = &mut *self.fork;
        let Buffers { record: bytes, patch, result, .. } = buffers;
        let new = record.map(|record| {
            record.write(bytes);
            &bytes[..]
        });
        if new == old {
            return;
        }

        let stored = old.map(ActorRecord::of);
        let before = match &stored {
            Some(old) if old.written_by.is_some() => Before::Result(Timers::of(old)),
            Some(old) => Before::Format1(Timers::of(old)),
            None => Before::Absent,
        };
        let is_short_workflow = |new: &[u8]| {
            SHORT_WORKFLOW_BYTES.contains(&new.len())
                && head.workflows.contains_key(&actor.type_name)
        };
        let change = match (before, old, new) {
            (Before::Result(before), Some(old), Some(new))
                if !is_short_workflow(new) && patch::write(old, new, patch) =>
            {
                match record.map(Timers::of) {
                    Some(after) if after != before => Change::PatchWithTimers(patch, after),
                    _ => Change::Patch(patch),
                }
            }
            (.., Some(new)) => Change::Put(new),
            (.., None) => Change::Delete,
        };
        emit(&Step::Write { before, change }, &mut self.cursor, head, result);

        let old_entries = stored.map(|stored| stored.entries).unwrap_or_default();
        let new_entries = record.map(|record| record.entries).unwrap_or_default();
        for entry in difference(old_entries, new_entries) {
            if Bug::KeepIndexEntry.is_planted() {
                continue;
            }
            emit(&Step::Index(entry, false), &mut self.cursor, head, result);
        }
        for entry in difference(new_entries, old_entries) {
            emit(&Step::Index(entry, true), &mut self.cursor, head, result);
        }

        if Bug::ForgetOverlay.is_planted() {
            return;
        }
        overlay.put(self.commit.op.0, actor, new);
    }
}

/// Adds a step to the result, and applies it to the head as every replica will.
fn emit(
    step: &Step<'_>,
    cursor: &mut Cursor,
    head: &mut ResidentState,
    result: &mut Vec<u8>,
) -> u64 {
    append(step, result);
    cursor.step(head, step)
}
