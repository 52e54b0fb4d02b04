//! Applies committed results to the state.

use super::{Before, Change, Frame, Header, Id, Step, wire};
use crate::{
    Commit, OpNumber, TraceContext,
    actors::{
        model::{ActorFormat, ActorId, Encoded, Failure, Position, value::decode},
        state::{
            Envelope, Parts, ResidentState, State, events::Event, fields::Fields,
            idempotency::Stored, keys, last_restore::Archived, record::ActorRecord, store::Timers,
            waiting::Cause,
        },
        wire::operation::CommandResult,
    },
    encoding::results::{Applied, PREFETCH_RESULTS},
    util::mix,
};
use smallvec::SmallVec;
use std::sync::Arc;

/// Enough for a transaction over three actors, with an idempotency key.
const PREFETCHED_LOOKUPS: usize = 4;

/// Follows the steps of one result through the head. The primary's handlers do that with their own copy.
pub(in crate::actors) struct Cursor {
    /// The actor that the steps belong to.
    pub(in crate::actors) actor: ActorId,
    writer: u32,
    pub(in crate::actors) trace: Option<TraceContext>,
    /// The position before this result.
    previous: Position,
}

impl Cursor {
    pub(in crate::actors) fn begin(head: &mut ResidentState, commit: &Commit, writer: u32) -> Self {
        let previous = head.history.head();
        head.begin(commit);
        head.format.raise_to(ActorFormat::Five);
        head.result_version = Some(commit.version);
        if head.writer.version != writer {
            head.writer.version = writer;
            head.writer.since = commit.timestamp;
        }

        let actor = ActorId { key: Default::default(), type_name: Default::default() };
        Self { actor, writer, trace: None, previous }
    }

    fn turn_to(&mut self, Id(type_name, key): Id<'_>) {
        self.actor.key = key.into();
        if self.actor.type_name != type_name {
            self.actor.type_name = type_name.into();
        }
    }

    /// Applies what a step changes in the head. Returns the count of a command.
    #[inline]
    pub(in crate::actors) fn step(&mut self, head: &mut ResidentState, step: &Step<'_>) -> u64 {
        // The steps of every call and message stay out of the large function, which is costly to enter.
        match *step {
            Step::Write { .. } | Step::Reply(_) => {}
            Step::Handled(actor) => self.count_handled(head, actor),
            Step::Dequeue => _ = head.dequeue(),
            _ => return self.change_head(head, step),
        }
        0
    }

    #[inline]
    fn count_handled(&mut self, head: &mut ResidentState, actor: Id<'_>) {
        self.turn_to(actor);
        head.handled += 1;
    }

    fn change_head(&mut self, head: &mut ResidentState, step: &Step<'_>) -> u64 {
        let Self { writer, trace, .. } = *self;
        match *step {
            Step::Handled(_) | Step::Dequeue => unreachable!("`step` applies these itself"),
            Step::Failed(actor) => {
                self.count_handled(head, actor);
                head.failed += 1;
            }
            Step::Send(to, message) => {
                let from = Some(self.actor.clone());
                let message = Encoded(message.into());
                head.enqueue(Envelope { to: to.into(), from, message, writer, trace });
            }
            Step::Effect(name, effect) => {
                head.add_effect(
                    self.actor.clone(),
                    (name.into(), Encoded(effect.into())),
                    writer,
                    trace,
                );
            }
            Step::Event(_) => _ = head.history.next_position(),
            Step::DeadLetter { from, message, writer, reason } => {
                let to = self.actor.clone();
                let from = from.map(Into::into);
                let message = Encoded(message.into());
                head.add_dead_letter(Envelope { to, from, message, writer, trace: None }, reason);
            }
            Step::Tick => head.tick(),
            Step::HasSpace => head.waiting.release(&Cause::DiskSpace),
            Step::Strike(ref strike) => head.strike(strike),
            Step::Command(ref command, message) => {
                return head.command(command, message, Some(writer));
            }
            Step::BeginEra(era) => head.history.begin_era(self.previous, era),
            Step::Trace(trace) => self.trace = trace,
            Step::CancelEffect(id) => head.effects.cancel(id, &self.actor),
            Step::BeginFormat6 => {
                head.format.raise_to(ActorFormat::Six);
                head.erasures.schedule(head.time);
            }
            Step::BeginFormat7 => {
                head.format.raise_to(ActorFormat::Seven);
                // Until now, replicas have forgotten it at each restart.
                head.writer.since = head.time;
            }
            Step::BeginFormat8 => {
                head.format.raise_to(ActorFormat::Eight);
                for type_name in head.workflows.keys() {
                    head.indexes.begin_pass(type_name);
                }
            }
            Step::Archived(ref archived) => {
                head.archived = Some(Arc::new(Archived::clone(archived)))
            }
            Step::FirstSaga => head.sagas.add(self.actor.type_name.clone()),
            Step::Follow(type_name, has_actors) => {
                head.followed.insert(type_name.into(), has_actors);
            }
            Step::Customer(id, customer) => head.effects.set_customer(id, customer),
            Step::WithdrawEffect(id) => head.effects.withdraw(id),
            Step::Wait(actor, ref cause) => head.waiting.wait(actor.into(), cause.clone()),
            Step::Park => {
                if let Some(envelope) = head.dequeue() {
                    head.waiting.park(envelope, head.time);
                }
            }
            Step::Proceed(actor, takes_message) => {
                head.waiting.proceed(actor.into(), takes_message)
            }
            Step::Workflow(before, after) => {
                let counts = head.workflows.entry(self.actor.type_name.clone()).or_default();
                counts.change(before, after);
            }
            Step::DefineIndexes(ref definitions) => head.indexes.define(definitions),
            Step::Index(entry, is_added) => head.indexes.count(entry, is_added),
            Step::Visited(actor) => self.turn_to(actor),
            Step::IndexPass(type_name, last, visited) => {
                head.indexes.advance(type_name, last, visited)
            }
            Step::Write { .. }
            | Step::Key(..)
            | Step::LateReply(..)
            | Step::NextTimer(_)
            | Step::Reindex(..)
            | Step::Reply(_)
            | Step::Refusal(_) => {}
        }
        0
    }
}

