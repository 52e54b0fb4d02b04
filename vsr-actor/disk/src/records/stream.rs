//! The stream in which all records travel: to another replica, into a backup, or into a new group.
//!
//! It is a magic and a list of frames: the outline of the totals, the head in parts, the records in the order of
//! their keys, and an empty frame. No file of an engine ever leaves its replica.

use super::{
    BUFFER_BYTES, Changes, Current, FIRST_KEY, RecordTotals, Records, RecordsConfig, Retention,
    number_record, totals::put_frame,
};
use crate::{Bytes, Change, EngineError, error::invalid};
use bincode::config::standard;
use std::{
    fmt,
    io::{self, BufReader, Read, Write},
    iter,
    sync::Arc,
};
use vsr_core::StateDigest;

const OUTLINE_KEY: [u8; 1] = [0];

/// The head may be larger than a frame.
const HEAD_PART_BYTES: usize = 1 << 20;

/// How much a buffer grows before each read, so that a damaged length cannot exhaust the memory.
const GROWTH_BYTES_MAX: u64 = 1 << 20;

/// The empty frame.
pub(super) const END: [u8; 4] = [0; 4];

/// Returns the bytes in front of the records.
pub(super) fn start(totals: &RecordTotals, head: &[u8]) -> Vec<u8> {
    let mut bytes = StateDigest::RECORDS_MAGIC.to_vec();
    let outline = bincode::serde::encode_to_vec(totals.outline(), standard())
        .expect("totals can always be encoded");
    put_frame(&OUTLINE_KEY, &outline, &mut bytes);

    for (index, part) in (0_u32..).zip(head.chunks(HEAD_PART_BYTES)) {
        let key = [&OUTLINE_KEY[..], &index.to_be_bytes()].concat();
        put_frame(&key, part, &mut bytes);
    }
    bytes
}

/// Reads this many bytes. The buffer grows only with those that arrive.
pub(super) fn read_into<'a>(
    from: &mut impl Read,
    length: u64,
    buffer: &'a mut Vec<u8>,
) -> io::Result<&'a [u8]> {
    buffer.clear();
    while (buffer.len() as u64) < length {
        let filled = buffer.len();
        let growth = (length - filled as u64).min(GROWTH_BYTES_MAX);
        buffer.resize(filled + growth as usize, 0);
        from.read_exact(&mut buffer[filled..])?;
    }
    Ok(buffer)
}

/// Splits the body of a frame into its key and its value.
fn split_frame(body: &[u8]) -> Option<(&[u8], &[u8])> {
    let (key_length, rest) = body.split_first_chunk()?;
    rest.split_at_checked(u16::from_le_bytes(*key_length).into())
}

/// Reads a stream. As an iterator, it returns the records and ends after an error.
pub struct Stream<'a> {
    /// The head.
    pub head: Vec<u8>,
    /// The totals, without sums.
    pub outline: RecordTotals,
    from: BufReader<&'a mut dyn Read>,
    buffer: Vec<u8>,
    /// The frame that was read ahead. `None` at the end, and after an error.
    next: Option<(Bytes, Bytes)>,
}

impl<'a> Stream<'a> {
    /// The start of a stream. The number of its format follows.
    pub const MAGIC: [u8; 11] = *b"vsr-records";

    /// Writes a stream, and skips the deletions among `records`.
    ///
    /// # Errors
    /// Those of `records` and of `to`.
    pub fn write(
        totals: &RecordTotals,
        head: &[u8],
        records: Changes<'_, io::Error>,
        to: &mut dyn Write,
    ) -> io::Result<()> {
        let mut bytes = start(totals, head);
        for record in records {
            if let (key, Some(value)) = record? {
                put_frame(&key, &value, &mut bytes);
            }
            if bytes.len() >= BUFFER_BYTES {
                to.write_all(&bytes)?;
                bytes.clear();
            }
        }

        bytes.extend(END);
        to.write_all(&bytes)
    }

