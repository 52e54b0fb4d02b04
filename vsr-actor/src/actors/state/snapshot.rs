//! The snapshot of the state.
//!
//! Format 1 is a header and the tables in bincode. Format 2 appends what only results add, format 3 the limits and
//! totals of actors on disk, format 4 the counts of workflows, and format 5 the indexes and some times. Format 6
//! appends the erasures and the followed types, and its workflows may have format 2. A state is written in format 1 until it has applied a result, so that
//! release 0.1.2 can still read it.

use super::{
    DeadLetter, Envelope, Parts, ResidentState, State,
    effects::{EffectProgress, EffectStatus, EffectTable, Holds, PendingEffect},
    waiting::Waiting,
};
use crate::{
    TraceContext,
    actors::model::{ActorId, Encoded, Position},
};
use bincode::{config::standard, serde::decode_from_std_read};
use serde::{Serialize, Serializer, ser::SerializeSeq};
use smol_str::SmolStr;
use std::{
    io::{self, BufReader, BufWriter, Read, Write},
    iter,
    sync::Arc,
};

/// Starts a snapshot, followed by the format number.
const MAGIC: [u8; 10] = *b"vsr-actors";

/// The queue in format 1: the number, the receiver, the sender and the message.
type Queue = Vec<(u64, ActorId, Option<ActorId>, Encoded)>;

/// The effects in format 1, each behind its id. They are followed by whether they are held after a restore, the
/// number of failed ones, and the revision.
type Effects = (Vec<(Position, Position, ActorId, Encoded, EffectStatus, SmolStr)>, bool, u64, u64);

/// What format 2 adds to each queued message, dead letter and effect, starting with the version that wrote it.
type Additions = (Vec<(u32, Option<TraceContext>)>, Vec<u32>, Vec<(u32, EffectProgress)>);

