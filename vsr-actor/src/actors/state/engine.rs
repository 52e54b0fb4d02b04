//! Executes operations and ticks. Every decision here must be the same on every replica, also while they run
//! different binaries.

use super::{
    DeadLetter, Envelope, State,
    effects::{EffectStatus, PendingEffect},
    idempotency::scoped,
    record::Record,
    store::Timers,
};
#[cfg(feature = "inject")]
use crate::actors::inject::{self, Bug};
use crate::{
    Commit,
    actors::{
        ActorId, Encoded, Failure, Position,
        context::{Call, Output, Outputs},
        limits::{OVERFLOW_FACTOR, at_most, check_key, nanoseconds},
        operation::{Answer, Command, Idempotency, Request},
        types::{AnyMessage, Failed, Find, Reply, check_active},
    },
    util::random::mix,
};
use smol_str::SmolStr;

/// The most characters of a failure that are stored.
const REASON_CHARS_MAX: usize = 1000;

/// Memory that is reused from one message to the next.
#[derive(Default)]
pub(in crate::actors) struct Buffers {
    outputs: Outputs,
    record: Vec<u8>,
}

/// Executes one operation or tick.
pub(in crate::actors) struct Engine<'a> {
    state: &'a mut State,
    buffers: &'a mut Buffers,
    commit: &'a Commit,
    find: Find,
}

impl<'a> Engine<'a> {
    pub(in crate::actors) fn new(
        state: &'a mut State,
        buffers: &'a mut Buffers,
        commit: &'a Commit,
        find: Find,
    ) -> Self {
        state.version = commit.version;
        if state.history.advance(commit) {
            // The original group may have run these effects, or may still be running beside this copy.
            state.effects.set_held(true);
            #[cfg(feature = "inject")]
            if inject::has(Bug::RunAfterRestore) {
                state.effects.set_held(false);
            }
        }
        Self { state, buffers, commit, find }
    }

    pub(in crate::actors) fn request(mut self, request: Request) -> Answer {
        let answer = self.execute(request).unwrap_or_else(Answer::failed);
        self.deliver_queued(self.state.limits.deliveries_per_request);
        answer
    }

    pub(in crate::actors) fn tick(mut self) {
        let (now, limits) = (self.commit.timestamp, self.state.limits);
        self.state.last_tick = now;
        self.expire_keys(limits.deliveries_per_tick);
        for fired in 0..limits.deliveries_per_tick {
            // Timers wait for a full queue, but not forever, because it may never drain.
            if self.state.is_paused() || fired > 0 && self.state.queue.len() >= limits.queue_max {
                break;
            }
            #[cfg(feature = "inject")]
            let now = if inject::has(Bug::FireEarly) { now + 1_000_000_000 } else { now };
            let Some((to, message)) = self.state.store.take_due(now, &mut self.buffers.record) else { break };
            #[cfg(feature = "inject")]
            if fired == 1 && inject::has(Bug::LoseTimer) {
                continue;
            }
            #[cfg(feature = "inject")]
            inject::fires();
            self.deliver(Envelope { to, from: None, message });
        }
        self.deliver_queued(limits.deliveries_per_tick);
    }

    fn execute(&mut self, Request { command, bytes, message }: Request) -> Result<Answer, Failure> {
        let effects = &mut self.state.effects;
        let count = match command {
            Command::Call { to, idempotency } => {
                at_most("message_bytes_max", bytes.len() as u64, self.state.limits.message_bytes_max)?;
                return self.call(&to, idempotency, message.expect("a call is decoded with its message"));
            }
            Command::Claim => 0,
            Command::FinishEffect { id, type_name } => {
                at_most("message_bytes_max", bytes.len() as u64, self.state.limits.message_bytes_max)?;
                self.finish_effect(id, &type_name, message.map(|_| Encoded(bytes[..].into())))
            }
            Command::FailEffect { id, reason } => {
                effects.fail(id, shortened(&reason));
                0
            }
            Command::ResumeEffects => {
                effects.set_held(false);
                0
            }
            Command::RetryEffects(id) => effects.retry(id),
            Command::DiscardEffects(id) => effects.discard(id),
            Command::RetryDeadLetters(id) => self.take_dead_letters(id, State::enqueue),
            Command::DiscardDeadLetters(id) => self.take_dead_letters(id, |_, _| ()),
            Command::SetLimits(limits) => {
                limits.check()?;
                self.state.limits = *limits;
                0
            }
        };
        Ok(Answer::count(count))
    }