impl Parts {
    /// Returns the whole result, with the op-number, time and seed of its first part, with which its handlers have run.
    pub(super) fn join(self, last: &Commit) -> (Commit, Vec<u8>) {
        let (op, timestamp, seed) = self.first;
        let mut first = *last;
        first.op = OpNumber(op);
        first.timestamp = timestamp;
        first.seed = seed;
        (first, self.bytes.iter().map(|part| &part[..]).collect::<Vec<_>>().concat())
    }
}

impl State {
    /// Loads the first actors of each result, and its idempotency key.
    pub(in crate::actors) fn prefetch(&self, results: &mut dyn Iterator<Item = &[u8]>) {
        let mut actors = SmallVec::<[_; PREFETCH_RESULTS * PREFETCHED_LOOKUPS]>::new();
        let mut keys = SmallVec::<[_; PREFETCH_RESULTS]>::new();

        for result in results.take(PREFETCH_RESULTS) {
            let Some(result) = result.strip_prefix(&[Frame::Whole as u8]) else { continue };
            for lookup in wire::lookups(result).take(PREFETCHED_LOOKUPS) {
                match lookup {
                    wire::Lookup::Actor { type_name, key } => actors.push((type_name, key)),
                    wire::Lookup::IdempotencyKey(scoped) => keys.push(scoped),
                }
            }
        }

        self.store.prefetch(actors.iter().copied());
        self.idempotency_keys.prefetch(&keys);
    }

    /// Applies one logged operation.
    ///
    /// # Errors
    /// If it is no result, or if a patch does not fit. The state must not be used then.
    pub(in crate::actors) fn apply(
        &mut self,
        commit: &Commit,
        operation: &[u8],
    ) -> Result<Applied<CommandResult>, String> {
        // A snapshot must keep the first part of a result too, which format 1 cannot.
        self.head.format.raise_to(ActorFormat::Five);
        let (&frame, bytes) = operation.split_first().unwrap_or((&0, &[]));

        // The parts of a result whose primary was replaced end with the next operation.
        let parts = self.parts.take();
        let is = |wanted: Frame| frame == wanted as u8;
        if is(Frame::Whole) {
            return self.apply_whole(commit, bytes);
        }

        let mut parts = if is(Frame::FirstPart) {
            Parts { first: (commit.op.0, commit.timestamp, commit.seed), bytes: Vec::new() }
        } else if (is(Frame::NextPart) || is(Frame::LastPart))
            && let Some(parts) = parts
        {
            parts
        } else {
            return Err(format!("an operation that starts with {frame} is no result of format 2"));
        };
        parts.bytes.push(Encoded(bytes.into()));
        if !is(Frame::LastPart) {
            self.parts = Some(parts);
            return Ok(Applied::Part);
        }

        let (first, whole) = parts.join(commit);
        self.apply_whole(&first, &whole)
    }

