//! The snapshot of the state.
//!
//! Format 1 is a header and the tables in bincode. Format 2 appends what only results add. A state is written
//! in format 1 until it has applied a result, so that release `34a88bf` can still read it.

use super::{
    DeadLetter, Envelope, Head, State,
    effects::{EffectProgress, EffectStatus, EffectTable, Holds, PendingEffect},
    waiting::Waiting,
};
use crate::{
    TraceContext,
    actors::{ActorId, Encoded, Position, results::Parts},
};
use bincode::{config::standard, serde::decode_from_std_read};
use smol_str::SmolStr;
use std::{
    io::{self, BufReader, BufWriter, Read, Write},
    iter,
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
        to.write_all(&[if self.has_results { 2 } else { 1 }])?;
        let Head {
            limits, version, history, last_tick, handled, failed, queue, dead_letters, effects, ..
        } = &self.head;
        let counters = (limits, version, history, last_tick, self.digest, handled, failed);
        let queued: Vec<_> =
            queue.iter().map(|(number, it)| (number, &it.to, &it.from, &it.message)).collect();
        let pending: Vec<_> =
            effects.iter().map(|it| (it.id, it.id, &it.actor, &it.effect, &it.status, &it.name)).collect();
        let pending = (pending, effects.is_restored, effects.failed, effects.revision);
        let tables = (&self.store, queued, dead_letters, pending, &self.idempotency_keys, &self.events);
        put(&(counters, tables), &mut to)?;
        if self.has_results {
            let additions: (Vec<_>, Vec<_>, Vec<_>) = (
                queue.iter().map(|(_, it)| (it.writer, it.trace)).collect(),
                dead_letters.iter().map(|(_, it)| it.writer).collect(),
                effects.iter().map(|it| (it.writer, &it.progress)).collect(),
            );
            put(&(additions, &effects.holds, &self.head.waiting, &self.parts), &mut to)?;
        }
        to.flush()
    }

    /// Reads a snapshot. The index of the timers is still missing.
    pub(in crate::actors) fn read(from: &mut dyn Read) -> Result<Self, String> {
        let (mut from, mut header) = (BufReader::with_capacity(64 << 10, from), [0; MAGIC.len() + 1]);
        let [magic @ .., format] = from.read_exact(&mut header).map_or([0; _], |()| header);
        if magic != MAGIC {
            return Err("the state was not written by `Actors`: check the data directory".into());
        }
        if !(1..=2).contains(&format) {
            return Err(format!(
                "the actors have format {format}, but this binary reads 1 and 2: upgrade it"
            ));
        }
        let damaged = |error| format!("the state of the actors is damaged: {error}");
        let mut state = Self { has_results: format == 2, ..Self::default() };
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
        let mut appendix: (Additions, Holds, Waiting, Option<Parts>) = Default::default();
        if state.has_results {
            appendix = decode_from_std_read(&mut from, standard()).map_err(damaged)?;
        }
        let ((of_queue, of_letters, of_effects), holds, waiting, parts) = appendix;
        for ((_, to, from, message), (writer, trace)) in queue.into_iter().zip(or_default(of_queue)) {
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
        state.events.finish_restore();
        Ok(state)
    }
}

/// Format 1 has no additions.
fn or_default<T: Default>(additions: Vec<T>) -> impl Iterator<Item = T> {
    additions.into_iter().chain(iter::repeat_with(T::default))
}

fn put(value: &impl serde::Serialize, to: &mut impl Write) -> io::Result<()> {
    match bincode::serde::encode_into_std_write(value, to, standard()) {
        Ok(_) => Ok(()),
        // The replica retries later if the error says that the disk is full.
        Err(bincode::error::EncodeError::Io { inner, .. }) => Err(inner),
        Err(error) => Err(io::Error::other(error)),
    }
}
