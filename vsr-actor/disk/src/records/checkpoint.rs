//! What has changed in the records since the previous checkpoint, and its encoding in a snapshot.

use super::{
    CACHED_TABLE, Current, Home, Keep, Ledger, NUMBER_KEY, ReadError, Records, ledger::class_of, time_of,
    whole::Cursors,
};
use crate::{Bytes, Change, EngineError, invalid, lock};
use bincode::config::standard;
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    io::{self, BufReader, BufWriter, Read, Write},
    sync::{Arc, Mutex, atomic::Ordering::SeqCst},
};

/// How many records enter the cache under one lock.
const CACHED_AT_ONCE: usize = 64;

type IsNew<'a> = &'a dyn Fn(&[u8]) -> bool;

/// One state of the records, with a *head*: bytes that are written whole each time.
pub struct Checkpoint {
    pub(super) records: Arc<Records>,
    pub(super) header: Header,
    pub(super) head: Bytes,
    /// `None` once published.
    changes: Mutex<Option<Unpublished>>,
    pub(super) cursors: Cursors,
}

struct Unpublished {
    changes: Arc<Vec<Change>>,
    to_cache: Vec<Change>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    name: u64,
    pub(super) number: u64,
    /// The checkpoint that the changes apply to, or 0 if they are all records.
    base: u64,
    pub(super) ledger: Arc<Ledger>,
    changes: u64,
}

impl Records {
    /// Makes a checkpoint of sorted changes to the published one, which it first flushes. `is_new` tells keys that
    /// surely do not exist yet. Those are neither read nor cached. Records expire as of `now`.
    ///
    /// # Errors
    /// If the flush or a read fails.
    pub fn prepare(
        self: &Arc<Self>,
        number: u64,
        head: Bytes,
        (mut changes, is_new): (Vec<Change>, IsNew<'_>),
        (now, keep): (u64, [Keep; 2]),
    ) -> Result<Arc<Checkpoint>, Box<dyn std::error::Error + Send + Sync>> {
        self.flush()?;
        let current = self.current(number - 1)?;
        let (mut ledger, mut failure) = (Ledger::clone(&current.ledger), None::<ReadError>);
        let mut to_cache = Vec::new();
        changes.retain(|(key, new)| {
            if is_new(key) || failure.is_some() {
                return new.is_some();
            }
            let cached = (key[0] == CACHED_TABLE).then(|| self.cached(key)).flatten();
            let old = cached
                .map_or_else(|| self.read(key, current.number).map(|(old, _)| old), |old| Ok(Some(old)));
            let old = old.unwrap_or_else(|error| failure.replace(error).and(None));
            let is_change = old != *new;
            to_cache.extend((key[0] == CACHED_TABLE && is_change).then(|| (key.clone(), new.clone())));
            old.filter(|_| is_change).inspect(|old| ledger.remove(key, old));
            is_change
        });
        failure.map_or(Ok(()), Err)?;
        ledger.start_over(keep);
        let mut added: Vec<_> =
            changes.iter().filter_map(|(key, value)| Some((key, value.as_ref()?))).collect();
        let permanent = added.partition_point(|(key, _)| class_of(key).is_none());
        added[permanent..].sort_by_cached_key(|(_, value)| time_of(value));
        added.into_iter().for_each(|(key, value)| ledger.add(key, value, keep));
        ledger.expire(now, keep);
        let (name, base, ledger) = (self.name, current.number, Arc::new(ledger));
        let header = Header { name, number, base, ledger, changes: changes.len() as u64 };
        Ok(Checkpoint::new(
            self.clone(),
            header,
            head,
            Some(Unpublished { changes: Arc::new(changes), to_cache }),
        ))
    }
}

impl Checkpoint {
    /// The start of an encoded checkpoint. The number of its format follows.
    pub const MAGIC: [u8; 11] = *b"vsr-changes";
    const FORMAT: u8 = 1;

    fn new(records: Arc<Records>, header: Header, head: Bytes, changes: Option<Unpublished>) -> Arc<Self> {
        Arc::new(Self { records, header, head, changes: Mutex::new(changes), cursors: Cursors::default() })
    }

    /// Returns the records that it belongs to.
    #[must_use]
    pub fn records(&self) -> &Arc<Records> {
        &self.records
    }

    /// Returns the head.
    #[must_use]
    pub fn head(&self) -> &[u8] {
        &self.head
    }

    /// Encodes a checkpoint.
    ///
    /// # Errors
    /// Those of `to`.
    ///
    /// # Panics
    /// If it was published or opened.
    pub fn write(&self, to: &mut dyn Write) -> io::Result<()> {
        let changes = lock(&self.changes).as_ref().map(|it| it.changes.clone());
        let changes = changes.expect("a checkpoint is stored before it is published");
        let header = bincode::serde::encode_to_vec(&self.header, standard()).map_err(io::Error::other)?;
        let mut to = BufWriter::with_capacity(64 << 10, to);
        to.write_all(&Self::MAGIC)?;
        to.write_all(&[Self::FORMAT])?;
        put(Some(&header), &mut to)?;
        put(Some(&self.head), &mut to)?;
        for (key, value) in changes.iter() {
            put(Some(key), &mut to)?;
            put(value.as_deref(), &mut to)?;
        }
        to.flush()
    }