    /// Reads up to the first record.
    ///
    /// # Errors
    /// If it is no stream of a known format.
    pub fn read(from: &'a mut dyn Read) -> Result<Self, EngineError> {
        let from = BufReader::with_capacity(BUFFER_BYTES, from);
        let mut stream = Self {
            head: Vec::new(),
            outline: RecordTotals::default(),
            from,
            buffer: Vec::new(),
            next: None,
        };
        stream.read_start().map_err(EngineError::of_source)?;
        Ok(stream)
    }

    fn read_start(&mut self) -> io::Result<()> {
        let expected = StateDigest::RECORDS_MAGIC;
        let start = read_into(&mut self.from, expected.len() as u64, &mut self.buffer)?;
        if start != expected {
            let found = start[Self::MAGIC.len()];
            let known = expected[Self::MAGIC.len()];
            return Err(invalid(format!(
                "they have format {found}, but this binary reads {known}: upgrade it"
            )));
        }

        // The first call only reads ahead.
        self.advance()?;
        let (_, outline) = self.advance()?.unwrap_or_default();
        (self.outline, _) =
            bincode::serde::decode_from_slice(&outline, standard()).map_err(invalid)?;

        while self.next.as_ref().is_some_and(|(key, _)| key[..] < FIRST_KEY[..]) {
            let (_, part) = self.advance()?.unwrap_or_default();
            self.head.extend_from_slice(&part);
        }
        Ok(())
    }

    /// Reads a frame, and returns the one before it.
    fn advance(&mut self) -> io::Result<Option<(Bytes, Bytes)>> {
        let previous = self.next.take();

        let mut length = [0; 4];
        self.from.read_exact(&mut length)?;
        let body = read_into(&mut self.from, u32::from_le_bytes(length).into(), &mut self.buffer)?;
        if body.is_empty() {
            return Ok(previous);
        }

        // An engine would panic at keys that do not ascend.
        let previous_key = previous.as_ref().map_or(&[][..], |(key, _)| key);
        match split_frame(body) {
            Some((key, value)) if key > previous_key => {
                self.next = Some((key.into(), value.into()))
            }
            _ => return Err(invalid("a record is out of place")),
        }
        Ok(previous)
    }

    /// Loads the records into a new engine with this name, and passes each to `check`.
    ///
    /// # Errors
    /// The first error of `check`, of the stream or of the engine.
    pub fn load<E: From<EngineError>>(
        mut self,
        config: &RecordsConfig,
        name: u64,
        mut check: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<Arc<Records>, E> {
        let mut totals = self.outline.outline();
        let engine = config.engine_set.create(name, config.cache_bytes)?;

        let mut accept = |record: Result<(Bytes, Bytes), EngineError>| -> Result<Change, E> {
            let (key, value) = record?;
            check(&key, &value)?;
            totals.add(&key, &value, [Retention::ALL; 2]);
            Ok((key, Some(value)))
        };
        let mut failure = None;
        let records = self.by_ref().map_while(|record| match accept(record) {
            Ok(change) => Some(change),
            Err(error) => {
                failure = Some(error);
                None
            }
        });

        // A failure commits only some records. That is harmless, because no checkpoint names the engine yet.
        let committed = engine.commit(&mut iter::once(number_record(1)).chain(records));
        if let Some(error) = failure {
            return Err(error);
        }
        committed?;

        // The files only change their level now. After the next commit, one merge would write all of them again.
        while engine.compact(&crate::Expired::default())? {}

        let current =
            Current { number: 1, totals: Arc::new(totals), pending: None, engine: Some(engine) };
        Ok(Records::with(config.clone(), name, current))
    }
}

impl Iterator for Stream<'_> {
    type Item = Result<(Bytes, Bytes), EngineError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next.as_ref()?;
        self.advance().map_err(EngineError::of_source).transpose()
    }
}

impl fmt::Debug for Stream<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").finish_non_exhaustive()
    }
}
