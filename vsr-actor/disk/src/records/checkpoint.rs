//! What has changed in the records since the previous checkpoint, and its encoding in a snapshot.

use super::{
    BUFFER_BYTES, CACHED_TABLE, ChangeList, Current, NUMBER_KEY, ReadError, RecordTotals, Records,
    RecordsConfig, Retention, cursors::Cursors, stream::read_into,
};
use crate::{Bytes, Engine, EngineError, error::invalid, give_way};
use bincode::config::standard;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    io::{self, BufReader, BufWriter, Read, Write},
    sync::{Arc, atomic::Ordering::SeqCst},
};

/// How many records enter the cache under one lock.
const CACHED_AT_ONCE: usize = 64;

/// One state of the records, with a *head*: bytes that are written whole each time.
pub struct Checkpoint {
    pub(super) records: Arc<Records>,
    pub(super) header: Header,
    pub(super) head: Bytes,
    /// `None` once published.
    changes: Mutex<Option<Arc<ChangeList>>>,
    pub(super) cursors: Cursors,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    name: u64,
    pub(super) number: u64,
    /// The checkpoint that the changes apply to, or 0 if they are all records.
    base: u64,
    #[serde(rename = "ledger")]
    pub(super) totals: Arc<RecordTotals>,
    changes: u64,
}

impl Records {
    /// Makes a checkpoint of sorted changes to the published one, which it first flushes. Records expire as of `now`.
    ///
    /// # Errors
    /// If the flush or a read fails.
    pub fn prepare(
        self: &Arc<Self>,
        number: u64,
        head: Bytes,
        mut changes: ChangeList,
        now: u64,
        retention: [Retention; 2],
    ) -> Result<Arc<Checkpoint>, Box<dyn std::error::Error + Send + Sync>> {
        self.flush()?;
        let current = self.current(number - 1)?;

        let mut totals = RecordTotals::clone(&current.totals);
        self.subtract_replaced(&mut changes, current.number, &mut totals)?;
        totals.start_over(retention);
        totals.add_all(&changes, retention);
        totals.expire(now, retention);

        let header = Header {
            name: self.name,
            number,
            base: current.number,
            totals: Arc::new(totals),
            changes: changes.len() as u64,
        };
        Ok(Checkpoint::new(self.clone(), header, head, Some(Arc::new(changes))))
    }

    /// Subtracts the values that the changes replace in checkpoint `base`, and removes the changes that have no effect.
    fn subtract_replaced(
        &self,
        changes: &mut ChangeList,
        base: u64,
        totals: &mut RecordTotals,
    ) -> Result<(), ReadError> {
        let mut outcome = Ok(());
        changes.retain(|change| {
            if change.is_new() || outcome.is_err() {
                return change.value().is_some();
            }

            match self.old_value(change.key(), base) {
                Ok(old) if old.as_deref() == change.value() => return false,
                Ok(Some(old)) => totals.remove(change.key(), &old),
                Ok(None) => {}
                Err(error) => outcome = Err(error),
            }
            true
        });
        outcome
    }

    /// Reads a value without adding it to the cache, because it is about to be replaced.
    fn old_value(&self, key: &[u8], base: u64) -> Result<Option<Bytes>, ReadError> {
        if key[0] == CACHED_TABLE
            && let Some(value) = self.cached(key)
        {
            return Ok(Some(value));
        }

        let (value, _) = self.read(key, base)?;
        Ok(value)
    }

    fn cache_changes(&self, changes: &ChangeList) {
        let table = changes.index_of(&[CACHED_TABLE])..changes.index_of(&[CACHED_TABLE + 1]);

        // The lock is released between chunks, so that readers do not wait for the whole checkpoint.
        for start in table.clone().step_by(CACHED_AT_ONCE) {
            let chunk = start..table.end.min(start + CACHED_AT_ONCE);
            chunk.clone().for_each(|_| give_way());

            let mut cache = self.cache.lock();
            for change in chunk.map(|index| changes.get(index)).filter(|change| !change.is_new()) {
                cache.set(change.key(), change.owned_value());
            }
        }
    }
}

impl Checkpoint {
    /// The start of an encoded checkpoint. The number of its format follows.
    pub const MAGIC: [u8; 11] = *b"vsr-changes";
    const FORMAT: u8 = 1;

