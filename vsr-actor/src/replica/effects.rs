//! Carries out what the protocol asks for: messages, writes, commits, reads and snapshots.

use crate::{
    ReplicaError, StateMachine,
    client::wake_callers_of_this_thread,
    hint::{seldom, unlikely},
    observe::commit_span,
    panics::called,
    replica::task::ReplicaTask,
    server::PeerState,
};
use std::{
    any::type_name,
    ops::Range,
    time::{Duration, Instant},
};
use vsr_core::{Body, Effect, Entry, Event, Input, Message, ReplicaId, Write};

/// A client may run the replicas itself as long as their callbacks are quicker than this. Slower ones had better run side by side, and to wake a thread for
/// them is cheap.
const QUICK: Duration = Duration::from_micros(100);

impl<M: StateMachine> ReplicaTask<M> {
    /// How many effects a backup carries out before it yields, if it has acknowledged by then and has much to apply. The task that a message wakes
    /// waits in a slot from which no other worker steals: the primary, or the connection to it, would wait until all is applied.
    #[inline]
    pub(crate) fn acknowledgement_end(&self) -> Option<usize> {
        if !self.inbox.has_other_workers || self.core.has_deferred() || self.core.is_primary() {
            return None;
        }
        let mut acknowledges = false;
        for (at, effect) in self.effects.iter().enumerate() {
            match effect {
                Effect::Send { message, .. } => {
                    acknowledges |= matches!(message.body, Body::PrepareOk { .. })
                }
                Effect::Append(_) | Effect::Observe(_) => {}
                Effect::Commit { .. } if acknowledges => {
                    // Not many entries of one operation: a lone client has left this backup behind, and nobody waits for it.
                    let is_batch =
                        |effect: &Effect| matches!(effect, Effect::Commit { range, .. } if range.len() > 1);
                    return (self.commits_are_slow || self.effects[at..].iter().any(is_batch)).then_some(at);
                }
                _ => return None,
            }
        }
        None
    }

    /// Carries the first `count` effects out, in order.
    pub(crate) fn carry_out(&mut self, count: usize) -> Result<(), ReplicaError> {
        let mut effects = std::mem::take(&mut self.effects);
        let mut left = effects.drain(..count);
        // The clock is read once for all that is sent in a row, and once between two callbacks.
        let mut read = None;
        while let Some(effect) = left.next() {
            let began = read.take();
            match effect {
                Effect::Send { to, message } if message.is_loaded() => {
                    let began = began.unwrap_or_else(|| self.stopwatch.now());
                    let sent = self.send(to, message);
                    let goes_on = sent.is_ok() && left.as_slice().first().is_some_and(is_ready_to_send);
                    read =
                        Some(if goes_on { began } else { self.callback_ended("send_vsr", "Message", began) });
                    sent?;
                }
                Effect::Append(write) => self.append(write)?,
                Effect::Commit { entry, range } => {
                    let began = began.unwrap_or_else(|| self.stopwatch.now());
                    self.commits_are_slow = false;
                    let committed = self.commit(&entry, range);
                    read = Some(self.callback_ended("handle_commit", type_name::<M::Operation>(), began));
                    committed?;
                }
                other => {
                    self.carry_out_other(other)?;
                    if self.restoring.is_some() {
                        self.effects = left.collect();
                        self.effects.append(&mut effects);
                        return Ok(());
                    }
                }
            }
        }
        drop(left);
        self.effects = effects;
        if let Some(next) = self.machine.next_tick_changed()? {
            unlikely();
            self.follow_ups.push(Input::NextTick(next));
        }
        Ok(())
    }

    #[inline]
    fn append(&mut self, write: Write) -> Result<(), ReplicaError> {
        if let Some(snapshot) = &write.snapshot {
            unlikely();
            self.background.replaced.watch(snapshot);
        }
        let gives_up = write.trim_through.is_some() || write.snapshot.is_some();
        let durable = self.writes.append(write)?;
        if gives_up {
            unlikely();
            self.background.replaced.free();
        }
        if let Some(id) = durable {
            unlikely();
            self.follow_ups.push(Input::Persisted(id));
        }
        Ok(())
    }

    /// The effects that not every write has.
    #[cold]
    #[inline(never)]
    fn carry_out_other(&mut self, effect: Effect) -> Result<(), ReplicaError> {
        match effect {
            // A piece of a state, which is still to be read.
            Effect::Send { to, message } => self.background.pieces.read(to, message),
            Effect::Append(_) | Effect::Commit { .. } => unreachable!("every write has these"),
            Effect::Answer { of, answer } => self.answer(of, answer, true)?,
            Effect::Read { id, at } => {
                if let Some(job) = self.readers.take(id) {
                    job.run(self.machine.state(), at);
                }
            }
            Effect::ReadRefused { id, reason } => {
                if let Some(job) = self.readers.take(id) {
                    job.refuse(reason);
                }
            }
            Effect::TakeSnapshot { op } => {
                self.send_all_replies()?;
                self.take_snapshot(op)?;
            }
            Effect::Stage(part) => {
                let fresh = || called("stage", || self.writes.storage.stage());
                self.background.staging.add(*part, fresh)?;
            }
            Effect::Unstage => self.background.staging.give_up(),
            Effect::TakeDigest { op } => {
                let state = self.machine.digest()?;
                match &mut self.machine.reply_digest {
                    Some(replies) => self.core.digested_with_replies(op, state, replies.finish()),
                    None => self.core.digested(op, state),
                }
            }
            Effect::InstallSnapshot(snapshot) => {
                self.send_all_replies()?;
                self.background.replaced.watch(&snapshot);
                self.install(snapshot)?;
            }
            // It was told to end, and says so already.
            Effect::Observe(Event::Abdicated { .. }) if self.shutdown.is_some() => {}
            Effect::Observe(event) => {
                self.telemetry.event(&self.core, &event);
                self.monitor(&event);
            }
            Effect::Stop(reason) => return Err(reason.into()),
        }
        Ok(())
    }

