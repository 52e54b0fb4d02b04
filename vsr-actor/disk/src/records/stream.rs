//! The stream in which all records travel: to another replica, into a backup, or into a new group.
//!
//! It is a magic and a list of frames: the outline of the ledger, the head in parts, the records in the order of
//! their keys, and an empty frame. No file of an engine ever leaves its replica.

use super::{Changes, Current, FIRST_KEY, Home, Keep, Ledger, Records, ledger::put_frame, number_record};
use crate::{Bytes, EngineError, invalid};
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

/// The empty frame.
pub(super) const END: [u8; 4] = [0; 4];

/// Returns the bytes in front of the records.
pub(super) fn start(ledger: &Ledger, head: &[u8]) -> Vec<u8> {
    let mut bytes = StateDigest::RECORDS_MAGIC.to_vec();
    let outline =
        bincode::serde::encode_to_vec(ledger.outline(), standard()).expect("a ledger can always be encoded");
    put_frame(&OUTLINE_KEY, &outline, &mut bytes);
    for (index, part) in (0_u32..).zip(head.chunks(HEAD_PART_BYTES)) {
        put_frame(&[&OUTLINE_KEY[..], &index.to_be_bytes()].concat(), part, &mut bytes);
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
        let at = buffer.len();
        buffer.resize(at + (length - at as u64).min(1 << 20) as usize, 0);
        from.read_exact(&mut buffer[at..])?;
    }
    Ok(buffer)
}

/// Reads a stream. As an iterator, it returns the records and ends after an error.
pub struct Stream<'a> {
    /// The head.
    pub head: Vec<u8>,
    /// The ledger, without sums.
    pub outline: Ledger,
    from: BufReader<&'a mut dyn Read>,
    buffer: Vec<u8>,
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
        ledger: &Ledger,
        head: &[u8],
        records: Changes<'_, io::Error>,
        to: &mut dyn Write,
    ) -> io::Result<()> {
        let mut bytes = start(ledger, head);
        for record in records {
            if let (key, Some(value)) = record? {
                put_frame(&key, &value, &mut bytes);
            }
            if bytes.len() >= 64 << 10 {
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
        let from = BufReader::with_capacity(64 << 10, from);
        let mut stream =
            Self { head: Vec::new(), outline: Ledger::default(), from, buffer: Vec::new(), next: None };
        stream.read_start().map_err(EngineError::of_source)?;
        Ok(stream)
    }

    fn read_start(&mut self) -> io::Result<()> {
        let (start, known) = (read_into(&mut self.from, 12, &mut self.buffer)?, StateDigest::RECORDS_MAGIC);
        if start != known {
            let (found, known) = (start[11], known[11]);
            return Err(invalid(format!(
                "they have format {found}, but this binary reads {known}: upgrade it"
            )));
        }
        self.advance()?;
        let (_, outline) = self.advance()?.unwrap_or_default();
        (self.outline, _) = bincode::serde::decode_from_slice(&outline, standard()).map_err(invalid)?;
        while self.next.as_ref().is_some_and(|(key, _)| key[..] < FIRST_KEY[..]) {
            let (_, part) = self.advance()?.unwrap_or_default();
            self.head.extend_from_slice(&part);
        }
        Ok(())
    }

    /// Reads a frame, and returns the one before it.
    fn advance(&mut self) -> io::Result<Option<(Bytes, Bytes)>> {
        let (previous, mut length) = (self.next.take(), [0; 4]);
        self.from.read_exact(&mut length)?;
        let frame = read_into(&mut self.from, u32::from_le_bytes(length).into(), &mut self.buffer)?;
        if !frame.is_empty() {
            let record = frame.split_first_chunk();
            let record =
                record.and_then(|(length, rest)| rest.split_at_checked(u16::from_le_bytes(*length).into()));
            let follows = |(key, _): &(&[u8], _)| *key > previous.as_ref().map_or(&[][..], |(key, _)| key);
            let (key, value) = record.filter(follows).ok_or_else(|| invalid("a record is out of place"))?;
            self.next = Some((key.into(), value.into()));
        }
        Ok(previous)
    }

    /// Loads the records into a new engine with this name, and passes each to `check`.
    ///
    /// # Errors
    /// The first error of `check`, of the stream or of the engine.
    pub fn load<E: From<EngineError>>(
        mut self,
        home: &Home,
        name: u64,
        mut check: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<Arc<Records>, E> {
        let (mut ledger, mut failure) = (self.outline.outline(), None);
        let engine = home.shelf.create(name, home.cache_bytes)?;
        let records = self.by_ref().map_while(|record| {
            let checked =
                record.map_err(E::from).and_then(|(key, value)| check(&key, &value).map(|()| (key, value)));
            let (key, value) = checked.map_err(|error| failure = Some(error)).ok()?;
            ledger.add(&key, &value, [Keep::ALL; 2]);
            Some((key, Some(value)))
        });
        // No checkpoint names the engine before this call has succeeded.
        let committed = engine.commit(&mut iter::once(number_record(1)).chain(records));
        failure.map_or_else(|| committed.map_err(E::from), Err)?;
        let current = Current { number: 1, ledger: Arc::new(ledger), pending: None, engine: Some(engine) };
        Ok(Records::with(home.clone(), name, current))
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
