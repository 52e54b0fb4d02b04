//! Carries out the protocol's effects: messages, writes, commits, reads and snapshots.

use super::task::ReplicaTask;
use crate::{ReplicaError, callbacks::PeerState, error::called, observe::commit_span};
use std::{
    ops::Range,
    time::{Duration, Instant},
};
use vsr_core::{Effect, Entry, Event, Input, Message, OpNumber, ReplicaId, Write};

impl ReplicaTask {
    /// Carries out the first `count` effects in order. Stops early if a large snapshot must be restored.
    pub(super) fn carry_out(&mut self, count: usize) -> Result<(), ReplicaError> {
        let mut effects = std::mem::take(&mut self.effects);
        let mut remaining = effects.drain(..count);

        while let Some(effect) = remaining.next() {
            self.carry_out_one(effect)?;
            if self.restoring.is_some() {
                // The remaining effects stay in order, and wait for the restored state.
                self.effects = remaining.collect();
                self.effects.append(&mut effects);
                return Ok(());
            }
        }

        drop(remaining);
        self.effects = effects;

        // The operations that were applied may have changed when the state machine wants its next
        // tick.
        if let Some(next) = self.user.machine.next_tick_changed()? {
            self.follow_ups.push(Input::NextTick(next));
        }
        Ok(())
    }

    fn carry_out_one(&mut self, effect: Effect) -> Result<(), ReplicaError> {
        match effect {
            // A chunk of a snapshot is read from disk on another thread, and sent in a later turn.
            Effect::Send { to, message } if self.background.chunks.must_wait(to, &message) => {
                self.background.chunks.read(to, message)
            }
            Effect::Send { to, message } => self.send(to, message)?,
            Effect::Append(write) => self.append(write)?,

            Effect::Commit { entry, range } => {
                self.timed("handle_commit", self.user.machine.of_type.operation_name, |task| {
                    task.commit(&entry, range)
                })?;
            }
            Effect::Answer { of, answer } => {
                self.requests.answer(of, answer, true, &self.core, &mut self.telemetry)?;
                self.send_replies()?;
            }

            Effect::Read { id, at } => {
                if let Some(job) = self.reads.remove(id) {
                    self.enter_version_after(at);
                    self.reads.run(job, self.user.machine.get(), at);
                }
            }
            Effect::ReadRefused { id, reason } => {
                if let Some(job) = self.reads.remove(id) {
                    job.refuse(reason);
                }
            }

            Effect::TakeSnapshot { op } => self.take_snapshot(op)?,
            Effect::Stage(part) => {
                let fresh = || called("stage", || self.writes.storage.stage());
                self.background.staging.add(*part, fresh)?;
            }
            Effect::Unstage => self.background.staging.give_up(),
            Effect::TakeDigest { op } => {
                let state = self.user.machine.digest()?;
                match &mut self.user.machine.reply_digest {
                    Some(replies) => self.core.digested_with_replies(op, state, replies.finish()),
                    None => self.core.digested(op, state),
                }
            }
            Effect::InstallSnapshot(snapshot) => {
                self.background.replaced.watch(&snapshot);
                self.install(snapshot)?;
            }

            // The shutdown has already reported that the replica steps down.
            Effect::Observe(Event::Abdicated { .. }) if self.is_shutting_down() => {}
            Effect::Observe(event) => {
                self.telemetry.event(&self.core, &event);
                match (&mut self.user.host, event) {
                    (Some(host), Event::PeerUp { peer }) => host.monitor(peer, PeerState::Up),
                    (Some(host), Event::PeerDown { peer }) => host.monitor(peer, PeerState::Down),
                    _ => {}
                }
            }
            Effect::Stop(reason) => return Err(reason.into()),
        }

        Ok(())
    }

    /// Gives a state machine that logs results the version that is active after `op`, which its
    /// reads need.
    pub(super) fn enter_version_after(&mut self, op: OpNumber) {
        if self.user.machine.of_type.version > 0 && self.user.machine.of_type.can_log_results {
            self.user.machine.enter_version(self.core.version_at(op.next()));
        }
    }

    /// Sends a protocol message, preceded by any reports that are due for that replica.
    pub(super) fn send(&mut self, to: ReplicaId, message: Message) -> Result<(), ReplicaError> {
        self.report_crashes(to, &message)?;
        self.report_shortage(to)?;

        let message = self.exchange.outgoing(to, message, self.user.machine.types());
        self.timed("send_vsr", "Message", |task| task.user.send_vsr(to, message))
    }

    pub(super) fn send_replies(&mut self) -> Result<(), ReplicaError> {
        if self.requests.outbox.is_empty() {
            Ok(())
        } else {
            self.user.send_replies(&mut self.requests.outbox)
        }
    }