    /// Runs code of the user, and reports it if it took too long: it kept the replica from its heartbeats.
    pub(crate) fn timed<T>(
        &mut self,
        callback: &'static str,
        of: &'static str,
        code: impl FnOnce(&mut Self) -> Result<T, ReplicaError>,
    ) -> Result<T, ReplicaError> {
        let began = self.stopwatch.now();
        let result = code(self);
        self.callback_ended(callback, of, began);
        result
    }

    /// Returns when the next callback begins, if it follows at once.
    #[inline(always)]
    fn callback_ended(&mut self, callback: &'static str, of: &'static str, began: Instant) -> Instant {
        let now = self.stopwatch.now();
        if now == began { now } else { self.callback_took(callback, of, began..now) }
    }

    #[cold]
    fn callback_took(&mut self, callback: &'static str, of: &'static str, time: Range<Instant>) -> Instant {
        let Range { start: began, end: now } = time;
        if now - began <= QUICK.min(self.config.slow_callback) {
            return now;
        }
        // `began` may be a tick too early, but the callback did not begin before its turn.
        let took = (now - began).min(self.turn_clock.passed().unwrap_or(Duration::MAX));
        self.tell_if_slow(callback, of, took);
        // Observers may have taken their time.
        self.stopwatch.now()
    }

    pub(crate) fn tell_if_slow(&mut self, callback: &'static str, of: &'static str, took: Duration) {
        // With a paused clock nothing takes time: what a replica does must not depend on the speed of the machine then.
        if took > QUICK && self.turn_clock.passed().is_some() {
            self.stopwatch.be_exact();
            self.pending.may_not_wait_inline();
            self.commits_are_slow |= callback == "handle_commit";
            // The other replicas execute the same operations, and are as silent meanwhile.
            if took > self.config.heartbeat_interval && callback == "handle_commit" {
                self.held += took;
            }
        }
        if took > self.config.slow_callback {
            self.telemetry.callback_slow(callback, of, took);
        }
    }

    /// Applies committed operations; each reply goes to the protocol and to whoever waits for it here.
    fn commit(&mut self, entry: &Entry, range: Range<usize>) -> Result<(), ReplicaError> {
        let (last, is_batch) = (entry.op(range.end - 1), range.len() > 1);
        if M::VERSION > 0 {
            self.machine.version = self.core.version_at(entry.first());
        }
        let applied = if self.telemetry.is_watched() || !entry.run().traces().is_empty() {
            seldom(|| range.into_iter().try_for_each(|index| self.apply_watched(entry, index)))
        } else {
            self.apply_run(entry, range)
        };
        let delivered = if self.pending.has_replies() { self.send_replies(last) } else { Ok(()) };
        if is_batch && self.inbox.has_other_workers {
            wake_callers_of_this_thread();
        }
        applied.and(delivered)
    }

    /// Applies operations side by side. Those before one that fails are handed in all the same.
    fn apply_run(&mut self, entry: &Entry, mut range: Range<usize>) -> Result<(), ReplicaError> {
        while !range.is_empty() {
            let begun = self.telemetry.operations_started();
            let applied = self.apply(entry, range.clone());
            let done = self.machine.applied().replies.len();
            self.telemetry.operations_stopped(begun, done + usize::from(applied.is_err()), done);
            self.hand_in_replies(entry, range.start);
            applied?;
            range.start += done;
        }
        Ok(())
    }

    /// Applies one operation where somebody looks at each.
    fn apply_watched(&mut self, entry: &Entry, index: usize) -> Result<(), ReplicaError> {
        let op = entry.op(index);
        let begun = self.telemetry.operation_started(&self.core, op);
        let trace = entry.trace(index);
        match trace {
            None => self.apply(entry, index..index + 1),
            Some(trace) => {
                commit_span(trace, op, entry.view()).in_scope(|| self.apply(entry, index..index + 1))
            }
        }?;
        self.telemetry.operation_stopped(&self.core, op, begun);
        if let Some(trace) = trace {
            self.telemetry.traced_commit(&self.core, trace, op, entry.view());
        }
        self.hand_in_replies(entry, index);
        Ok(())
    }

    #[inline(always)]
    fn apply(&mut self, entry: &Entry, range: Range<usize>) -> Result<(), ReplicaError> {
        let start = range.start;
        self.machine.apply(entry, range).inspect_err(|error| {
            let op = entry.op(start + self.machine.applied().replies.len());
            self.telemetry.operation_failed(&self.core, op, error);
        })
    }

    /// An actor hears of its peers.
    fn monitor(&mut self, event: &Event) {
        let (peer, state) = match event {
            Event::PeerUp { peer } => (*peer, PeerState::Up),
            Event::PeerDown { peer } => (*peer, PeerState::Down),
            _ => return,
        };
        if let Some(host) = &mut self.host {
            host.monitor(peer, state);
        }
    }

    #[inline]
    pub(crate) fn send(&mut self, to: ReplicaId, mut message: Message) -> Result<(), ReplicaError> {
        if matches!(message.body, Body::GetState { .. }) {
            message = self.ask_for_types_first(to, message);
        }
        let Self { host, machine, transport, .. } = self;
        called("send_vsr", || match host {
            None => transport.send_vsr(to, message),
            Some(host) => {
                seldom(|| host.hooks().send_vsr(machine.state_mut(), to, message, &mut **transport))
            }
        })
    }
}

fn is_ready_to_send(effect: &Effect) -> bool {
    matches!(effect, Effect::Send { message, .. } if message.is_loaded())
}
