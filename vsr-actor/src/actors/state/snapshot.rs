//! The snapshot of the state.
//!
//! Format 1 is a header and the tables in bincode. Format 2 appends what only results add. A state is written
//! in format 1 until it has applied a result, so that release `34a88bf` can still read it.

use super::{Head, State, sorted::SortedMap};
use crate::actors::results::Parts;
use bincode::{config::standard, serde::decode_from_std_read};
use std::io::{self, BufReader, BufWriter, Read, Write};

/// Starts a snapshot, followed by the format number.
const MAGIC: [u8; 10] = *b"vsr-actors";

/// The versions that wrote the queued messages, the dead letters and the effects, and an unfinished result.
type Appendix = ([Vec<u32>; 3], Option<Parts>);

impl State {
    pub(in crate::actors) fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        let mut to = BufWriter::with_capacity(64 << 10, to);
        to.write_all(&MAGIC)?;
        to.write_all(&[if self.has_results { 2 } else { 1 }])?;
        let Head {
            limits, version, history, last_tick, handled, failed, queue, dead_letters, effects, ..
        } = &self.head;
        let counters = (limits, version, history, last_tick, self.digest, handled, failed);
        let tables = (&self.store, queue, dead_letters, effects, &self.idempotency_keys, &self.events);
        put(&(counters, tables), &mut to)?;
        if self.has_results {
            let writers: [Vec<u32>; 3] = [
                queue.iter().map(|(_, it)| it.writer).collect(),
                dead_letters.iter().map(|(_, it)| it.writer).collect(),
                effects.pending.iter().map(|(_, it)| it.writer).collect(),
            ];
            put(&(writers, &self.parts), &mut to)?;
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
            (state.store, head.queue, head.dead_letters, head.effects, state.idempotency_keys, state.events),
        ) = decode_from_std_read(&mut from, standard()).map_err(damaged)?;
        if state.has_results {
            let ([queue, dead_letters, effects], parts): Appendix =
                decode_from_std_read(&mut from, standard()).map_err(damaged)?;
            set_writers(&mut head.queue, queue, |it| &mut it.writer);
            set_writers(&mut head.dead_letters, dead_letters, |it| &mut it.writer);
            set_writers(&mut head.effects.pending, effects, |it| &mut it.writer);
            state.parts = parts;
        }
        head.queue_bytes = head.queue.iter().map(|(_, it)| it.message.len() as u64).sum();
        head.effects.bytes = head.effects.pending.iter().map(|(_, it)| it.effect.len() as u64).sum();
        Ok(state)
    }
}

fn put(value: &impl serde::Serialize, to: &mut impl Write) -> io::Result<()> {
    match bincode::serde::encode_into_std_write(value, to, standard()) {
        Ok(_) => Ok(()),
        // The replica retries later if the error says that the disk is full.
        Err(bincode::error::EncodeError::Io { inner, .. }) => Err(inner),
        Err(error) => Err(io::Error::other(error)),
    }
}

fn set_writers<K: Ord + Clone, V: Clone>(
    table: &mut SortedMap<K, V>,
    writers: Vec<u32>,
    field: fn(&mut V) -> &mut u32,
) {
    table.values_mut().zip(writers).for_each(|(value, writer)| *field(value) = writer);
}