impl State {
    pub(in crate::actors) fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        let mut to = BufWriter::with_capacity(64 << 10, to);
        to.write_all(&MAGIC)?;
        to.write_all(&[if self.has_results { 5 + u8::from(self.head.has_format_6) } else { 1 }])?;
        let ResidentState {
            limits,
            version,
            history,
            last_tick,
            handled,
            failed,
            queue,
            dead_letters,
            effects,
            ..
        } = &self.head;
        let counters = (limits, version, history, last_tick, self.digest, handled, failed);
        let (messages, count) = (queue.len(), effects.pending.len());
        let queued = List(messages, || {
            queue.iter().map(|(number, it)| (number, &it.to, &it.from, &it.message))
        });
        let pending = List(count, || {
            effects.iter().map(|it| (it.id, it.id, &it.actor, &it.effect, &it.status, &it.name))
        });
        let pending = (pending, effects.is_restored, effects.failed, effects.revision);
        let tables =
            (&self.store, queued, dead_letters, pending, &self.idempotency_keys, &self.events);
        put(&(counters, tables), &mut to)?;
        if self.has_results {
            let additions = (
                List(messages, || queue.iter().map(|(_, it)| (it.writer, it.trace))),
                List(dead_letters.len(), || dead_letters.iter().map(|(_, it)| it.writer)),
                List(count, || effects.iter().map(|it| (it.writer, &it.progress))),
            );
            put(&(additions, &effects.holds, &self.head.waiting, &self.parts), &mut to)?;
            put(&(&self.head.disk_limits, &self.store.totals, &self.head.workflows), &mut to)?;
            let ring = &self.events.ring;
            put(
                &(
                    self.head.time,
                    &self.head.indexes,
                    List(ring.len(), || ring.iter().map(|(_, event)| event.time)),
                ),
                &mut to,
            )?;
        }
        if self.head.has_format_6 {
            put(&(&self.head.erasures, &self.head.followed), &mut to)?;
        }
        to.flush()
    }

    /// Reads a snapshot. The index of the timers is still missing.
    pub(in crate::actors) fn read(from: &mut dyn Read) -> Result<Self, String> {
        let (mut from, mut header) =
            (BufReader::with_capacity(64 << 10, from), [0; MAGIC.len() + 1]);
        let [magic @ .., format] = from.read_exact(&mut header).map_or([0; _], |()| header);
        if magic != MAGIC {
            return Err("the state was not written by `Actors`: check the data directory".into());
        }
        if !(1..=6).contains(&format) {
            return Err(format!(
                "the actors have format {format}, but this binary reads 1 to 6: upgrade it"
            ));
        }
        let damaged = |error| format!("the state of the actors is damaged: {error}");
        let mut state = Self { has_results: format >= 2, ..Self::default() };
        let head = &mut state.head;
        let (queue, letters, effects): (Queue, Vec<(u64, DeadLetter)>, Effects);
        (
            (
                head.limits,
                head.version,
                head.history,
                head.last_tick,
                state.digest,
                head.handled,
                head.failed,
            ),
            (state.store, queue, letters, effects, state.idempotency_keys, state.events),
        ) = decode_from_std_read(&mut from, standard()).map_err(damaged)?;
        head.result_version = state.has_results.then_some(head.version);
        head.has_format_6 = format >= 6;
        let mut appendix: (Additions, Holds, Waiting, Option<Parts>) = Default::default();
        if state.has_results {
            appendix = decode_from_std_read(&mut from, standard()).map_err(damaged)?;
        }
        if format >= 3 {
            (head.disk_limits, Arc::make_mut(&mut state.store).totals) =
                decode_from_std_read(&mut from, standard()).map_err(damaged)?;
        }
        if format >= 4 {
            head.workflows = decode_from_std_read(&mut from, standard()).map_err(damaged)?;
        }
        let mut times = Vec::new();
        if format >= 5 {
            (head.time, head.indexes, times) =
                decode_from_std_read(&mut from, standard()).map_err(damaged)?;
        }
        if format >= 6 {
            (head.erasures, head.followed) =
                decode_from_std_read(&mut from, standard()).map_err(damaged)?;
        }
        let ((of_queue, of_letters, of_effects), holds, waiting, parts) = appendix;
        for ((_, to, from, message), (writer, trace)) in queue.into_iter().zip(or_default(of_queue))
        {
            head.enqueue(Envelope { to, from, message, writer, trace });
        }
        for ((_, letter), writer) in letters.into_iter().zip(or_default(of_letters)) {
            head.insert_dead_letter(DeadLetter { writer, ..letter });
        }
        let (pending, is_restored, _, revision) = effects;
        let pending = pending.into_iter().zip(or_default(of_effects)).map(
            |((_, id, actor, effect, status, name), (writer, progress))| PendingEffect {
                id,
                actor,
                effect,
                status,
                name,
                progress,
                writer,
            },
        );
        head.effects = EffectTable::of(pending, is_restored, revision);
        (head.effects.holds, head.waiting, state.parts) = (holds, waiting, parts);
        head.waiting.finish_restore();
        state.events.finish_restore(times);
        Arc::make_mut(&mut state.idempotency_keys).finish_restore();
        Ok(state)
    }
}

/// A list with this length, which is written without a copy of it in memory.
struct List<F>(u64, F);

impl<F: Fn() -> I, I: Iterator<Item: Serialize>> Serialize for List<F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.0 as usize))?;
        self.1().try_for_each(|item| list.serialize_element(&item))?;
        list.end()
    }
}

/// Format 1 has no additions.
fn or_default<T: Default>(additions: Vec<T>) -> impl Iterator<Item = T> {
    additions.into_iter().chain(iter::repeat_with(T::default))
}

fn put(value: &impl Serialize, to: &mut impl Write) -> io::Result<()> {
    match bincode::serde::encode_into_std_write(value, to, standard()) {
        Ok(_) => Ok(()),
        // The replica retries later if the error says that the disk is full.
        Err(bincode::error::EncodeError::Io { inner, .. }) => Err(inner),
        Err(error) => Err(io::Error::other(error)),
    }
}
