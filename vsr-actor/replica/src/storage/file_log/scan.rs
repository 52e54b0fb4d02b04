//! Reads the segments, finds the end of the log, and distinguishes a torn write from damage (rule F5).
//!
//! A frame is written only after the previous one was fsynced, unless a crash of the machine invalidates the
//! log anyway. So a last frame with a sector that was never written is torn. It was never acknowledged, and
//! can be discarded. Any other invalid frame may have been acknowledged, which makes the log suspect. So does
//! a missing segment, or data after the end of the log.

use super::{
    batch::{Contents, take_all},
    files::{DataFile, Files, failed},
    format::{
        FrameHeader, HeaderError, Identity, SECTOR, SegmentHeader, VERSION, check_counter,
        is_stamped, is_zero,
    },
    names,
};
use crate::StorageError;
use std::collections::VecDeque;
use vsr_core::{Entry, OpNumber};

/// A log that can be trusted.
#[derive(Debug, Default)]
pub(super) struct Log {
    /// All segments, oldest first. Those after the end are empty.
    pub(super) segments: Vec<Scanned>,
    /// The result of replaying the frames.
    pub(super) contents: Contents,
    /// The numbers of the first and the last frame; 0 if there is none.
    pub(super) first: u64,
    pub(super) sequence: u64,
    /// Checksum of the last frame's header.
    pub(super) chain: u64,
    /// The end of the log: an index into `segments`, and an offset.
    pub(super) end: (usize, u64),
    /// The offset and the bytes of the last frames that may not be fsynced. They are read only once, because
    /// the operating system may drop pages that it failed to write.
    pub(super) unflushed: (u64, Vec<u8>),
    /// The first written sector of a torn frame: an index into `segments`, and an offset.
    pub(super) torn: Option<(usize, u64)>,
    /// The end of its last written sector.
    pub(super) torn_end: u64,
}

/// A segment that was read. Its file is closed, because a log may have hundreds.
#[derive(Debug)]
pub(super) struct Scanned {
    pub(super) number: u64,
    pub(super) bytes: u64,
    pub(super) identity: Identity,
    /// The highest op in the segment.
    pub(super) op: OpNumber,
}

/// The result of a scan.
#[derive(Debug)]
pub(super) enum Scan {
    Clean(Box<Log>),
    /// Acknowledged data may be missing, for this reason.
    Suspect(String),
}

/// Why the reading stops.
enum Stop {
    Suspect(String),
    Error(StorageError),
}

impl From<StorageError> for Stop {
    fn from(error: StorageError) -> Self {
        Self::Error(error)
    }
}

/// Reads the segments among `names`, starting at number `from`.
///
/// # Errors
/// Returns an error for a file that cannot be read or has an unsupported version. Such a file may be intact.
pub(super) fn scan(files: &dyn Files, names: &[String], from: u64) -> Result<Scan, StorageError> {
    let (log, suspect) = prefix(files, names, from)?;
    Ok(suspect.map_or_else(|| Scan::Clean(Box::new(log)), Scan::Suspect))
}

/// Like [`scan`], but also returns the part of a suspect log that precedes the damage.
pub(super) fn prefix(
    files: &dyn Files,
    names: &[String],
    from: u64,
) -> Result<(Log, Option<String>), StorageError> {
    let mut numbers: Vec<_> = names
        .iter()
        .filter_map(|name| names::segment_number(name))
        .filter(|number| *number >= from)
        .collect();
    numbers.sort_unstable();
    Log::default().read_segments(files, numbers)
}

impl Log {
    /// Reads the same frames again, and keeps their trimmed entries. Returns `None` if the files have changed.
    pub(super) fn with_trimmed_entries(
        &self,
        files: &dyn Files,
    ) -> Result<Option<Contents>, StorageError> {
        let contents = Contents { keeps_trimmed: true, ..Contents::default() };
        let numbers = self.segments.iter().map(|segment| segment.number).collect();
        let (again, _) = Self { contents, ..Self::default() }.read_segments(files, numbers)?;
        Ok(((again.sequence, again.chain) == (self.sequence, self.chain)).then_some(again.contents))
    }

    fn read_segments(
        mut self,
        files: &dyn Files,
        numbers: Vec<u64>,
    ) -> Result<(Self, Option<String>), StorageError> {
        for number in numbers {
            match self.read(files, number) {
                Ok(()) => {}
                Err(Stop::Suspect(what)) => return Ok((self, Some(what))),
                Err(Stop::Error(error)) => return Err(error),
            }
        }
        Ok((self, None))
    }