    fn apply_whole(
        &mut self,
        commit: &Commit,
        bytes: &[u8],
    ) -> Result<Applied<CommandResult>, String> {
        let checksum = vsr_core::checksum(bytes);
        let mut fields = Fields(bytes);
        let Header { distance, writer } =
            wire::header(&mut fields).ok_or("a result cannot be decoded: it has no header")?;

        // A result is valid only on top of the one that its handlers have seen.
        if commit.op.0.wrapping_sub(distance) != self.head.history.head().op {
            let failure = Failure::overloaded("the end of a run of results");
            return Ok(Applied::Ignored(CommandResult::failed(failure)));
        }

        let usual_type = std::mem::take(&mut self.usual_type);
        let mut cursor = Cursor::begin(&mut self.head, commit, writer);
        cursor.actor.type_name = usual_type.clone();

        let mut key = None;
        let answer = loop {
            let step = wire::step(&mut fields, &usual_type)?;
            cursor.step(&mut self.head, &step);
            match step {
                Step::Write { before, change } => {
                    self.write_record(&cursor.actor, before, &change)?;
                }
                Step::Index(entry, is_added) => {
                    let entry_key = keys::of_entry(entry, cursor.actor.key());
                    Arc::make_mut(&mut self.store).change_entry(entry_key, is_added);
                }
                Step::Reindex(actor, due) => {
                    let actor = ActorId::from(actor);
                    let is_indexed = self.head.waiting.get(&actor).is_none();
                    Arc::make_mut(&mut self.store).set_indexed((due, actor), is_indexed);
                }
                Step::NextTimer(next) => self.advance_first_timer(next),
                Step::Event(event) => {
                    let event =
                        Event::new(cursor.actor.clone(), Encoded(event.into()), commit.timestamp);
                    let [_, event_bytes_max] = self.budgets();
                    self.events.push(self.head.history.head(), event, event_bytes_max);
                }
                Step::Key(scoped, fingerprint) => key = Some((scoped, fingerprint)),
                Step::LateReply(slot, reply) => {
                    let stored = Stored::late(&slot, reply);
                    self.store_key(&slot.key, stored);
                }
                Step::Tick => self.expire_keys(self.head.limits.deliveries_per_tick),
                Step::Reply(reply) => {
                    if let Some((scoped, fingerprint)) = key {
                        let size = reply.len() as u64;
                        let stored =
                            Stored::new(scoped, fingerprint, reply, size, commit.timestamp);
                        self.store_key(scoped, stored);
                    }
                    break CommandResult::replied(reply, 0);
                }
                Step::Refusal(failure) => {
                    let failure = decode(failure).map_err(|error| error.to_string())?;
                    break CommandResult::failed(failure);
                }
                _ => {}
            }
        };
        self.usual_type = cursor.actor.type_name;

        // The counts reveal a difference between replicas that format 1 has left behind.
        let counts = self.head.queue.len()
            ^ (self.head.effects.pending.len() << 20)
            ^ (self.store.totals.timers << 40);
        self.digest = mix(self.digest ^ checksum) ^ counts;
        Ok(Applied::Result(answer))
    }

    /// Raises the bound before which the lower layers have no timer. `None` means that none is left.
    #[inline]
    fn advance_first_timer(&mut self, next: Option<(u64, Id<'_>)>) {
        // `make_mut` would copy a store that is lent to the handlers.
        if self.store.totals.first_below.is_none() {
            return;
        }

        let first = &mut Arc::make_mut(&mut self.store).totals.first_below;
        *first = match (first.take(), next) {
            (Some(old), Some((due, actor))) => Some(old.max((due, actor.into()))),
            _ => None,
        };
    }

    /// Stores a reply under its idempotency key.
    #[inline]
    fn store_key(&mut self, scoped: &str, stored: Stored<&[u8]>) {
        // More keys expire than are added, so that a full table accepts new ones without a tick.
        self.expire_keys(2);
        Arc::make_mut(&mut self.idempotency_keys).insert(scoped, stored);
    }

    /// Each replica decides by itself, because its newest layer began at a checkpoint of its own.
    fn expire_keys(&mut self, count: u64) {
        let now = self.head.time;
        let retention = self.head.key_retention(now);
        if self.idempotency_keys.has_expired(now, retention) {
            Arc::make_mut(&mut self.idempotency_keys).expire(now, retention, count);
        }
    }

    fn write_record(
        &mut self,
        actor: &ActorId,
        before: Before,
        change: &Change<'_>,
    ) -> Result<(), String> {
        // Records of format 1 may differ between replicas, so each consults its own, unless that
        // could need a read from the disk.
        let before = match (before, &self.below) {
            (Before::Result(timers), _) | (Before::Format1(timers), Some(_)) => Some(timers),
            (Before::Absent, Some(_)) => None,
            (_, None) => {
                self.store.bytes_of(actor).map(|record| Timers::of(&ActorRecord::of(record)))
            }
        };

        let after = match *change {
            Change::Put(record) => {
                Arc::make_mut(&mut self.store).write(actor, record, before.is_none());
                let record = ActorRecord::parse(record)
                    .map_err(|error| format!("the record of {actor} is damaged: {error}"))?;
                Some(Timers::of(&record))
            }
            Change::Patch(patch) => {
                self.patch(actor, patch)?;
                before
            }
            Change::PatchWithTimers(patch, after) => {
                self.patch(actor, patch)?;
                Some(after)
            }
            Change::Delete => {
                Arc::make_mut(&mut self.store).erase(actor);
                None
            }
        };
        if before == after {
            return Ok(());
        }

        let is_waiting = self.head.waiting.get(actor).is_some();
        let store = Arc::make_mut(&mut self.store);
        store.count(actor, before.is_some(), after.is_some());
        store.index(actor, before.unwrap_or_default(), after.unwrap_or_default(), is_waiting);
        Ok(())
    }
}