    /// Opens the records as of an encoded checkpoint that the log names. With `heeds_damage`, it refuses an engine
    /// in which an earlier run has found damage.
    ///
    /// # Errors
    /// If the engine is damaged, missing or of another time, or if either cannot be read.
    pub fn open(home: &Home, from: &mut dyn Read, heeds_damage: bool) -> Result<Arc<Self>, EngineError> {
        let (header, head, changes) = decode(from).map_err(EngineError::of_source)?;
        let Header { name, number, base, .. } = header;
        let mut current =
            Current { number, ledger: header.ledger.clone(), pending: Some(changes.into()), engine: None };
        let damaged = |reason| Records::new(home.clone(), name).damaged(reason);
        // The first checkpoint has all records, so its engine is simply made again.
        if base > 0 {
            if heeds_damage && home.shelf.is_damaged(name) {
                return Err(damaged("an earlier run could not read them".into()));
            }
            let engine = home.shelf.open(name, home.cache_bytes)?;
            let begun = number_in(engine.last_begun()?);
            let found = if begun > number { begun } else { number_in(engine.get(&NUMBER_KEY)?) };
            match found {
                found if found == number => current.pending = None,
                found if found == base => {}
                found => {
                    return Err(damaged(format!(
                        "they are at checkpoint {found}, but the log needs {number}"
                    )));
                }
            }
            current.engine = Some(engine);
        }
        let checkpoint = Self::new(Records::with(home.clone(), name, current), header, head, None);
        *lock(&checkpoint.records.changing) = Arc::downgrade(&checkpoint);
        Ok(checkpoint)
    }

    /// Shows the changes to readers, unless that was done. The checkpoint must be durable.
    pub fn publish(self: &Arc<Self>) {
        let (records, Header { number, ledger, .. }) = (&self.records, &self.header);
        let mut last = lock(&records.changing);
        let Some(Unpublished { changes, to_cache }) = lock(&self.changes).take() else { return };
        std::mem::replace(&mut *last, Arc::downgrade(self))
            .upgrade()
            .inspect(|previous| previous.before_replacement());
        if let Some(current) = &mut *lock(&records.current) {
            let (number, ledger, engine) = (*number, ledger.clone(), current.engine.clone());
            *current = Arc::new(Current { number, ledger, pending: Some(changes), engine });
            records.newest.store(number, SeqCst);
        }
        for changes in to_cache.chunks(CACHED_AT_ONCE) {
            let mut cache = lock(&records.cache);
            changes.iter().for_each(|(key, value)| cache.set(key, value.as_ref()));
        }
        records.published.store(records.newest.load(SeqCst), SeqCst);
    }
}

fn number_in(value: Option<Bytes>) -> u64 {
    value.and_then(|value| Some(u64::from_le_bytes(*value.first_chunk()?))).unwrap_or(0)
}

/// Writes the length plus one, or 0 for `None`, and the bytes.
fn put(bytes: Option<&[u8]>, to: &mut impl Write) -> io::Result<()> {
    let length = bytes.map_or(0, |bytes| bytes.len() as u64 + 1);
    match bincode::encode_into_std_write(length, to, standard()) {
        Ok(_) => to.write_all(bytes.unwrap_or_default()),
        Err(bincode::error::EncodeError::Io { inner, .. }) => Err(inner),
        Err(error) => Err(io::Error::other(error)),
    }
}

fn take(from: &mut impl Read, buffer: &mut Vec<u8>) -> io::Result<Option<Bytes>> {
    let length: u64 = bincode::decode_from_std_read(from, standard()).map_err(|error| match error {
        bincode::error::DecodeError::Io { inner, .. } => inner,
        other => invalid(other),
    })?;
    length
        .checked_sub(1)
        .map(|length| super::stream::read_into(from, length, buffer).map(Bytes::from))
        .transpose()
}

fn decode(from: &mut dyn Read) -> io::Result<(Header, Bytes, Vec<Change>)> {
    let (mut from, mut start, buffer) = (BufReader::with_capacity(64 << 10, from), [0; 12], &mut Vec::new());
    from.read_exact(&mut start)?;
    let [magic @ .., format] = start;
    if (magic, format) != (Checkpoint::MAGIC, Checkpoint::FORMAT) {
        let known = Checkpoint::FORMAT;
        return Err(invalid(format!(
            "a checkpoint has format {format}, but this binary reads {known}: upgrade it"
        )));
    }
    let header = take(&mut from, buffer)?.unwrap_or_default();
    let (header, _): (Header, _) = bincode::serde::decode_from_slice(&header, standard()).map_err(invalid)?;
    let head = take(&mut from, buffer)?.unwrap_or_default();
    let change = |_| Ok((take(&mut from, buffer)?.unwrap_or_default(), take(&mut from, buffer)?));
    let changes = (0..header.changes).map(change).collect::<io::Result<_>>()?;
    Ok((header, head, changes))
}

impl fmt::Debug for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Checkpoint({} of {:016x})", self.header.number, self.header.name)
    }
}