    fn read(&mut self, files: &dyn Files, number: u64) -> Result<(), Stop> {
        let name = names::segment(number);
        let at = files.path(&name);
        if let Some(before) = self.segments.last()
            && before.number + 1 != number
        {
            return Err(Stop::Suspect(format!("the segment before {at} is missing")));
        }
        let file = files.open(&name).map_err(|error| failed(files, "open", &name, error))?;
        let bytes = read_all(&*file).map_err(|error| failed(files, "read", &name, error))?;
        let header = match bytes.get(..SECTOR).map(SegmentHeader::decode) {
            Some(Ok(header)) => header,
            Some(Err(HeaderError::Version(found))) => {
                let what = format!(
                    "{at} was written with format version {found}, but this binary supports versions up to \
                     {VERSION}: run the binary that wrote it"
                );
                return Err(Stop::Error(StorageError::new(what).for_a_person()));
            }
            Some(Err(HeaderError::Damaged)) | None => {
                return Err(Stop::Suspect(format!("the header of {at} is damaged")));
            }
        };
        if header.number != number
            || header.bytes != bytes.len() as u64
            || bytes.len() % SECTOR != 0
        {
            let (found, expected) = (bytes.len(), header.bytes);
            let what = format!(
                "{at} has {found} bytes, but its header describes segment {} with {expected} bytes",
                header.number
            );
            return Err(Stop::Suspect(what));
        }
        self.segments.push(Scanned {
            number,
            bytes: header.bytes,
            identity: header.identity,
            op: OpNumber(0),
        });
        self.read_frames(&at, &bytes)
    }

    fn read_frames(&mut self, at: &str, bytes: &[u8]) -> Result<(), Stop> {
        let (mut offset, mut unflushed) = (SECTOR, VecDeque::new());
        while offset < bytes.len() && !is_zero(&bytes[offset..offset + SECTOR]) {
            let Some((end, flushed)) = self.read_frame(at, bytes, offset)? else { break };
            unflushed.push_back((self.sequence, offset));
            while unflushed.front().is_some_and(|(sequence, _)| *sequence <= flushed) {
                unflushed.pop_front();
            }
            offset = end;
        }
        let this = self.segments.len() - 1;
        if offset > SECTOR || this == 0 {
            self.end = (this, offset as u64);
            let from = unflushed.front().map_or(offset, |(_, from)| *from);
            self.unflushed = (from as u64, bytes[from..offset].to_vec());
        }
        // Only sectors of the next, torn frame may follow. A later frame would prove that this one had been
        // completed.
        for (index, sector) in
            bytes[offset..].chunks(SECTOR).enumerate().filter(|(_, it)| !is_zero(it))
        {
            let at_byte = offset + index * SECTOR;
            let torn = *self.torn.get_or_insert((this, at_byte as u64));
            if torn.0 != this || !is_stamped(sector, self.sequence + 1) {
                let what =
                    format!("unexpected data after the end of the log, at byte {at_byte} of {at}");
                return Err(Stop::Suspect(what));
            }
            self.torn_end = (at_byte + SECTOR) as u64;
        }
        Ok(())
    }

    /// Reads the frame at `offset`. Returns its end and the last frame that was fsynced before it, or `None`
    /// if it is torn.
    fn read_frame(
        &mut self,
        at: &str,
        bytes: &[u8],
        offset: usize,
    ) -> Result<Option<(usize, u64)>, Stop> {
        let damaged = |part| {
            Stop::Suspect(format!("the {part} of the frame at byte {offset} of {at} is damaged"))
        };
        let is_first = self.sequence == 0;
        let Some((header, sum)) = FrameHeader::decode(&bytes[offset..]) else {
            return Err(damaged("header"));
        };
        check_counter(at, "a frame", header.sequence)?;
        let follows =
            is_first || (header.sequence, header.previous) == (self.sequence + 1, self.chain);
        if !follows || self.torn.is_some() {
            let what =
                format!("the frame at byte {offset} of {at} does not follow the one before it");
            return Err(Stop::Suspect(what));
        }
        let end = offset + header.frame_bytes();
        let Some(frame) = bytes.get(offset..end) else { return Err(damaged("header")) };
        let mut unwritten = false;
        for sector in frame.chunks(SECTOR) {
            if is_zero(sector) {
                unwritten = true;
            } else if !is_stamped(sector, header.sequence) {
                return Err(damaged("payload"));
            }
        }
        if unwritten {
            return Ok(None);
        }
        let payload = header.payload(frame).ok_or_else(|| damaged("payload"))?;
        let writes = take_all(payload).map_err(|error| {
            Stop::Suspect(format!("the frame at byte {offset} of {at} cannot be read: {error}"))
        })?;
        let scanned = self.segments.last_mut().expect("its header was read");
        let ops = writes.iter().flat_map(|write| &write.entries).map(Entry::last);
        scanned.op = ops.fold(scanned.op, OpNumber::max);
        if is_first {
            self.first = header.sequence;
        }
        (self.sequence, self.chain) = (header.sequence, sum);
        self.contents.apply(&header, writes);
        Ok(Some((end, header.flushed)))
    }
}

fn read_all(file: &dyn DataFile) -> std::io::Result<Vec<u8>> {
    let mut bytes = vec![0; file.len()? as usize];
    file.read_at(0, &mut bytes)?;
    Ok(bytes)
}