    fn call(
        &mut self,
        to: &ActorId,
        idempotency: Option<Idempotency>,
        message: AnyMessage,
    ) -> Result<Answer, Failure> {
        check_key(to.key())?;
        check_active(message.introduced_in, self.commit.version)?;
        let mut new_key = None;
        if let Some(Idempotency { key, hash }) = idempotency {
            check_key(&key)?;
            // More keys expire than are added, so that a full table accepts new ones without a tick.
            self.expire_keys(2);
            let (keys, key) = (&self.state.idempotency_keys, scoped(to, &key));
            match keys.get(&key) {
                Some(stored) if stored.hash == hash => return Ok(Answer::repeated(&stored.reply)),
                Some(_) => return Err(Failure::KeyReused),
                None if keys.bytes >= self.state.limits.idempotency_bytes_max => {
                    return Err(Failure::overloaded("idempotency_bytes_max"));
                }
                None => new_key = Some((key, hash)),
            }
        }
        let mut reply = Reply::default();
        self.handle(to, None, message, Some(&mut reply)).map_err(|Failed { failure, panic }| {
            if let Some(panic) = panic {
                tracing::warn!(target: "vsr::actors", actor = %to, panic, "an actor panicked in a request");
            }
            failure
        })?;
        if let Some((key, hash)) = new_key {
            self.state.idempotency_keys.insert(key, hash, &reply, self.commit.timestamp);
        }
        Ok(Answer::replied(reply))
    }

    fn expire_keys(&mut self, count: u64) {
        let retention = nanoseconds(self.state.limits.idempotency_retention);
        self.state.idempotency_keys.expire(self.commit.timestamp, retention, count);
    }

    /// Removes an effect, and queues its result. A second result finds no effect, and is dropped.
    fn finish_effect(&mut self, id: Position, type_name: &str, message: Option<Encoded>) -> u64 {
        let effects = &mut self.state.effects;
        let is_pending = effects.pending.get(&id).is_some_and(|effect| effect.actor.type_name == type_name);
        #[cfg(feature = "inject")]
        if !is_pending
            && inject::has(Bug::DeliverSecondResult)
            && let Some(message) = message
        {
            let to = ActorId { key: "late".into(), type_name: type_name.into() };
            self.state.enqueue(Envelope { to, from: None, message });
            return 0;
        }
        let Some(effect) = is_pending.then(|| effects.remove(id)).flatten() else { return 0 };
        if let Some(message) = message {
            self.state.enqueue(Envelope { to: effect.actor, from: None, message });
        }
        1
    }

    /// Removes one dead letter or all, and returns their number.
    fn take_dead_letters(&mut self, id: Option<u64>, then: fn(&mut State, Envelope)) -> u64 {
        let before = self.state.dead_letters.len();
        while let Some(DeadLetter { to, from, message, .. }) = match id {
            Some(id) => self.state.dead_letters.remove(&id),
            None => self.state.dead_letters.pop_first().map(|(_, letter)| letter),
        } {
            then(self.state, Envelope { to, from, message });
        }
        before - self.state.dead_letters.len()
    }

    fn deliver_queued(&mut self, count: u64) {
        for _ in 0..count {
            let next = if self.state.is_paused() { None } else { self.state.queue.pop_first() };
            let Some((_, envelope)) = next else { return };
            #[cfg(feature = "inject")]
            if self.state.queue.len() == 0 && inject::has(Bug::DoubleDelivery) {
                self.deliver(envelope.clone());
            }
            self.deliver(envelope);
        }
    }

    /// Handles a message for which no caller waits.
    fn deliver(&mut self, Envelope { to, from, message }: Envelope) {
        #[cfg(feature = "inject")]
        inject::delivers(&message);
        let decoded = (self.find)(&to.type_name).and_then(|receiver| (receiver.decode_message)(&message));
        // It was checked when it was stored or restored. A dead letter on this replica alone would be worse.
        let decoded = decoded.unwrap_or_else(|failure| panic!("a stored message for {to}: {failure}"));
        if let Err(Failed { failure, panic }) = self.handle(&to, from.as_ref(), decoded, None) {
            let reason =
                shortened(&panic.map_or_else(|| failure.to_string(), |text| format!("panic: {text}")));
            let (id, timestamp) = (self.state.failed, self.commit.timestamp);
            tracing::warn!(target: "vsr::actors", actor = %to, id, reason, "a message became a dead letter");
            self.state.dead_letters.insert(id, DeadLetter { id, to, from, message, reason, timestamp });
        }
    }

