//! The snapshot of the state.
//!
//! Format 1 is a header and the tables in bincode. Each later format appends to the one before:
//!
//! | format | appends |
//! |---|---|
//! | 2 | what only results add |
//! | 3 | the limits and totals of actors on disk |
//! | 4 | the counts of workflows |
//! | 5 | the indexes and some times |
//! | 6 | the erasures and the followed types; its workflows may have format 2 |
//! | 7 | the hold of sagas, the pauses, the latest writer and the facts about effects; its workflows may have formats 3 and 4 |
//! | 8 | what the archive has recorded after the last restore; its workflows may have format 5, and lost runs |
//!
//! A state is written in format 1 until it has applied a result, so that release 0.1.2 can still
//! read it. Bincode stores no names, so the order of all values and fields here is the format.

use super::{
    DeadLetter, Envelope, ResidentState, State,
    effects::{EffectProgress, EffectStatus, EffectTable, Facts, Holds, PendingEffect},
};
use crate::{
    TraceContext,
    actors::model::{ActorFormat, ActorId, Encoded, Position},
};
use bincode::{config::standard, serde::decode_from_std_read};
use serde::{Deserialize, Serialize, Serializer, de::DeserializeOwned, ser::SerializeSeq};
use smol_str::SmolStr;
use std::{
    io::{self, BufReader, BufWriter, Read, Write},
    iter,
    sync::Arc,
};

/// Starts a snapshot, followed by the format number.
const MAGIC: [u8; 10] = *b"vsr-actors";

const BUFFER_BYTES: usize = 64 << 10;

/// The queue, the dead letters and the effects in format 1.
#[derive(Deserialize)]
struct Backlog {
    queue: Vec<StoredMessage>,
    dead_letters: Vec<(u64, DeadLetter)>,
    effects: Vec<StoredEffect>,
    /// Whether the effects are held after a restore.
    is_restored: bool,
    _failed_effects: u64,
    revision: u64,
}

#[derive(Deserialize)]
struct StoredMessage {
    _number: u64,
    to: ActorId,
    from: Option<ActorId>,
    message: Encoded,
}

#[derive(Deserialize)]
struct StoredEffect {
    _key: Position,
    id: Position,
    actor: ActorId,
    effect: Encoded,
    status: EffectStatus,
    name: SmolStr,
}

/// What format 2 adds to the [`Backlog`]. Each item starts with the version that wrote it.
#[derive(Default, Deserialize)]
struct Additions {
    queue: Vec<(u32, Option<TraceContext>)>,
    dead_letters: Vec<u32>,
    effects: Vec<(u32, EffectProgress)>,
    holds: Holds,
}

impl State {
    pub(in crate::actors) fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        let to = &mut BufWriter::with_capacity(BUFFER_BYTES, to);
        to.write_all(&MAGIC)?;
        let head = &self.head;
        to.write_all(&[head.format.number()])?;

        self.write_counters(to)?;
        put(&self.store, to)?;
        head.write_backlog(to)?;
        put(&self.idempotency_keys, to)?;
        put(&self.events, to)?;

        if head.format >= ActorFormat::Five {
            // Format 2.
            head.write_additions(to)?;
            put(&head.waiting, to)?;
            put(&self.parts, to)?;

            // Formats 3 and 4.
            put(&head.disk_limits, to)?;
            put(&self.store.totals, to)?;
            put(&head.workflows, to)?;

            // Format 5.
            put(&head.time, to)?;
            put(&head.indexes, to)?;
            let ring = &self.events.ring;
            put(&List(ring.len(), || ring.iter().map(|(_, event)| event.time)), to)?;
        }

        if head.format >= ActorFormat::Six {
            put(&head.erasures, to)?;
            put(&head.followed, to)?;
        }
        if head.format >= ActorFormat::Seven {
            put(&head.sagas, to)?;
            put(&head.pauses, to)?;
            put(&head.writer, to)?;
            let facts = || head.effects.iter().map(|effect| effect.facts);
            put(&List(head.effects.pending.len(), facts), to)?;
        }
        if head.format >= ActorFormat::Eight {
            put(&head.archived, to)?;
        }
        to.flush()
    }

    /// Reads a snapshot. The index of the timers is still missing.
    pub(in crate::actors) fn read(from: &mut dyn Read) -> Result<Self, String> {
        let from = &mut BufReader::with_capacity(BUFFER_BYTES, from);
        let format = read_header(from)?;

        let mut state = Self::default();
        state.read_counters(from)?;
        state.store = take(from)?;
        let backlog: Backlog = take(from)?;
        state.idempotency_keys = take(from)?;
        state.events = take(from)?;

        let head = &mut state.head;
        let mut additions = Additions::default();
        let mut event_times = Vec::new();
        let mut facts = Vec::new();
        if format >= ActorFormat::Two {
            head.format = format.max(ActorFormat::Five);
            head.result_version = Some(head.version);
            head.writer.version = head.version;
            additions = take(from)?;
            head.waiting = take(from)?;
            state.parts = take(from)?;
        }
        if format >= ActorFormat::Three {
            head.disk_limits = take(from)?;
            Arc::make_mut(&mut state.store).totals = take(from)?;
        }
        if format >= ActorFormat::Four {
            head.workflows = take(from)?;
        }
        if format >= ActorFormat::Five {
            head.time = take(from)?;
            head.indexes = take(from)?;
            event_times = take(from)?;
        }
        if format >= ActorFormat::Six {
            head.erasures = take(from)?;
            head.followed = take(from)?;
        }
        if format >= ActorFormat::Seven {
            head.sagas = take(from)?;
            head.pauses = take(from)?;
            head.writer = take(from)?;
            facts = take(from)?;
        }
        if format >= ActorFormat::Eight {
            head.archived = take(from)?;
        }

        head.restore_backlog(backlog, additions, facts);
        head.sagas.read_notes();
        head.waiting.finish_restore();
        state.events.finish_restore(event_times);
        Ok(state)
    }

    fn write_counters(&self, to: &mut impl Write) -> io::Result<()> {
        put(&self.head.limits, to)?;
        put(&self.head.version, to)?;
        put(&self.head.history, to)?;
        put(&self.head.last_tick, to)?;
        put(&self.digest, to)?;
        put(&self.head.handled, to)?;
        put(&self.head.failed, to)
    }

    fn read_counters(&mut self, from: &mut impl Read) -> Result<(), String> {
        self.head.limits = take(from)?;
        self.head.version = take(from)?;
        self.head.history = take(from)?;
        self.head.last_tick = take(from)?;
        self.digest = take(from)?;
        self.head.handled = take(from)?;
        self.head.failed = take(from)?;
        Ok(())
    }
}