    fn new(
        records: Arc<Records>,
        header: Header,
        head: Bytes,
        changes: Option<Arc<ChangeList>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            records,
            header,
            head,
            changes: Mutex::new(changes),
            cursors: Cursors::default(),
        })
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
        let changes = self.changes.lock().clone();
        let changes = changes.expect("a checkpoint is stored before it is published");
        let header =
            bincode::serde::encode_to_vec(&self.header, standard()).map_err(io::Error::other)?;

        let mut to = BufWriter::with_capacity(BUFFER_BYTES, to);
        to.write_all(&Self::MAGIC)?;
        to.write_all(&[Self::FORMAT])?;
        write_field(Some(&header), &mut to)?;
        write_field(Some(&self.head), &mut to)?;

        for change in changes.iter() {
            give_way();
            write_field(Some(change.key()), &mut to)?;
            write_field(change.value(), &mut to)?;
        }
        to.flush()
    }

    /// Opens the records as of an encoded checkpoint that the log names. With `heeds_damage`, it refuses an engine
    /// in which an earlier run has found damage.
    ///
    /// # Errors
    /// If the engine is damaged, missing or of another time, or if either cannot be read.
    pub fn open(
        config: &RecordsConfig,
        from: &mut dyn Read,
        heeds_damage: bool,
    ) -> Result<Arc<Self>, EngineError> {
        let Decoded { header, head, changes } = decode(from).map_err(EngineError::of_source)?;
        let Header { name, number, base, .. } = header;
        let mut current = Current {
            number,
            totals: header.totals.clone(),
            pending: Some(changes.into()),
            engine: None,
        };
        let damaged = |reason| Records::new(config.clone(), name).damaged(reason);

        // The first checkpoint has all records, so its engine is simply made again.
        if base > 0 {
            if heeds_damage && config.engine_set.is_damaged(name) {
                return Err(damaged("an earlier run could not read them".into()));
            }

            let engine = config.engine_set.open(name, config.cache_bytes)?;
            let found = stored_number(&*engine, number)?;
            if found == number {
                current.pending = None;
            } else if found != base {
                return Err(damaged(format!(
                    "they are at checkpoint {found}, but the log needs {number}"
                )));
            }
            current.engine = Some(engine);
        }

        let checkpoint =
            Self::new(Records::with(config.clone(), name, current), header, head, None);
        *checkpoint.records.changing.lock() = Arc::downgrade(&checkpoint);
        Ok(checkpoint)
    }

    /// Shows the changes to readers, unless that was done. The checkpoint must be durable.
    pub fn publish(self: &Arc<Self>) {
        let records = &self.records;
        let number = self.header.number;
        let mut last_published = records.changing.lock();
        let Some(changes) = self.changes.lock().take() else { return };

        // This is the last moment at which a scan of the previous checkpoint can be opened.
        let previous = std::mem::replace(&mut *last_published, Arc::downgrade(self));
        if let Some(previous) = previous.upgrade() {
            previous.before_replacement();
        }

        if let Some(current) = &mut *records.current.lock() {
            *current = Arc::new(Current {
                number,
                totals: self.header.totals.clone(),
                pending: Some(changes.clone()),
                engine: current.engine.clone(),
            });
            records.newest.store(number, SeqCst);
        }

        records.cache_changes(&changes);

        // Only now is the cache free of replaced values, so that readers may drop their own changes.
        records.published.store(records.newest.load(SeqCst), SeqCst);
    }
}

/// Returns the number of the engine's checkpoint. A partly stored one counts only if it is newer than `needed`,
/// because the log cannot complete it.
fn stored_number(engine: &dyn Engine, needed: u64) -> Result<u64, EngineError> {
    let begun = number_in(engine.last_begun()?);
    if begun > needed {
        return Ok(begun);
    }
    Ok(number_in(engine.get(&NUMBER_KEY)?))
}

fn number_in(value: Option<Bytes>) -> u64 {
    value.and_then(|value| Some(u64::from_le_bytes(*value.first_chunk()?))).unwrap_or(0)
}

/// Writes the length plus one, or 0 for `None`, and the bytes.
fn write_field(bytes: Option<&[u8]>, to: &mut impl Write) -> io::Result<()> {
    let length = bytes.map_or(0, |bytes| bytes.len() as u64 + 1);
    match bincode::encode_into_std_write(length, to, standard()) {
        Ok(_) => to.write_all(bytes.unwrap_or_default()),
        Err(bincode::error::EncodeError::Io { inner, .. }) => Err(inner),
        Err(error) => Err(io::Error::other(error)),
    }
}

fn read_field(from: &mut impl Read, buffer: &mut Vec<u8>) -> io::Result<Option<Bytes>> {
    let length: u64 =
        bincode::decode_from_std_read(from, standard()).map_err(|error| match error {
            bincode::error::DecodeError::Io { inner, .. } => inner,
            other => invalid(other),
        })?;

    let Some(length) = length.checked_sub(1) else { return Ok(None) };
    Ok(Some(read_into(from, length, buffer)?.into()))
}

struct Decoded {
    header: Header,
    head: Bytes,
    changes: ChangeList,
}

fn decode(from: &mut dyn Read) -> io::Result<Decoded> {
    let mut from = BufReader::with_capacity(BUFFER_BYTES, from);
    check_format(&mut from)?;

    let mut buffer = Vec::new();
    let mut next_field = || read_field(&mut from, &mut buffer);
    let header = next_field()?.unwrap_or_default();
    let (header, _): (Header, _) =
        bincode::serde::decode_from_slice(&header, standard()).map_err(invalid)?;
    let head = next_field()?.unwrap_or_default();

    // No memory is reserved in advance, because the count may be damaged.
    let mut changes = ChangeList::default();
    for _ in 0..header.changes {
        let key = next_field()?.unwrap_or_default();
        let value = next_field()?;
        changes.push(&key, value.as_ref(), false);
    }
    Ok(Decoded { header, head, changes })
}

fn check_format(from: &mut impl Read) -> io::Result<()> {
    let mut start = [0; Checkpoint::MAGIC.len() + 1];
    from.read_exact(&mut start)?;

    let [magic @ .., format] = start;
    if magic != Checkpoint::MAGIC || format != Checkpoint::FORMAT {
        let known = Checkpoint::FORMAT;
        return Err(invalid(format!(
            "a checkpoint has format {format}, but this binary reads {known}: upgrade it"
        )));
    }
    Ok(())
}

impl fmt::Debug for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Checkpoint({} of {:016x})", self.header.number, self.header.name)
    }
}