    /// Starts the writes that wait behind the restore of a received snapshot, up to the one that
    /// stores the snapshot. Returns the sequence number of that write.
    pub(super) fn append_ahead(&mut self, snapshot: OpNumber) -> Result<Option<u64>, ReplicaError> {
        let mut storing = None;
        for effect in std::mem::take(&mut self.effects) {
            match effect {
                Effect::Append(write) if storing.is_none() => {
                    let stores_snapshot =
                        write.snapshot.as_ref().is_some_and(|stored| stored.op() == snapshot);
                    storing = stores_snapshot.then_some(write.id.sequence);
                    self.append(write)?;
                }
                other => self.effects.push(other),
            }
        }
        Ok(storing)
    }

    /// Passes a write to the storage. A write that is durable at once is reported to the protocol
    /// in this turn.
    fn append(&mut self, write: Write) -> Result<(), ReplicaError> {
        if let Some(snapshot) = &write.snapshot {
            self.background.replaced.watch(snapshot);
        }

        let discards_data = write.trim_through.is_some() || write.snapshot.is_some();
        let durable = self.writes.append(write)?;
        if discards_data {
            self.background.replaced.free();
        }

        self.follow_ups.extend(durable.map(Input::Persisted));
        Ok(())
    }

    /// Runs user code, and reports it if it is slow, because slow code delays the replica's
    /// heartbeats.
    pub(super) fn timed<T>(
        &mut self,
        callback: &'static str,
        type_name: &'static str,
        code: impl FnOnce(&mut Self) -> Result<T, ReplicaError>,
    ) -> Result<T, ReplicaError> {
        let began = Instant::now();
        let result = code(self);
        self.callback_took(callback, type_name, began.elapsed());
        result
    }

    pub(super) fn callback_took(
        &mut self,
        callback: &'static str,
        type_name: &'static str,
        took: Duration,
    ) {
        if took > self.config.heartbeat_interval && callback == "handle_commit" {
            self.was_held(took);
        }
        if took > self.config.slow_callback {
            let name = self.user.machine.of_type.event_name.map_or(type_name, |name| name());
            self.telemetry.callback_slow(callback, name, took);
        }
    }

    /// Applies committed operations and sends their replies, including those before an operation that fails.
    fn commit(&mut self, entry: &Entry, mut range: Range<usize>) -> Result<(), ReplicaError> {
        if self.user.machine.of_type.version > 0 {
            self.user.machine.version = self.core.version_at(entry.first());
        }
        if self.user.machine.of_type.can_log_results {
            self.user.machine.has_results = self.core.logs_results_at(entry.first());
        }

        let is_observed = self.telemetry.is_watched() || !entry.run().traces().is_empty();
        let mut result = Ok(());
        // One call may apply only a part of the range: a single operation if it is observed, and
        // otherwise as many as the limit on the replies' size allows.
        while result.is_ok() && !range.is_empty() {
            result = if is_observed {
                self.apply_observed(entry, range.start)
            } else {
                self.apply_counted(entry, &range)
            };

            let applied = &self.user.machine.applied;
            let start = range.start;
            range.start += applied.ends.len();
            self.core.applied_packed(entry.op(start), &applied.bytes, &applied.ends);
            self.requests.executed(
                entry,
                start,
                &mut self.user.machine,
                &self.core,
                &mut self.telemetry,
            );
        }

        result.and(self.send_replies())
    }

    /// Applies the first operations of `range`, and updates the metrics once for all of them.
    fn apply_counted(&mut self, entry: &Entry, range: &Range<usize>) -> Result<(), ReplicaError> {
        let begun = self.telemetry.operations_started();
        let result = self.apply(entry, range.clone());
        let done = self.user.machine.applied.ends.len();
        self.telemetry.operations_stopped(begun, done + usize::from(result.is_err()), done);
        result
    }

    /// Applies one operation, with its own events and span.
    fn apply_observed(&mut self, entry: &Entry, index: usize) -> Result<(), ReplicaError> {
        let op = entry.op(index);
        let trace = entry.trace(index);

        let begun = self.telemetry.operation_started(&self.core, op);
        let span = trace.map(|trace| commit_span(trace, op, entry.view()).entered());
        self.apply(entry, index..index + 1)?;
        drop(span);

        self.telemetry.operation_stopped(&self.core, op, begun);
        if let Some(trace) = trace {
            self.telemetry.traced_commit(&self.core, trace, op, entry.view());
        }
        Ok(())
    }

    fn apply(&mut self, entry: &Entry, range: Range<usize>) -> Result<(), ReplicaError> {
        let start = range.start;
        self.user.machine.apply(entry, range).inspect_err(|error| {
            let op = entry.op(start + self.user.machine.applied.ends.len());
            self.telemetry.operation_failed(&self.core, op, error);
        })
    }
}