impl ResidentState {
    /// Writes the fields of a [`Backlog`], without copying the tables into one.
    fn write_backlog(&self, to: &mut impl Write) -> io::Result<()> {
        let Self { queue, dead_letters, effects, .. } = self;
        let queued = || {
            queue
                .iter()
                .map(|(number, Envelope { to, from, message, .. })| (number, to, from, message))
        };
        let pending = || {
            effects.iter().map(|PendingEffect { id, actor, effect, status, name, .. }| {
                (id, id, actor, effect, status, name)
            })
        };

        put(&List(queue.len(), queued), to)?;
        put(dead_letters, to)?;
        put(&List(effects.pending.len(), pending), to)?;
        put(&effects.is_restored, to)?;
        put(&effects.failed, to)?;
        put(&effects.revision, to)
    }

    /// Writes the fields of [`Additions`].
    fn write_additions(&self, to: &mut impl Write) -> io::Result<()> {
        let Self { queue, dead_letters, effects, .. } = self;
        let queued = || queue.iter().map(|(_, envelope)| (envelope.writer, envelope.trace));
        let letters = || dead_letters.iter().map(|(_, letter)| letter.writer);
        let pending = || effects.iter().map(|effect| (effect.writer, &effect.progress));

        put(&List(queue.len(), queued), to)?;
        put(&List(dead_letters.len(), letters), to)?;
        put(&List(effects.pending.len(), pending), to)?;
        put(&effects.holds, to)
    }

    fn restore_backlog(&mut self, backlog: Backlog, additions: Additions, facts: Vec<Facts>) {
        for (stored, (writer, trace)) in zip_or_default(backlog.queue, additions.queue) {
            let StoredMessage { to, from, message, .. } = stored;
            self.enqueue(Envelope { to, from, message, writer, trace });
        }

        for ((_, letter), writer) in zip_or_default(backlog.dead_letters, additions.dead_letters) {
            self.insert_dead_letter(DeadLetter { writer, ..letter });
        }

        let effects = zip_or_default(backlog.effects, additions.effects);
        let pending =
            zip_or_default(effects, facts).map(|((stored, (writer, progress)), facts)| {
                let StoredEffect { id, actor, effect, status, name, .. } = stored;
                PendingEffect { id, actor, effect, status, name, progress, writer, facts }
            });
        self.effects = EffectTable::of(pending, backlog.is_restored, backlog.revision);
        self.effects.holds = additions.holds;
    }
}

/// Checks the header of a snapshot, and returns its format.
fn read_header(from: &mut impl Read) -> Result<ActorFormat, String> {
    let mut header = [0; MAGIC.len() + 1];
    if from.read_exact(&mut header).is_err() || !header.starts_with(&MAGIC) {
        return Err("the state was not written by `Actors`: check the data directory".into());
    }

    let [.., number] = header;
    ActorFormat::from_number(number).ok_or_else(|| {
        let latest = ActorFormat::LATEST.number();
        format!("the actors have format {number}, but this binary reads 1 to {latest}: upgrade it")
    })
}

/// A list with this length, which is written without a copy of it in memory.
struct List<F>(u64, F);

impl<F: Fn() -> I, I: Iterator<Item: Serialize>> Serialize for List<F> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self(length, items) = self;
        let mut list = serializer.serialize_seq(Some(*length as usize))?;
        for item in items() {
            list.serialize_element(&item)?;
        }
        list.end()
    }
}

/// Pairs each item with its addition, or with the default in a format that has none.
fn zip_or_default<T, A: Default>(
    items: impl IntoIterator<Item = T>,
    additions: Vec<A>,
) -> impl Iterator<Item = (T, A)> {
    iter::zip(items, additions.into_iter().chain(iter::repeat_with(A::default)))
}

fn take<T: DeserializeOwned>(from: &mut impl Read) -> Result<T, String> {
    decode_from_std_read(from, standard())
        .map_err(|error| format!("the state of the actors is damaged: {error}"))
}

fn put(value: &impl Serialize, to: &mut impl Write) -> io::Result<()> {
    match bincode::serde::encode_into_std_write(value, to, standard()) {
        Ok(_) => Ok(()),
        // The replica retries later if the error says that the disk is full.
        Err(bincode::error::EncodeError::Io { inner, .. }) => Err(inner),
        Err(error) => Err(io::Error::other(error)),
    }
}