    /// Runs a handler and commits all that it did, or nothing.
    fn handle(
        &mut self,
        to: &ActorId,
        from: Option<&ActorId>,
        message: AnyMessage,
        reply: Option<&mut Reply>,
    ) -> Result<(), Failed> {
        self.state.handled += 1;
        let outputs = &mut self.buffers.outputs;
        outputs.list.clear();
        (outputs.deletes, outputs.failure) = (false, None);
        let handled = self.run_handler(to, from, message, reply);
        #[cfg(feature = "inject")]
        inject::handled(
            to,
            from,
            handled.is_ok().then_some(&self.buffers.outputs),
            self.state.history.head(),
        );
        self.state.digest = mix(self.state.digest ^ to.stable_hash()) ^ u64::from(handled.is_ok());
        match handled {
            Ok(()) => self.commit_outputs(to),
            Err(_) => self.state.failed += 1,
        }
        handled
    }

    /// Runs a handler, and stores the actor if it succeeds.
    fn run_handler(
        &mut self,
        actor: &ActorId,
        sender: Option<&ActorId>,
        message: AnyMessage,
        reply: Option<&mut Reply>,
    ) -> Result<(), Failed> {
        let Self { state, buffers: Buffers { outputs, record: bytes }, commit, find } = self;
        let (mut record, is_request) = (state.store.get(actor), reply.is_some());
        let (before, seed) = (Timers::of(&record), (commit.seed ^ mix(state.handled)).into());
        let call = Call { commit, actor, sender, limits: &state.limits, find: *find, seed, outputs };
        (find(&actor.type_name)?.handle)(call, &mut record, message, reply)?;
        check_capacity(state, &outputs.list, is_request)?;
        if outputs.deletes {
            drop(record);
            state.store.remove(actor, before);
        } else {
            let record = Record { version: commit.version, timers: record.timers, state: &outputs.bytes };
            record.write(bytes);
            let after = Timers::of(&record);
            state.store.put(actor, bytes, before, after);
        }
        Ok(())
    }

    fn commit_outputs(&mut self, actor: &ActorId) {
        let (state, outputs) = (&mut *self.state, &mut self.buffers.outputs);
        state.digest = mix(state.digest) ^ u64::from(outputs.deletes);
        for output in outputs.list.drain(..) {
            let digest = match output {
                Output::Send(to, message) => {
                    let digest = to.stable_hash();
                    state.enqueue(Envelope { to, from: Some(actor.clone()), message });
                    digest
                }
                Output::Effect(name, effect) => {
                    let (id, name) = (state.history.next_position(), SmolStr::new_static(name));
                    let effect = PendingEffect {
                        id,
                        actor: actor.clone(),
                        effect,
                        status: EffectStatus::Active,
                        name,
                    };
                    state.effects.pending.insert(id, effect);
                    1
                }
                Output::Event(event) => {
                    let position = state.history.next_position();
                    state.events.push(position, actor.clone(), event, state.limits.event_bytes_max);
                    2
                }
                Output::CancelTimer(_) => 3,
                Output::SetTimer { due, .. } => due,
            };
            state.digest = mix(state.digest) ^ digest;
        }
    }
}

/// Checks that the shared queues have room for a handler's outputs. Only counts decide, because byte lengths
/// differ between binaries.
fn check_capacity(state: &State, outputs: &[Output], is_request: bool) -> Result<(), Failure> {
    let factor = if is_request { 1 } else { OVERFLOW_FACTOR };
    if state.queue.len() >= state.limits.queue_max * factor {
        // A delivered message has made room for one more.
        let sends = outputs.iter().filter(|output| matches!(output, Output::Send(..))).count();
        if sends > usize::from(!is_request) {
            return Err(Failure::overloaded("queue_max"));
        }
    }
    if state.effects.pending.len() >= state.limits.effects_max * factor
        && outputs.iter().any(|output| matches!(output, Output::Effect(..)))
    {
        return Err(Failure::overloaded("effects_max"));
    }
    Ok(())
}

fn shortened(reason: &str) -> String {
    reason.chars().take(REASON_CHARS_MAX).collect()
}
